/* Keys and values. They are new in each run, so that no program can be tuned to them. */
import { randomBytes, randomInt } from 'node:crypto';
import { opPut, prefixEnd } from '../../src/etcd.js';
import { type Api, each, type Pair, type Setting, type Stored } from './task.js';

const WORDS = ['eu', 'orders', 'größe', 'feature-flags', '東京', 'v2', 'customer_accounts'];
const TXN_PUTS = 100;

const word = (): string => WORDS[randomInt(WORDS.length)]!;
export const randomText = (bytes: number): string =>
  randomBytes(bytes).toString('base64url').slice(0, bytes);

/** `size` different names of different lengths, in random order. */
export function randomNames({ prefix, size }: Pick<Setting, 'prefix' | 'size'>): string[] {
  return Array.from(
    { length: size },
    (_, number) => `${prefix}${word()}/${word()}/${randomText(randomInt(2, 24))}.${number}.x`,
  );
}

/** The values are JSON of 30 bytes to 1 kB. Most are small. */
export function randomPairs(setting: Pick<Setting, 'prefix' | 'size'>): Pair[] {
  const value = () => JSON.stringify({ kind: word(), data: randomText(2 ** randomInt(3, 11)) });
  return randomNames(setting).map((key) => [key, value()]);
}

export function inTransactions(pairs: readonly Pair[]): Pair[][] {
  return Array.from({ length: Math.ceil(pairs.length / TXN_PUTS) }, (_, number) =>
    pairs.slice(number * TXN_PUTS, (number + 1) * TXN_PUTS),
  );
}

export function write(api: Api, pairs: readonly Pair[], lease = 0n): Promise<unknown> {
  return each(inTransactions(pairs), (part) =>
    api.txn({ success: part.map(([key, value]) => opPut(key, value, { lease })) }),
  );
}

export function sorted(pairs: readonly Pair[]): Pair[] {
  return pairs.toSorted(([a], [b]) => (a < b ? -1 : 1));
}

export async function store(api: Api, prefix: string, size: number): Promise<Stored> {
  const pairs = randomPairs({ prefix, size });
  const revision = (await currentRevision(api)) + 1;
  await write(api, pairs);
  return { prefix, pairs: sorted(pairs), revision };
}

export const below = (prefix: string) => ({ rangeEnd: prefixEnd(prefix) });

export async function currentRevision(api: Api): Promise<number> {
  return (await api.get('revision')).header.revision;
}

export async function countKeys(api: Api, prefix: string): Promise<number> {
  return (await api.get(prefix, { ...below(prefix), countOnly: true })).count;
}
