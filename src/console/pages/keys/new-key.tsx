import { requireEditable } from '../../data/access.js';
import { type Bytes, encodeText, parseKey, showKey } from '../../data/bytes.js';
import { drafts, type NewKeyDraft } from '../../data/drafts.js';
import { saveKey } from '../../data/keys.js';
import { createExpiringKey } from '../../data/leases.js';
import { DialogButton } from '../../parts/dialog.js';
import { Field, type Fields } from '../../parts/form.js';
import { page, selectKey } from '../../router.js';

/** Only Cancel discards what was typed. After Escape or Back, the dialog opens with it again. */
export function NewKeyButton({ prefix }: { readonly prefix: Bytes }) {
  return (
    <DialogButton
      label="New key"
      class="primary"
      action="Create"
      onSubmit={create}
      onCancel={() => drafts.value.setNewKey(null)}
    >
      <NewKeyFields prefix={prefix} />
    </DialogButton>
  );
}

function NewKeyFields({ prefix }: { readonly prefix: Bytes }) {
  const draft = drafts.value.newKey ?? { key: showKey(prefix), value: '', ttl: '', lease: '' };
  const bind = (name: keyof NewKeyDraft) => ({
    name,
    value: draft[name],
    onInput: ({ currentTarget }: { readonly currentTarget: { readonly value: string } }) =>
      drafts.value.setNewKey({ ...draft, [name]: currentTarget.value }),
  });
  return (
    <>
      <Field label="Key" {...bind('key')} />
      <label>
        Value
        <textarea rows={6} spellcheck={false} {...bind('value')} />
      </label>
      <details {...((draft.ttl || draft.lease) && { open: true })}>
        <summary>Expires</summary>
        <Field
          label="After this many seconds"
          type="number"
          min={1}
          placeholder="never"
          required={false}
          {...bind('ttl')}
        />
        <Field
          label="Or when this lease ends (hexadecimal ID)"
          pattern="[0-9a-fA-F]{1,16}"
          placeholder="none"
          required={false}
          {...bind('lease')}
        />
      </details>
    </>
  );
}

async function create({ key: name = '', value: text = '', ttl, lease }: Fields): Promise<void> {
  const own = drafts.value;
  const submitted = own.newKey;
  const key = parseKey(name);
  const value = encodeText(text);
  requireEditable(key);
  if (ttl && lease) throw new Error('Enter either a number of seconds or a lease, not both.');
  const leaseId = String(BigInt.asIntN(64, BigInt(`0x${lease || 0}`)));
  const { isSaved } = ttl
    ? await createExpiringKey(key, value, Number(ttl))
    : await saveKey(key, value, null, leaseId);
  if (!isSaved) throw new Error('This key already exists. Select it to change its value.');
  if (own.newKey === submitted) own.setNewKey(null);
  if (drafts.value === own && page.value === 'keys') selectKey(key);
}
