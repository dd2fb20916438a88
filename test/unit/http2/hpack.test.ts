import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConnectionError, ErrorCode } from '../../../src/http2/frames.js';
import { decodeHuffman, HpackDecoder } from '../../../src/http2/hpack.js';

const hex = (digits: string): Buffer => Buffer.from(digits.replaceAll(' ', ''), 'hex');

function decoded(decoder: HpackDecoder, block: Buffer): [string, string][] {
  const fields = decoder.decode(block, 0, block.length);
  return Array.from({ length: fields.length / 2 }, (_, i) => [
    fields[2 * i] as string,
    fields[2 * i + 1] as string,
  ]);
}

const fresh = () => new HpackDecoder(1_000_000);

/** The headers in the examples of RFC 7541, appendix C, for consecutive blocks. */
const requests: [string, string][][] = [
  [
    [':method', 'GET'],
    [':scheme', 'http'],
    [':path', '/'],
    [':authority', 'www.example.com'],
  ],
  [
    [':method', 'GET'],
    [':scheme', 'http'],
    [':path', '/'],
    [':authority', 'www.example.com'],
    ['cache-control', 'no-cache'],
  ],
  [
    [':method', 'GET'],
    [':scheme', 'https'],
    [':path', '/index.html'],
    [':authority', 'www.example.com'],
    ['custom-key', 'custom-value'],
  ],
];
const responses: [string, string][][] = [
  [
    [':status', '302'],
    ['cache-control', 'private'],
    ['date', 'Mon, 21 Oct 2013 20:13:21 GMT'],
    ['location', 'https://www.example.com'],
  ],
  [
    [':status', '307'],
    ['cache-control', 'private'],
    ['date', 'Mon, 21 Oct 2013 20:13:21 GMT'],
    ['location', 'https://www.example.com'],
  ],
  [
    [':status', '200'],
    ['cache-control', 'private'],
    ['date', 'Mon, 21 Oct 2013 20:13:22 GMT'],
    ['location', 'https://www.example.com'],
    ['content-encoding', 'gzip'],
    ['set-cookie', 'foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1'],
  ],
];
const TABLE_OF_256 = '3fe101';

const examples: [string, [string, string][][], string[]][] = [
  [
    'C.2.1',
    [[['custom-key', 'custom-header']]],
    ['400a 6375 7374 6f6d 2d6b 6579 0d63 7573 746f 6d2d 6865 6164 6572'],
  ],
  ['C.2.2', [[[':path', '/sample/path']]], ['040c 2f73 616d 706c 652f 7061 7468']],
  ['C.2.3', [[['password', 'secret']]], ['1008 7061 7373 776f 7264 0673 6563 7265 74']],
  ['C.2.4', [[[':method', 'GET']]], ['82']],
  [
    'C.3',
    requests,
    [
      '8286 8441 0f77 7777 2e65 7861 6d70 6c65 2e63 6f6d',
      '8286 84be 5808 6e6f 2d63 6163 6865',
      '8287 85bf 400a 6375 7374 6f6d 2d6b 6579 0c63 7573 746f 6d2d 7661 6c75 65',
    ],
  ],
  [
    'C.4',
    requests,
    [
      '8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff',
      '8286 84be 5886 a8eb 1064 9cbf',
      '8287 85bf 4088 25a8 49e9 5ba9 7d7f 8925 a849 e95b b8e8 b4bf',
    ],
  ],
  [
    'C.5',
    responses,
    [
      `${TABLE_OF_256} 4803 3330 3258 0770 7269 7661 7465 611d 4d6f 6e2c 2032 3120 4f63 7420 3230 3133 2032 303a 3133
       3a32 3120 474d 546e 1768 7474 7073 3a2f 2f77 7777 2e65 7861 6d70 6c65 2e63 6f6d`,
      '4803 3330 37c1 c0bf',
      `88c1 611d 4d6f 6e2c 2032 3120 4f63 7420 3230 3133 2032 303a 3133 3a32 3220 474d 54c0 5a04 677a 6970 7738 666f
       6f3d 4153 444a 4b48 514b 425a 584f 5157 454f 5049 5541 5851 5745 4f49 553b 206d 6178 2d61 6765 3d33 3630 303b
       2076 6572 7369 6f6e 3d31`,
    ],
  ],
  [
    'C.6',
    responses,
    [
      `${TABLE_OF_256} 4882 6402 5885 aec3 771a 4b61 96d0 7abe 9410 54d4 44a8 2005 9504 0b81 66e0 82a6 2d1b ff6e 919d
       29ad 1718 63c7 8f0b 97c8 e9ae 82ae 43d3`,
      '4883 640e ffc1 c0bf',
      `88c1 6196 d07a be94 1054 d444 a820 0595 040b 8166 e084 a62d 1bff c05a 839b d9ab 77ad 94e7 821d d7f2 e6c7 b335
       dfdf cd5b 3960 d5af 2708 7f36 72c1 ab27 0fb5 291f 9587 3160 65c0 03ed 4ee5 b106 3d50 07`,
    ],
  ],
];

