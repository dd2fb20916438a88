/* The pages draw what is stored, and no action loses what the user or another client wrote. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Locator } from 'playwright-core';
import {
  button,
  dialog,
  editor,
  get,
  gone,
  open,
  openWatch,
  options,
  page,
  post,
  put,
  remove,
  save,
  submitDialog,
  untilValue,
} from '../stage.js';

/** The few parts of the DOM that these tests use. */
interface Shown {
  readonly textContent: string;
  readonly ownerDocument: {
    createTreeWalker(root: Shown, filter: number): { nextNode(): Shown | null };
    createRange(): {
      setStart(node: Shown, offset: number): void;
      setEnd(node: Shown, offset: number): void;
      getBoundingClientRect(): { x: number };
    };
    readonly defaultView: { getComputedStyle(element: Shown): { unicodeBidi: string } };
  };
}

/** Returns the letters in the order in which they are drawn, from left to right. */
const drawn = (element: Locator) =>
  element.evaluate((root: Shown) => {
    const letters = [];
    const walker = root.ownerDocument.createTreeWalker(root, 4);
    for (let node; (node = walker.nextNode());) {
      for (const [at, letter] of [...node.textContent].entries()) {
        const range = root.ownerDocument.createRange();
        range.setStart(node, at);
        range.setEnd(node, at + 1);
        letters.push({ letter, x: range.getBoundingClientRect().x });
      }
    }
    return letters
      .sort((a, b) => a.x - b.x)
      .map(({ letter }) => letter)
      .join('');
  });

const backwards = (word: string) => [...word].reverse().join('');

test('words read from right to left, and the segments of a path do not', options, async () => {
  const [first, second, value] = ['שלום', 'עולם', 'سلام'];
  const path = `rtl/${backwards(first)}/${backwards(second)}`;
  await openWatch('rtl/');
  await put(`rtl/${first}/${second}`, 'بيت');
  const row = page.locator('.change');
  assert.equal(await drawn(row.getByRole('link')), path);
  assert.equal(await drawn(row.locator('code')), backwards('بيت'));
  await row.getByRole('link').click();
  assert.equal(await drawn(page.locator('.key-panel h1')), path);
  assert.equal(await drawn(page.locator('.item.key[aria-selected=true]')), backwards(second));
  await page.getByRole('searchbox').fill(value);
  const style = await page
    .getByRole('searchbox')
    .evaluate(
      (input: Shown) => input.ownerDocument.defaultView.getComputedStyle(input).unicodeBidi,
    );
  assert.doesNotMatch(style, /override/);
});

test('control characters are shown as hex, and invisible ones get a note', options, async () => {
  await put('shown/protobuf', Buffer.from('0a036162631001182a', 'hex'));
  await open('keys?key=shown/protobuf');
  await untilValue(editor(), '0a 03 61 62 63 10 01 18 2a');
  await put('shown/invisible', 'pass\u200bword\u00a0x \u202eabc');
  await open('keys?key=shown/invisible');
  await page.getByText('cannot be seen: <U+200B> <U+00A0> <U+202E>').waitFor();
  await put('shown/invisible', 'a\tb\r\nc\r\n');
  await untilValue(editor(), 'a\tb\nc\n');
  assert.equal(await page.getByText('cannot be seen').count(), 0);
});

test('History says that JSON is indented for reading', options, async () => {
  await put('shown/json', '{"a":1}');
  await open('keys?key=shown/json');
  await page.getByRole('tab', { name: 'History' }).click();
  await page.locator('.history').getByText('It is stored on one line').waitFor();
});

test(
  'a restored lock is shown with its holder, and a lease by any of its IDs',
  options,
  async (t) => {
    const [restored, waiter] = [0x1_0001_00aa, 0xbb];
    for (const ID of [restored, waiter]) {
      await post('lease/grant', { ID, TTL: 600 });
      t.after(() => post('lease/revoke', { ID }));
    }
    await put('restored/1000000aa', '', restored);
    await put('restored/bb', '', waiter);
    await put('restored-cache', '', waiter);
    await open('locks?search=restored');
    const [holder, next] = [0, 1].map((at) => page.locator('.queue li').nth(at));
    await holder!.getByText('holds the lock').waitFor();
    assert.equal(await button('Release', next).count(), 0);
    await page.getByRole('heading', { name: 'Other keys with a lease' }).waitFor();

    await button('Release', holder).click();
    await remove('restored/1000000aa');
    await button('Release it anyway').click();
    await dialog().getByText('has already left').waitFor();
    for (const id of [restored, '0x1000100AA', '00000001000100aa']) {
      await open(`leases?search=${id}`);
      await page.getByRole('listitem').getByText('1000100aa').waitFor();
    }
  },
);

test('what is typed during a slow save stays, and the save is shown', options, async () => {
  await put('slow/save', '');
  await open('keys?key=slow/save');
  let respond = (): void => undefined;
  const released = new Promise<void>((resolve) => (respond = resolve));
  await page.route('**/kv/txn', (route) => released.then(() => route.continue()));
  await editor().fill('one');
  await button('Save').click();
  await editor().pressSequentially(' two');
  assert.equal(await editor().inputValue(), 'one two');
  await page.getByText('Saving …').waitFor();
  respond();
  await gone(page.getByText('Saving …'));
  assert.equal(await get('slow/save'), 'one');
  await save();
  assert.equal(await get('slow/save'), 'one two');
});

test('a draft keeps its layout in every format', options, async () => {
  const typed = '{ "a":   2 }';
  await put('shown/layout', '{"a":1}');
  await open('keys?key=shown/layout');
  await editor().fill(typed);
  for (const format of ['text', 'hex', 'JSON']) {
    await page.getByLabel('Shown as').selectOption(format);
    await untilValue(editor(), format === 'hex' ? '7b 22 61 22 3a 32 7d' : typed);
  }
});

test('Rename succeeds after another write, and after a lost reply', options, async () => {
  await put('rename/old', 'first');
  await open('keys?key=rename/old');
  await button('Rename').click();
  await dialog().getByRole('textbox').fill('rename/new');
  await put('rename/old', 'second');
  await page.route('**/kv/txn', (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await dialog().locator('[type=submit]').click();
  await dialog().getByText('The outcome is unknown').waitFor();
  await submitDialog();
  assert.deepEqual([await get('rename/old'), await get('rename/new')], [undefined, 'second']);
});

test('Restore asks before it replaces a write that came after the selection', options, async () => {
  const revision = await put('restore/late', 'first');
  await put('restore/late', 'second');
  await open('keys?key=restore/late');
  await page.getByRole('tab', { name: 'History' }).click();
  await page.getByRole('button', { name: `Revision ${revision.toLocaleString('en')}` }).click();
  await button('Restore this version').waitFor();
  await put('restore/late', 'third');
  await button('Continue anyway').click();
  await button('Restore this version').click();
  await gone(button('Restore this version'));
  assert.equal(await get('restore/late'), 'first');
});

test('a limit is named, and a backup that was cut off has a known outcome', options, async () => {
  await put('shown/large', '');
  await open('keys?key=shown/large');
  await editor().fill('v'.repeat(2_200_000));
  await button('Save').click();
  await page.getByText(/more than --max-request-bytes .* 1.5 MiB/).waitFor();
  await button('Discard').click();
  await open('');
  await page.route('**/maintenance/snapshot', (route) => route.abort());
  await button('Backup').click();
  await button('Download').click();
  await dialog()
    .getByText(/No file was saved\.$/)
    .waitFor();
});
