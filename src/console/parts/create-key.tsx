import { encodeText, parseKey } from '../data/bytes.js';
import { grantLease, saveKey } from '../data/keys.js';
import { setParameters } from '../router.js';
import { FormDialog, textIn } from './dialog.js';

interface CreateKeyProps {
  readonly prefix: string;
  readonly onClose: () => void;
}

export function CreateKey({ prefix, onClose }: CreateKeyProps) {
  const create = async (fields: FormData): Promise<void> => {
    const name = textIn(fields, 'key');
    const lease = await leaseIn(fields);
    const result = await saveKey(parseKey(name), encodeText(textIn(fields, 'value')), 0, lease);
    if (!result.isSaved) throw new Error('This key exists already. Select it to change its value.');
    setParameters({ key: name });
  };
  return (
    <FormDialog title="New key" onClose={onClose} action="Create" onSubmit={create}>
      <label>
        Key
        <input name="key" value={prefix} required autofocus spellcheck={false} />
      </label>
      <label>
        Value
        <textarea name="value" rows={6} spellcheck={false} />
      </label>
      <details>
        <summary>Expires</summary>
        <label>
          After this many seconds
          <input name="ttl" type="number" min={1} placeholder="never" />
        </label>
        <label>
          Or with this lease (hexadecimal ID)
          <input name="lease" pattern="[0-9a-fA-F]{1,16}" placeholder="none" spellcheck={false} />
        </label>
      </details>
    </FormDialog>
  );
}

/** Returns the chosen lease, a new lease if a time to live was entered, or `0` for no lease. */
async function leaseIn(fields: FormData): Promise<string> {
  const ttl = Number(textIn(fields, 'ttl'));
  const lease = textIn(fields, 'lease');
  if (ttl > 0) return grantLease(ttl);
  return lease === '' ? '0' : BigInt.asIntN(64, BigInt(`0x${lease}`)).toString();
}
