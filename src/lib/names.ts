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
import { setTimeout as sleep } from 'node:timers/promises';
import { onAbort } from './on-abort.js';

/**
 * Each resolver sends a query only once, and `askDns` does the retries itself. A resolver that
 * retried on its own would discard late answers to its earlier attempts.
 */
const QUERY_OPTIONS = { timeout: 5_000, tries: 1 };
/** How long to wait for the answer of a name server before also asking the next server. */
const NEXT_SERVER_MS = 500;
/**
 * How long to wait for IPv6 addresses after the IPv4 answer has arrived. Some servers never send
 * them.
 */
const IPV6_GRACE_MS = 250;
/**
 * How long a resolver is reused. Resolvers are reused because each holds a file descriptor until it
 * is garbage collected. They are replaced after this time because each reads the system's list of
 * name servers only once.
 */
const RESOLVER_LIFE_MS = 10_000;
/**
 * The DNS error codes that mean that there is no such record. This file calls such an answer a
 * denial.
 */
const DENIALS: readonly unknown[] = ['ENOTFOUND', 'ENODATA', 'EBADNAME'];
/** Matches the names that always mean this machine (RFC 6761, 6.3). */
const LOCALHOST = /(^|\.)localhost\.?$/;

/** A lookup in progress. It is shared by all callers that ask for the same name. */
interface Lookup {
  readonly result: Promise<unknown>;
  readonly cancel: AbortController;
  callers: number;
}

interface PooledResolver {
  readonly resolver: dns.Resolver;
  /** The name servers of the system, in the order in which they are configured. */
  readonly servers: readonly string[];
  /**
   * Whether this resolver is reserved for link-local servers. Such a resolver always keeps the
   * system's whole server list.
   */
  readonly keepsServers: boolean;
  readonly createdAt: number;
}

/** Sends one query, and resolves to at least one record. */
type Query<T> = (resolver: dns.Resolver) => Promise<T[]>;

const lookups = new Map<string, Lookup>();
let idleResolvers: PooledResolver[] = [];

/**
 * Resolves a host to at least one address. IPv4 addresses come first.
 *
 * @param signal makes this caller stop waiting. The lookup itself is cancelled only when no caller
 *   is waiting for it any more
 * @throws an error with the code ENOTFOUND if the host has no address, or EAI_AGAIN if DNS fails
 */
export async function resolveHost(host: string, signal?: AbortSignal): Promise<string[]> {
  if (isIP(host) !== 0) return [host];
  const name = host.toLowerCase();
  const addresses = await shared(`host ${name}`, signal, (cancel) => findHost(name, cancel));
  return [...new Set(addresses)].sort((a, b) => isIP(a) - isIP(b));
}

/** Whether some caller of `resolveHost` is waiting for this host. */
export function isResolving(host: string): boolean {
  return lookups.has(`host ${host.toLowerCase()}`);
}

/** The SRV records of a name. Rejects if it has none. */
export function resolveService(name: string): Promise<readonly SrvRecord[]> {
  return shared(`service ${name}`, undefined, async (cancel) => {
    const settings = readLines('/etc/resolv.conf');
    let failure: unknown;
    for (const fullName of settings === null ? [name] : searchList(name, settings)) {
      try {
        return await askDns((resolver) => resolver.resolveSrv(fullName), cancel);
      } catch (thrown) {
        if (failure === undefined || isDenial(failure)) failure = thrown;
      }
    }
    throw failure;
  });
}

/** The names of an IP address. Rejects if it has none. */
export function resolveAddress(address: string, signal: AbortSignal): Promise<readonly string[]> {
  // `reverse` uses the same error code for a server failure as for a denial (see DENIALS). Wrap the
  // error to hide that code, so that `askDns` goes on to ask the next server.
  const query: Query<string> = (resolver) =>
    resolver.reverse(address).catch((cause: unknown) => {
      throw new Error(`found no name for ${address}`, { cause });
    });
  return shared(`address ${address}`, signal, (cancel) => askDns(query, cancel));
}

/** Adapts `resolveHost` to the `lookup` option of `net.connect` and `http.request`. */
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

