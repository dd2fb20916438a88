import { nonEmptyParts } from '../config/go-flags.js';
import { lookUpService, systemResolver } from '../config/srv.js';
import { filesIn } from '../tls/certificate-folder.js';
import { type Format, FORMATS, type Globals } from './command.js';
import { embeddedFlags } from './embedded.js';
import { commandError, ExitCode, Failure } from './failure.js';
import {
  duration,
  type Flags,
  parsed,
  pathFlag,
  readFlags,
  toggle,
  value,
  type Values,
} from './flags.js';
import { readLogin } from './input.js';
import { note } from './output.js';

/**
 * The flags that every command accepts. Each can also be set by an environment variable, such as
 * RAFTKV_ENDPOINTS or ETCDCTL_ENDPOINTS.
 */
export const globalFlags = {
  endpoints: parsed(nonEmptyParts, 'comma-separated client URLs of members', '127.0.0.1:2379'),
  'dial-timeout': duration('timeout for connecting', '2s'),
  'command-timeout': duration('timeout for a request', '5s'),
  'write-out': { ...parsed(parseFormat, 'output format', 'simple'), alias: 'w', choices: FORMATS },
  hex: toggle(
    'print keys and values as hex-encoded strings. Also print cluster, member and lease IDs in ' +
      'hexadecimal with -w fields, and the IDs of the `member` commands with -w json',
  ),
  'cert-dir': pathFlag(
    'client certificate folder created by `raftkv certs`; replaces --cacert, --cert and --key',
  ),
  cacert: pathFlag('verify server certificates with this CA bundle; enables TLS'),
  cert: pathFlag('client certificate (PEM file)'),
  key: pathFlag('private key of --cert (PEM file)'),
  'insecure-transport': {
    ...toggle('if false, use TLS for endpoints without a scheme'),
    default: true,
  },
  'insecure-skip-tls-verify': toggle('do not verify server certificates'),
  user: value('username[:password] for authentication; prompts for the password if omitted'),
  password: value('password for authentication, if --user does not contain it'),
  'auth-jwt-token': value('JSON Web Token for authentication, instead of --user'),
  'discovery-srv': {
    ...value('domain name to query for SRV records of the endpoints'),
    alias: 'd',
  },
  'discovery-srv-name': value('suffix of the SRV service names'),
  'insecure-discovery': {
    ...toggle('if false, ignore discovered endpoints without TLS'),
    default: true,
  },
} satisfies Flags;

/** All accepted global flags, including etcdctl's global flags that have no effect here. */
export const acceptedFlags: Flags = {
  ...globalFlags,
  ...embeddedFlags,
  'keepalive-time': value(''),
  'keepalive-timeout': value(''),
  'max-request-bytes': value(''),
  'max-recv-bytes': value(''),
  debug: toggle(''),
};

type GlobalValues = Values<typeof globalFlags>;

/**
 * Reads each global flag from the command line, the environment or its default, in that order.
 * @param isForServer true if the command accepts the flags of `raftkv server`. In that case,
 *   --discovery-srv and its environment variable are server options and do not select the endpoints
 * @param embeddedDir the data directory of an embedded member. If it is set, it becomes the only
 *   endpoint, and the flags for certificates and authentication are ignored
 * @throws Failure
 */
export async function readGlobals(
  given: ReadonlyMap<string, string>,
  isForServer: boolean,
  embeddedDir: string | null = null,
): Promise<Globals> {
  const variables = readVariables();
  if (isForServer) variables.delete('discovery-srv');
  const flags = readFlags(globalFlags, new Map([...withFiles(variables), ...withFiles(given)]));
  const common = {
    embeddedDir,
    dialTimeoutMs: flags['dial-timeout'],
    commandTimeoutMs: flags['command-timeout'],
    format: flags['write-out'],
    hex: flags.hex,
  };
  if (embeddedDir !== null) return { ...common, endpoints: [embeddedDir], tls: null };
  const discovered = flags['discovery-srv'] === '' ? [] : await discoverEndpoints(flags);
  const token = flags['auth-jwt-token'];
  return {
    ...common,
    endpoints: discovered.length > 0 ? discovered : flags.endpoints,
    tls: readTls(flags),
    auth: token === '' ? await readLogin(flags.user, flags.password) : { token },
  };
}

/** Returns the values of the environment variables that set global flags, keyed by flag name. */
function readVariables(): Map<string, string> {
  const texts = new Map<string, string>();
  for (const [flag, { type }] of Object.entries(globalFlags)) {
    const name = flag.toUpperCase().replaceAll('-', '_');
    const text = process.env[`RAFTKV_${name}`] || process.env[`ETCDCTL_${name}`];
    // An empty variable must not turn off a boolean that is true by default.
    if (text !== undefined && (text !== '' || type === 'string')) texts.set(flag, text);
  }
  return texts;
}

/**
 * Expands --cert-dir into --cacert, --cert and --key. The command line and the environment are
 * expanded separately and then merged, so that --cert-dir overrides variables such as RAFTKV_CERT.
 */
function withFiles(texts: ReadonlyMap<string, string>): ReadonlyMap<string, string> {
  const folder = texts.get('cert-dir') ?? '';
  if (folder === '') return texts;
  const { ca, cert, key } = filesIn(folder);
  return new Map([['cacert', ca], ['cert', cert], ['key', key], ...texts]);
}

function parseFormat(text: string): Format {
  const format = FORMATS.find((known) => known === text);
  if (format !== undefined) return format;
  const message = `unsupported output format "${text}"; use one of ${FORMATS.join(', ')}`;
  throw new Failure(ExitCode.unsupported, message);
}

/** Looks up the endpoints in SRV records, as etcdctl does. @throws Failure */
export async function discoverEndpoints(
  flags: Pick<GlobalValues, 'discovery-srv' | 'discovery-srv-name' | 'insecure-discovery'>,
  resolver = systemResolver,
): Promise<string[]> {
  const { 'discovery-srv': domain, 'discovery-srv-name': suffix } = flags;
  const { urls, failures } = await lookUpService(resolver, 'etcd-client', suffix, domain);
  // There are two SRV lookups, one for TLS and one without. Fail only if both have failed.
  if (failures.length > 1) throw commandError(`dns lookup errors: ${failures.join(' and ')}`);
  return urls.flatMap(({ url, isSecure }) => {
    if (isSecure || flags['insecure-discovery']) return url;
    note(`ignoring discovered insecure endpoint "${url}"`);
    return [];
  });
}

/**
 * As in etcdctl, TLS is enabled if the user passes a certificate or `--insecure-transport=false`.
 */
function readTls(flags: GlobalValues): Globals['tls'] {
  const files = { caFile: flags.cacert, certFile: flags.cert, keyFile: flags.key };
  const given = Object.fromEntries(Object.entries(files).filter(([, path]) => path !== ''));
  const insecureSkipVerify = flags['insecure-skip-tls-verify'];
  const isSecure = Object.keys(given).length > 0 || !flags['insecure-transport'];
  // --insecure-skip-tls-verify alone does not enable TLS for endpoints without a scheme.
  const hasHttps = flags.endpoints.some((endpoint) => /https:/i.test(endpoint));
  return isSecure || (insecureSkipVerify && hasHttps) ? { ...given, insecureSkipVerify } : null;
}
