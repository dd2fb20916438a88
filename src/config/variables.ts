import { ConfigError } from './errors.js';
import { FLAGS, type GatheredOptions, isBooleanFlag } from './flags.js';
import { didYouMean } from './names.js';
import type { Given } from './option.js';
import { currentName, environmentName } from './options.js';

/**
 * Environment variables that are ignored because they are not server options:
 * - variables of the command-line client
 * - variables in container images
 * - variables that the commands `watch` and `lock` pass to the user's program
 * - the variable that `raftkv dev` passes to its members
 */
const OTHER_VARIABLES = [
  /^RAFTKV_(ENDPOINTS|DIAL_TIMEOUT|COMMAND_TIMEOUT|WRITE_OUT|HEX|WATCH_.*)$/,
  /^RAFTKV_(CACERT|CERT|CERT_DIR|KEY|INSECURE_.*|USER|PASSWORD|AUTH_JWT_TOKEN)$/,
  /^RAFTKV_(STOP_WITH_STDIN|IMAGE_VOLUME)$/,
  /^ETCD_(VERSION|VER|UNSUPPORTED_ARCH|(WATCH|LOCK)_.*)$/,
];

/** Whether Kubernetes sets this variable for a Service, whose name can be raftkv-auth or etcd. */
function isOfService({ place, text }: Given): boolean {
  return (
    /_SERVICE_(HOST|PORT(_\w+)?)$|_PORT_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?$/.test(place) ||
    (place.endsWith('_PORT') && /^(tcp|udp|sctp):/.test(text))
  );
}

/**
 * Reads the environment variables RAFTKV_* and, for users migrating from etcd, ETCD_*. Returns
 * their values keyed by flag name. RAFTKV_* takes precedence. Empty values are ignored, as in etcd.
 *
 * @throws ConfigError for an unknown RAFTKV_* variable. As in etcd, an unknown ETCD_* variable only
 *   causes a warning
 */
export function readEnvironment(environment: NodeJS.ProcessEnv): GatheredOptions {
  const etcd = new Map<string, Given>();
  const own = new Map<string, Given>();
  const warnings: string[] = [];
  for (const [place, text] of Object.entries(environment)) {
    const [, prefix, name = ''] = /^(RAFTKV|ETCD)_(.*)/.exec(place) ?? [];
    if (!prefix || !text || OTHER_VARIABLES.some((other) => other.test(place))) continue;
    const flag = currentName(name.toLowerCase().replaceAll('_', '-'));
    if (isBooleanFlag(flag) !== undefined) {
      (prefix === 'ETCD' ? etcd : own).set(flag, { place, text });
    } else if (place === 'ETCD_ROOT_PASSWORD') {
      // Some images of etcd enable authentication with it, so ignoring it would expose the data.
      throw new ConfigError(
        `${place} is not supported; name a file that holds the password in ` +
          'RAFTKV_INITIAL_ROOT_PASSWORD_FILE',
      );
    } else if (!isOfService({ place, text })) {
      const known = FLAGS.map((other) => environmentName(other, prefix));
      const advice = didYouMean(place, known) || '; config/README.md lists the options';
      const problem = `unknown environment variable ${place}${advice}`;
      if (prefix === 'RAFTKV') throw new ConfigError(problem);
      warnings.push(problem);
    }
  }
  return { given: new Map([...etcd, ...own]), warnings };
}