/** Waits for the lookup with this key. If no such lookup is in progress, starts one first. */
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
  // A cancelled lookup stays in `lookups` until it has ended, so this caller may have joined a
  // lookup that was already cancelled. If such a lookup fails, the caller starts a new one.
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
    const onFailure = (thrown: unknown): string[] => {
      failures.add(errorCode(thrown));
      return [];
    };
    const ipv4 = askDns((resolver) => resolver.resolve4(fullName), cancel);
    const ipv6 = askDns((resolver) => resolver.resolve6(fullName), cancel).catch(onFailure);
    const afterGrace = () => Promise.race([ipv6, sleep(IPV6_GRACE_MS, [], { ref: false })]);
    const addresses = await ipv4.then(
      async (found) => [...found, ...(await afterGrace())],
      (thrown) => {
        onFailure(thrown);
        return errorCode(thrown) === 'ENOTFOUND' ? afterGrace() : ipv6;
      },
    );
    if (addresses.length > 0) return addresses;
    cancel.throwIfAborted();
  }
  // Two error codes mean that the system resolver may succeed where the DNS query failed. UNKNOWN
  // is the code with which Deno rejects a name that contains an underscore. ENODATA may mean that a
  // non-recursive server has referred the query to another server, and only the system resolver can
  // distinguish such a referral from a denial.
  const mayKnowMore = failures.has('UNKNOWN') || failures.has('ENODATA') || hasOtherSources();
  // After a timeout, skip the system resolver, because it would wait for the same silent server.
  if (mayKnowMore && !failures.has('ETIMEOUT')) return askSystem(name);
  const failure = [...failures].find((code) => !DENIALS.includes(code)) as string | undefined;
  const code = failure === undefined ? 'ENOTFOUND' : 'EAI_AGAIN';
  const reason = failure === undefined ? 'no such host' : `the DNS query failed with ${failure}`;
  throw dnsError(`cannot resolve ${name}: ${reason}`, code);
}

/**
 * Asks the name servers in order, using the `timeout` and `attempts` options of resolv.conf(5). In
 * the first round, each server has only NEXT_SERVER_MS to answer before the next server is also
 * asked. At the end of that round, the first server is asked again, in case the original query to
 * it was lost.
 */
function askDns<T>(query: Query<T>, cancel: AbortSignal): Promise<T[]> {
  const settings = readLines('/etc/resolv.conf') ?? [];
  const timeoutMs = 1_000 * (numericOption(settings, 'timeout', 5) || 1);
  const attempts = Math.min(numericOption(settings, 'attempts', 2) || 1, 5);
  const pooled = takeResolver();
  idleResolvers.push(pooled);
  const { servers } = pooled;

  async function askFrom(turn: number): Promise<T[]> {
    const own = askServer(servers[turn % servers.length] ?? '', query, timeoutMs, cancel);
    if (turn === attempts * servers.length) return own;
    const isAnswered = own.then(() => true, isDenial);
    const waitMs = turn < servers.length ? NEXT_SERVER_MS : timeoutMs;
    if (await Promise.race([isAnswered, sleep(waitMs, false, { ref: false })])) return own;
    // If a later server returns records, accept them at once. If it returns a denial, accept the
    // denial only after the current server has failed. Although the current server is slow, it may
    // be the only server that knows the name.
    const later = askFrom(turn + 1);
    const inOrder = async () => ((await isAnswered) ? own : later);
    return Promise.race([inOrder(), later.catch(inOrder)]);
  }
  return askFrom(0);
}

/**
 * Asks one server. Each resolver is given only one server, because a resolver does not move on to
 * its next server after SERVFAIL or REFUSED. Each resolver also runs one query at a time, because
 * `resolver.cancel()` cancels all of its queries.
 */
async function askServer<T>(
  server: string,
  query: Query<T>,
  timeoutMs: number,
  cancel: AbortSignal,
): Promise<T[]> {
  cancel.throwIfAborted();
  // For a link-local server, use a resolver that keeps the system's server list. A link-local
  // address needs a network interface, and `setServers` has no way to specify one.
  const pooled = takeResolver(server.startsWith('fe80:'));
  const { resolver } = pooled;
  if (!pooled.keepsServers) {
    // Clear the server list first, so that the resolver forgets how fast the server has answered.
    // Otherwise it would shorten its timeout after quick answers.
    resolver.setServers([]);
    resolver.setServers([server]);
  }
  const timer = setTimeout(() => resolver.cancel(), timeoutMs);
  const removeListener = onAbort(cancel, () => resolver.cancel());
  try {
    const records = await query(resolver);
    // The result is empty if the name is an alias whose target has no record of this type.
    if (records.length === 0) throw dnsError(`${server} has no such record`, 'ENODATA');
    return records;
  } catch (thrown) {
    if (errorCode(thrown) !== 'ECANCELLED') throw thrown;
    throw dnsError(`the name server ${server} does not answer`, 'ETIMEOUT');
  } finally {
    clearTimeout(timer);
    removeListener();
    idleResolvers.push(pooled);
  }
}