for (const [name, meanings, blocks] of examples) {
  test(`decodes example ${name} of RFC 7541`, () => {
    const decoder = fresh();
    blocks.forEach((block, position) => {
      assert.deepEqual(decoded(decoder, hex(block.replaceAll(/\s/g, ''))), meanings[position]);
    });
  });
}

const isMalformed = (error: unknown): boolean =>
  error instanceof ConnectionError && error.errorCode === ErrorCode.COMPRESSION_ERROR;

const malformed: [string, string][] = [
  ['index 0', '80'],
  ['an index beyond both tables', 'be'],
  ['a name beyond both tables', '7e 01 61'],
  ['an integer without an end', 'ff ff ff'],
  ['an integer of more than 28 bits', 'ff ff ff ff ff 0f'],
  ['a string longer than the block', '40 05 61'],
  ['a field without its value', '40 01 61'],
  ['an invalid Huffman code', '40 81 00 81 00'],
  ['the end-of-string symbol in a string', '40 01 61 84 ff ff ff ff'],
  ['a table size above the limit', '3f e2 1f'],
  ['a table size update after a field', '82 20'],
  ['three table size updates', '20 20 20 82'],
];
for (const [name, block] of malformed) {
  test(`rejects ${name}`, () => {
    assert.throws(() => decoded(fresh(), hex(block)), isMalformed);
  });
}

test('the dynamic table evicts the oldest fields first, and all fields for one that is too large', () => {
  const decoder = fresh();
  // Limits the table to 100 bytes, which is enough for two fields.
  decoded(decoder, Buffer.from([0x3f, 0x29 + 0x1c])); // 31 + 69 = 100
  const added = (name: string) =>
    decoded(decoder, Buffer.concat([Buffer.from([0x40, 1]), Buffer.from(name), hex('0178')]));
  added('a');
  added('b');
  assert.deepEqual(decoded(decoder, hex('be bf')), [
    ['b', 'x'],
    ['a', 'x'],
  ]);
  added('c');
  assert.deepEqual(decoded(decoder, hex('be bf')), [
    ['c', 'x'],
    ['b', 'x'],
  ]);
  assert.throws(() => decoded(decoder, hex('c0')), isMalformed);
  decoded(decoder, Buffer.concat([Buffer.from([0x40, 1, 0x61, 70]), Buffer.alloc(70, 'v')]));
  assert.throws(() => decoded(decoder, hex('be')), isMalformed);
});

test('a smaller table size evicts fields immediately, and a larger one does not restore them', () => {
  const decoder = fresh();
  decoded(decoder, hex('40 01 61 01 78'));
  decoded(decoder, hex('20 3f e1 1f'));
  assert.throws(() => decoded(decoder, hex('be')), isMalformed);
  decoded(decoder, hex('40 01 61 01 78'));
  assert.deepEqual(decoded(decoder, hex('be')), [['a', 'x']]);
});

test('omits fields beyond the limit, but adds them to the dynamic table', () => {
  const decoder = new HpackDecoder(100);
  const long = Buffer.concat([hex('40 01 61 7f 00'), Buffer.alloc(127, 'v')]);
  assert.deepEqual(decoded(decoder, long), []);
  assert.ok(decoder.isTooLarge);
  assert.deepEqual(decoded(decoder, hex('82')), [[':method', 'GET']]);
  assert.ok(!decoder.isTooLarge);
  // 1000 references of one byte each to a long field would expand to 160,000 bytes.
  assert.deepEqual(decoded(decoder, Buffer.alloc(1_000, 0xbe)), []);
  assert.ok(decoder.isTooLarge);
});

test('decodes the Huffman-coded strings of RFC 7541, appendix C', () => {
  const vectors: [string, string][] = [
    ['f1e3c2e5f23a6ba0ab90f4ff', 'www.example.com'],
    ['a8eb10649cbf', 'no-cache'],
    ['25a849e95ba97d7f', 'custom-key'],
    ['25a849e95bb8e8b4bf', 'custom-value'],
    ['6402', '302'],
    ['aec3771a4b', 'private'],
    ['d07abe941054d444a8200595040b8166e082a62d1bff', 'Mon, 21 Oct 2013 20:13:21 GMT'],
    ['9d29ad171863c78f0b97c8e9ae82ae43d3', 'https://www.example.com'],
    [
      '94e7821dd7f2e6c7b335dfdfcd5b3960d5af27087f3672c1ab270fb5291f9587316065c003ed4ee5b1063d5007',
      'foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1',
    ],
  ];
  for (const [coded, text] of vectors) {
    assert.equal(decodeHuffman(hex(coded))?.toString('latin1'), text);
  }
  assert.equal(decodeHuffman(Buffer.alloc(0))?.length, 0);
});

test('rejects invalid Huffman-coded strings', () => {
  assert.equal(decodeHuffman(hex('ffffffff')), null, 'the end-of-string symbol');
  assert.equal(decodeHuffman(hex('a8eb10649cbfff')), null, 'a byte of padding');
  assert.equal(decodeHuffman(hex('a8eb10649cbe')), null, 'padding that is not all ones');
});
