import { type Flags, type Format, FORMATS, type Globals, toggle, value } from './command.js';
import { ExitCode, Failure } from './failure.js';
import { readBoolean } from './parse.js';
import { readLogin } from './stdio.js';
import { durationOf } from './values.js';

/**
 * The flags of all commands. Each can also be an environment variable, such as RAFTKV_ENDPOINTS or
 * ETCDCTL_ENDPOINTS.
 */
export const globalFlags = {
  endpoints: value('comma-separated client URLs of members', '127.0.0.1:2379'),
  'dial-timeout': value('timeout for connecting', '2s'),
  'command-timeout': value('timeout for a request', '5s'),
  'write-out': { ...value('output format', 'simple'), alias: 'w', choices: FORMATS },
  hex: toggle('print keys and values as hex-encoded strings, and IDs in hexadecimal'),
  cacert: value('verify server certificates with this CA bundle; enables TLS'),
  cert: value('client certificate (PEM file)'),
  key: value('private key of --cert (PEM file)'),
  'insecure-transport': {
    ...toggle('false: use TLS for endpoints without a scheme'),
    default: true,
  },
  'insecure-skip-tls-verify': toggle('do not verify server certificates'),
  user: value('username[:password] for authentication; prompts for a missing password'),
  password: value('password for authentication, if --user does not contain it'),
  'auth-jwt-token': value('JSON Web Token for authentication, instead of --user'),
  'discovery-srv': {
    ...value('domain name to query for SRV records of the endpoints'),
    alias: 'd',
  },
  'discovery-srv-name': value('suffix of the SRV service names'),
  'insecure-discovery': {
    ...toggle('false: ignore discovered endpoints without TLS'),
    default: true,
  },
} satisfies Flags;

/** Also with the global flags of etcdctl that have no effect. */
export const acceptedFlags: Flags = {
  ...globalFlags,
  'keepalive-time': value(''),
  'keepalive-timeout': value(''),
  'max-request-bytes': value(''),
  'max-recv-bytes': value(''),
  debug: toggle(''),
};

export type FindText = (flag: keyof typeof globalFlags) => string;

/**
 * The text of a global flag: from the command line, else from the environment, else its default.
 * @param isForServer --discovery-srv and its variable belong to `raftkv server`
 */
export function findText(given: ReadonlyMap<string, string>, isForServer: boolean): FindText {
  return (flag) => {
    const name = flag.toUpperCase().replaceAll('-', '_');
    const variable = process.env[`RAFTKV_${name}`] || process.env[`ETCDCTL_${name}`];
    const text = given.get(flag) ?? (isForServer && flag === 'discovery-srv' ? '' : variable);
    if (globalFlags[flag].type === 'boolean' && text) return String(readBoolean(flag, text));
    return text ?? String(globalFlags[flag].default ?? '');
  };
}

/** @throws Failure */
export async function readGlobals(textOf: FindText): Promise<Globals> {
  const format = textOf('write-out') as Format;
  if (!FORMATS.includes(format)) {
    throw new Failure(
      ExitCode.unsupported,
      `unsupported output format "${format}"; use one of ${FORMATS.join(', ')}`,
    );
  }
  const domain = textOf('discovery-srv');
  const discovered = domain === '' ? [] : await discover(domain, textOf);
  const token = textOf('auth-jwt-token');
  return {
    endpoints: discovered.length > 0 ? discovered : listOf(textOf('endpoints')),
    dialTimeoutMs: durationOf('--dial-timeout', textOf('dial-timeout')),
    commandTimeoutMs: durationOf('--command-timeout', textOf('command-timeout')),
    format,
    hex: textOf('hex') === 'true',
    tls: readTls(textOf),
    auth: token === '' ? await readLogin(textOf('user'), textOf('password')) : { token },
  };
}

function listOf(endpoints: string): string[] {
  return endpoints
    .split(',')
    .map((endpoint) => endpoint.trim())
    .filter((endpoint) => endpoint !== '');
}

async function discover(domain: string, textOf: FindText): Promise<readonly string[]> {
  const { discoverEndpoints } = await import('./discovery.js');
  const isInsecure = textOf('insecure-discovery') === 'true';
  return discoverEndpoints({ domain, serviceName: textOf('discovery-srv-name'), isInsecure });
}

/** TLS is enabled by a certificate or by `--insecure-transport=false`, as in etcdctl. */
function readTls(textOf: FindText): Globals['tls'] {
  const files = { caFile: textOf('cacert'), certFile: textOf('cert'), keyFile: textOf('key') };
  const given = Object.fromEntries(Object.entries(files).filter(([, path]) => path !== ''));
  const insecureSkipVerify = textOf('insecure-skip-tls-verify') === 'true';
  const isSecure = Object.keys(given).length > 0 || textOf('insecure-transport') === 'false';
  // --insecure-skip-tls-verify alone does not enable TLS for endpoints without a scheme.
  return isSecure || (insecureSkipVerify && /https:/i.test(textOf('endpoints')))
    ? { ...given, insecureSkipVerify }
    : null;
}