function takeResolver(keepsServers = false): PooledResolver {
  const now = performance.now();
  idleResolvers = idleResolvers.filter(({ createdAt }) => now - createdAt < RESOLVER_LIFE_MS);
  const position = idleResolvers.findLastIndex(
    (candidate) => candidate.keepsServers === keepsServers,
  );
  const [idle] = position < 0 ? [] : idleResolvers.splice(position, 1);
  if (idle !== undefined) return idle;
  const resolver = new dns.Resolver(QUERY_OPTIONS);
  return { resolver, servers: resolver.getServers(), keepsServers, createdAt: now };
}

function dnsError(message: string, code: string): Error {
  return Object.assign(new Error(`${message} (${code})`), { code });
}

function errorCode(thrown: unknown): unknown {
  return (thrown as NodeJS.ErrnoException).code;
}

function isDenial(thrown: unknown): boolean {
  return DENIALS.includes(errorCode(thrown));
}

async function askSystem(name: string): Promise<string[]> {
  return (await dns.lookup(name, { all: true })).map(({ address }) => address);
}

/** The words of one line in a system configuration file. */
type Line = readonly string[];

/**
 * Returns the lines that contain `text`, or null if the file cannot be read. The read is
 * synchronous, because an asynchronous read needs the thread pool, which a hanging disk can block
 * completely.
 */
function readLines(path: string, text = ''): Line[] | null {
  // On systems other than Linux, return null so that the system resolver is used. macOS and Windows
  // choose the DNS server depending on the name, and their rules cannot be read from files such as
  // /etc/resolv.conf.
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

/** Returns the addresses that /etc/hosts lists for `name`. See hosts(5). */
function listedAddresses(name: string): string[] {
  const plainName = name.replace(/\.$/, '');
  const hosts = readLines('/etc/hosts', plainName) ?? [];
  const isWanted = (listed: string) => listed === plainName || listed === `${plainName}.`;
  return hosts.flatMap(([address = '', ...names]) =>
    isIP(address) !== 0 && names.some(isWanted) ? [address] : [],
  );
}

/** Returns the fully qualified names to try for `name`, in order. See resolv.conf(5). */
function searchList(name: string, settings: readonly Line[]): string[] {
  if (name.endsWith('.')) return [name];
  const search = settings.findLast(([key]) => key === 'search' || key === 'domain');
  const domains = search?.slice(1) ?? /(?<=\.).+/.exec(hostname()) ?? [];
  const minDots = numericOption(settings, 'ndots', 1);
  const completed = domains.filter((domain) => domain !== '.').map((domain) => `${name}.${domain}`);
  const dots = name.split('.').length - 1;
  const names = dots >= minDots ? [name, ...completed] : [...completed, name];
  return names.map((candidate) => candidate.replace(/\.?$/, '.'));
}

/** Returns the value of the option `name` from a line such as `options ndots:5`. */
function numericOption(settings: readonly Line[], name: string, byDefault: number): number {
  const options = settings.filter(([key]) => key === 'options').flat();
  return Number(
    options.findLast((option) => option.startsWith(`${name}:`))?.split(':')[1] ?? byDefault,
  );
}

/**
 * Whether the system resolver uses sources other than /etc/hosts and ordinary DNS, such as
 * multicast DNS or LDAP.
 */
function hasOtherSources(): boolean {
  const [, ...sources] = readLines('/etc/nsswitch.conf')?.find(([key]) => key === 'hosts:') ?? [];
  return sources.some((source) => !/^(files|dns|.*[[=\]].*)$/.test(source));
}

/** Whether the host is a loopback address, which only this machine can connect to. */
export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^127\.[\d.]+$/.test(host);
}
