/*
 * The only place that resolves names (docs/decisions/0037-resolve-names-in-one-place.md).
 *
 * `dns.lookup`, which Node.js uses by default, blocks a thread of libuv's pool and cannot be
 * cancelled. So on Linux this file reads /etc/hosts and /etc/resolv.conf, and queries DNS from the
 * event loop.
 */

import { type LookupAddress, promises as dns, type SrvRecord } from 'node:dns';
import { readFileSync } from 'node:fs';
import { isIP, type LookupFunction } from 'node:net';
import { hostname } from 'node:os';
import { onAbort } from './on-abort.js';

/** The wait doubles with each try, so a silent server costs about 7 s. */
const QUERY_OPTIONS = { timeout: 1_000, tries: 3 };
/**
 * A resolver holds a file descriptor until it is garbage collected, so it is reused. But it reads
 * the list of servers only once, and some releases of Node.js let it cache answers.
 */
const RESOLVER_LIFE_MS = 10_000;
/** The codes with which DNS says that there is no such record. */
const DENIALS: readonly unknown[] = ['ENOTFOUND', 'ENODATA', 'EBADNAME'];
/** RFC 6761, 6.3. */
const LOCALHOST = /(^|\.)localhost\.?$/;

/** A lookup in progress, which all callers for its name share. */
interface Lookup {
  readonly result: Promise<unknown>;
  readonly cancel: AbortController;
  callers: number;
}

const lookups = new Map<string, Lookup>();
let idleResolvers: { readonly resolver: dns.Resolver; readonly createdAt: number }[] = [];

/**
 * The addresses of a host, at least one. Those of IPv4 come first.
 *
 * @param signal ends the wait. The lookup ends when nobody waits for it
 * @throws an error with the code ENOTFOUND if the host has no address, or EAI_AGAIN if DNS fails
 */
export async function resolveHost(host: string, signal?: AbortSignal): Promise<string[]> {
  if (isIP(host) !== 0) return [host];
  const name = host.toLowerCase();
  const addresses = await shared(`host ${name}`, signal, (cancel) => findHost(name, cancel));
  return [...new Set(addresses)].sort((a, b) => isIP(a) - isIP(b));
}

/** The SRV records of a full name. Rejects if it has none. */
export function resolveService(name: string): Promise<readonly SrvRecord[]> {
  return shared(`service ${name}`, undefined, (cancel) =>
    query(cancel, (resolver) => resolver.resolveSrv(name)),
  );
}

/** The names of an IP address. Rejects if it has none. */
export function resolveAddress(address: string, signal: AbortSignal): Promise<readonly string[]> {
  return shared(`address ${address}`, signal, (cancel) =>
    query(cancel, (resolver) => resolver.reverse(address)),
  );
}

/** `resolveHost` as the option `lookup` of `net.connect` and `http.request`. */
export function lookupUntil(signal?: AbortSignal): LookupFunction {
  return (host, { all }, done) => {
    resolveHost(host, signal).then(
      (addresses) => {
        const found = addresses.map((address) => ({ address, family: isIP(address) }));
        const [first] = found as [LookupAddress];
        if (all) done(null, found);
        else done(null, first.address, first.family);
      },
      (error: Error) => done(error, []),
    );
  };
}

/** Waits for the lookup with this key, and starts it unless it is in progress. */
async function shared<T>(
  key: string,
  signal: AbortSignal | undefined,
  start: (cancel: AbortSignal) => Promise<T>,
): Promise<T> {
  signal?.throwIfAborted();
  let lookup = lookups.get(key);
  if (lookup === undefined) {
    const cancel = new AbortController();
    lookup = {
      result: start(cancel.signal).finally(() => lookups.delete(key)),
      cancel,
      callers: 0,
    };
    lookups.set(key, lookup);
  }
  const { result, cancel } = lookup;
  // A cancelled lookup remains until it has ended. If it fails, this caller starts another.
  const wasCancelled = cancel.signal.aborted;
  let removeListener: (() => void) | undefined;
  lookup.callers++;
  try {
    return await new Promise<T>((resolve, reject) => {
      removeListener = signal && onAbort(signal, () => reject(signal.reason as Error));
      (result as Promise<T>).then(resolve, reject);
    });
  } catch (thrown) {
    if (!wasCancelled) throw thrown;
  } finally {
    removeListener?.();
    if (--lookup.callers === 0) cancel.abort();
  }
  return shared(key, signal, start);
}

