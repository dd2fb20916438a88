import { ClientError } from '../client/errors.js';
import { asError, RaftkvError } from '../lib/errors.js';
import { describeFileError } from '../lib/files.js';
import { EtcdError } from '../rpc/status.js';
import { TlsFileError } from '../tls/certificate-files.js';

/** The exit codes of etcdctl, and `degraded` and `lockLost`. */
export const ExitCode = {
  ok: 0,
  error: 1,
  badConnection: 2,
  invalidInput: 3,
  unsupported: 4,
  unhealthy: 5,
  /** A watch or another long-running command was interrupted. */
  interrupted: 5,
  /** `status`: the cluster serves, but needs an operator. */
  degraded: 6,
  /**
   * `lock` terminated its command because the lock was lost or at risk. EX_TEMPFAIL in sysexits.h.
   */
  lockLost: 75,
  badArguments: 128,
} as const;

export type ExitCode = (typeof ExitCode)[keyof typeof ExitCode];

/** An expected error. The program prints the message as one line and exits. */
export class Failure extends Error {
  constructor(
    readonly exitCode: ExitCode,
    message: string,
  ) {
    super(message);
  }
}

export function commandError(message: string): Failure {
  return new Failure(ExitCode.error, message);
}

export function badArguments(message: string): Failure {
  return new Failure(ExitCode.badArguments, message);
}

/** etcdctl treats an authentication error as a connection error. */
const LOGIN_FAILURE = /: authentication failed, /;

/** Advice to append to particular server errors. */
const ADVICE: ReadonlyMap<string, string> = new Map([
  [EtcdError.userEmpty, '; authentication is enabled: use --user'],
  ['etcdserver: root user does not exist', '; create it with `raftkv user add root`'],
]);

/** The configuration of the client whose call failed. */
interface ClientGlobals {
  readonly endpoints: readonly string[];
  readonly embeddedDir: string | null;
  readonly auth?: object | undefined;
}

/**
 * Converts an error to a message for the user. Returns null if the error is a bug and needs its
 * stack trace.
 */
export function explain(thrown: unknown, globals?: ClientGlobals): Failure | null {
  if (thrown instanceof Failure) return thrown;
  if (thrown instanceof TlsFileError) return badArguments(thrown.message);
  if (thrown instanceof ClientError) {
    const cannotConnect =
      thrown.code === 'CLIENT_BAD_ENDPOINT' || LOGIN_FAILURE.test(thrown.message);
    const exitCode = cannotConnect ? ExitCode.badConnection : ExitCode.error;
    return new Failure(exitCode, explainCall(thrown, globals));
  }
  if (isSystemError(thrown)) {
    const { path, message } = thrown;
    return commandError(path === undefined ? message : `${path} ${describeFileError(thrown)}`);
  }
  if (thrown instanceof RaftkvError) return commandError(thrown.message);
  return null;
}

function isSystemError(thrown: unknown): thrown is NodeJS.ErrnoException {
  return thrown instanceof Error && (thrown as NodeJS.ErrnoException).syscall !== undefined;
}

/**
 * The message of an error of one endpoint, for commands that report each endpoint on a line of its
 * own.
 */
export function explainEndpoint(thrown: unknown): string {
  const { message } = asError(thrown);
  return message + (ADVICE.get(message) ?? '');
}

/** The message of a failed request, with advice. */
function explainCall(failure: ClientError, globals?: ClientGlobals): string {
  const outcome =
    failure.maybeApplied && !failure.retryable
      ? '; the request may have been applied: check before you repeat it'
      : '';
  const { message, endpoint } = failure;
  switch (failure.code) {
    case 'CLIENT_UNREACHABLE':
      if (globals?.embeddedDir) return message;
      if (/certificate/.test(message)) {
        return `${message}; see --cert-dir, or --cacert, --cert and --key`;
      }
      // These messages already contain advice.
      if (/--listen-client-urls|TLS/.test(message)) return message;
      return (
        `${message}; check that a member is running there, add other members to --endpoints, ` +
        'use --embedded for the member of an application, or start a cluster with `raftkv dev`'
      );
    case 'CLIENT_TIMEOUT':
      return (
        `${endpoint}: ${message}; try \`raftkv endpoint health\`, ` +
        `or a longer --command-timeout${outcome}`
      );
    case 'CLIENT_UNAVAILABLE':
      if (failure.reason === 'UNHEALTHY_CLUSTER') {
        return (
          `${endpoint}: ${message}; \`raftkv status\` shows the members that do not answer: ` +
          `restart them, or replace them with \`raftkv member replace\``
        );
      }
      return `${endpoint}: ${message}${unavailableAdvice(failure, globals)}${outcome}`;
    case 'CLIENT_REJECTED':
      return `${endpoint}: ${explainEndpoint(failure)}`;
    case 'CLIENT_FAILED':
    case 'CLIENT_ABORTED':
      return `${endpoint}: ${message}${outcome}`;
    case 'CLIENT_COMPACTED':
    case 'CLIENT_BAD_ENDPOINT':
    case 'CLIENT_BAD_ARGUMENT':
      return message;
  }
}

function unavailableAdvice({ reason }: ClientError, globals: ClientGlobals | undefined): string {
  const login =
    reason === 'NO_LEADER' && globals?.auth !== undefined ? '; a login needs a leader' : '';
  const hasTriedAll = (globals?.endpoints.length ?? 1) > 1 || Boolean(globals?.embeddedDir);
  const more = hasTriedAll ? '' : ', or add more members to --endpoints';
  return `${login}; try \`raftkv status\`${more}`;
}