async function findHost(name: string, cancel: AbortSignal): Promise<string[]> {
  const listed = listedAddresses(name);
  if (listed.length > 0) return listed;
  if (LOCALHOST.test(name)) return ['127.0.0.1', '::1'];
  const settings = readLines('/etc/resolv.conf');
  if (settings === null) return askSystem(name);

  const failures = new Set<unknown>();
  for (const fullName of searchList(name, settings)) {
    const answers = await query(cancel, (resolver) =>
      Promise.allSettled([resolver.resolve4(fullName), resolver.resolve6(fullName)]),
    );
    const addresses = answers.flatMap((one) => (one.status === 'fulfilled' ? one.value : []));
    if (addresses.length > 0) return addresses;
    for (const one of answers) {
      if (one.status === 'rejected') failures.add((one.reason as NodeJS.ErrnoException).code);
    }
  }
  // UNKNOWN is the code with which Deno refuses a name with an underscore.
  const mayKnowMore = failures.has('UNKNOWN') || hasOtherSources();
  // The system asks DNS again, so it would wait for a silent server too.
  if (mayKnowMore && !failures.has('ETIMEOUT')) return askSystem(name);
  const failure = [...failures].find((code) => !DENIALS.includes(code)) as string | undefined;
  const code = failure === undefined ? 'ENOTFOUND' : 'EAI_AGAIN';
  const reason = failure === undefined ? 'no such host' : `DNS has failed with ${failure}`;
  throw Object.assign(new Error(`cannot resolve ${name}: ${reason} (${code})`), { code });
}

/** A resolver serves one query at a time, because it can only cancel all that it has. */
async function query<T>(
  cancel: AbortSignal,
  ask: (resolver: dns.Resolver) => Promise<T>,
): Promise<T> {
  cancel.throwIfAborted();
  const now = performance.now();
  idleResolvers = idleResolvers.filter(({ createdAt }) => now - createdAt < RESOLVER_LIFE_MS);
  const used = idleResolvers.pop() ?? { resolver: new dns.Resolver(QUERY_OPTIONS), createdAt: now };
  const removeListener = onAbort(cancel, () => used.resolver.cancel());
  const answer = await ask(used.resolver).finally(() => {
    removeListener();
    idleResolvers.push(used);
  });
  cancel.throwIfAborted();
  return answer;
}

async function askSystem(name: string): Promise<string[]> {
  return (await dns.lookup(name, { all: true })).map(({ address }) => address);
}

/** The words of a line in a file of the system. */
type Line = readonly string[];

/**
 * The lines that contain `text`, or null if the file cannot be read. Synchronous, because a hanging
 * disk can fill the pool.
 */
function readLines(path: string, text = ''): Line[] | null {
  // macOS and Windows select the DNS server by the name, with rules that only they know.
  if (process.platform !== 'linux') return null;
  try {
    const lines = readFileSync(path, 'utf8').toLowerCase().split('\n');
    return lines
      .filter((line) => line.includes(text))
      .map((line) => line.replace(/[#;].*/, '').match(/\S+/g) ?? []);
  } catch {
    return null;
  }
}

/** See hosts(5). */
function listedAddresses(name: string): string[] {
  const plainName = name.replace(/\.$/, '');
  const hosts = readLines('/etc/hosts', plainName) ?? [];
  return hosts.flatMap(([address = '', ...names]) =>
    isIP(address) !== 0 && names.includes(plainName) ? [address] : [],
  );
}

/** The full names to try, in their order. See resolv.conf(5). */
function searchList(name: string, settings: readonly Line[]): string[] {
  if (name.endsWith('.')) return [name];
  const search = settings.findLast(([key]) => key === 'search' || key === 'domain');
  const domains = search?.slice(1) ?? /(?<=\.).+/.exec(hostname()) ?? [];
  const options = settings.filter(([key]) => key === 'options').flat();
  const minDots = Number(options.findLast((one) => one.startsWith('ndots:'))?.split(':')[1] ?? 1);
  const completed = domains.filter((domain) => domain !== '.').map((domain) => `${name}.${domain}`);
  const dots = name.split('.').length - 1;
  const names = dots >= minDots ? [name, ...completed] : [...completed, name];
  return names.map((one) => one.replace(/\.?$/, '.'));
}

/** Whether the system also knows names from other sources, such as multicast DNS or LDAP. */
function hasOtherSources(): boolean {
  const [, ...sources] = readLines('/etc/nsswitch.conf')?.find(([key]) => key === 'hosts:') ?? [];
  return sources.some((source) => !/^(files|dns|.*[[=\]].*)$/.test(source));
}
