/* Connects commands to the cluster, and explains the errors of their calls. */
import { text as readText } from 'node:stream/consumers';
import type { ClusterClient } from '../client/cluster-client.js';
import {
  CLIENT_PORT_HINT,
  ClientError,
  type ClientErrorCode,
  hasReason,
  NOT_GRPC,
  SILENT_HINT,
} from '../client/errors.js';
import type { Answer, CallOptions, Login } from '../client/types.js';
import { asError, RaftkvError } from '../lib/errors.js';
import { describeFileError } from '../lib/files.js';
import { AuthService } from '../rpc/generated/etcdserverpb.js';
import type { Input } from '../rpc/message.js';
import type { Method } from '../rpc/service.js';
import { EtcdError, ProtocolText } from '../rpc/status.js';
import { TlsFileError } from '../tls/certificate-files.js';
import {
  type Command,
  type Declaration,
  defineCommand,
  type Globals,
  type Invocation,
  type NoFlags,
} from './command.js';
import { badArguments, commandError, ExitCode, Failure } from './failure.js';
import type { Flags } from './flags.js';
import { fieldLines, jsonLine, note, type Output, plainMessage, writeOut } from './output.js';

/** Runs `work` with a client for the endpoints, and closes the client. */
export async function withClient<T>(
  globals: Globals,
  work: (client: ClusterClient) => Promise<T>,
): Promise<T> {
  const client = await createClient(globals);
  try {
    return await work(client);
  } catch (thrown) {
    // A process that is waiting serves only HTTP.
    if (asError(thrown).message.includes(NOT_GRPC)) {
      await throwIfWaiting(globals);
    }
    throw thrown;
  } finally {
    client.close();
  }
}

/** The process at an endpoint is not a member yet. The message says why. */
export class WaitingError extends Failure {}

async function throwIfWaiting(globals: Globals): Promise<void> {
  // Ignore a failure of /readyz, because the error of the original call is more useful.
  const { answers } = await askEach(globals.endpoints, (endpoint) => readReadyz(globals, endpoint));
  const lines = answers
    .filter(({ answer }) => answer.startsWith(ProtocolText.waiting))
    .map(({ endpoint, answer }) => `${endpoint} is ${answer.trim()}`);
  if (lines.length > 0) throw new WaitingError(ExitCode.error, lines.join('\n'));
}

async function readReadyz({ tls, dialTimeoutMs }: Globals, endpoint: string): Promise<string> {
  const { createTlsSource } = await import('../client/tls-options.js');
  const { sendRequest } = await import('../lib/http.js');
  const origin = endpoint.includes('://') ? endpoint : `${tls ? 'https' : 'http'}://${endpoint}`;
  const response = await sendRequest(new URL('/readyz', origin), {
    secureContext: (await createTlsSource(tls ?? {}).current()).context,
    rejectUnauthorized: !tls?.insecureSkipVerify,
    signal: AbortSignal.timeout(dialTimeoutMs),
  });
  return readText(response);
}

async function createClient(globals: Globals): Promise<ClusterClient> {
  const { endpoints, embeddedDir, tls, auth, dialTimeoutMs, commandTimeoutMs } = globals;
  // A command that uses an embedded member may also call the client URLs of other members. Use the
  // local client only if the endpoint is the embedded member's directory.
  if (embeddedDir !== null && endpoints.includes(embeddedDir)) {
    const { localClient } = await import('../embed/local-client.js');
    return localClient(embeddedDir, { dialTimeoutMs, commandTimeoutMs });
  }
  const { RemoteClient } = await import('../client/remote-client.js');
  if (tls) {
    // Report invalid certificate files before connecting.
    const { createTlsSource } = await import('../client/tls-options.js');
    await createTlsSource(tls, (option) => `--${option === 'ca' ? 'cacert' : option}`).current();
  }
  const login = auth && 'password' in auth ? await chooseLogin(globals, auth) : auth;
  return new RemoteClient({ endpoints, tls, auth: login, dialTimeoutMs, commandTimeoutMs });
}

/**
 * White space around a password is not part of it, unless the password works only with it. Other
 * clients can set such a password.
 */
async function chooseLogin(globals: Globals, given: Login): Promise<Login> {
  const password = given.password.trim();
  if (password === given.password) return given;
  const request = { name: given.username, password };
  return send({ ...globals, auth: undefined }, AuthService.Authenticate, request).then(
    () => ({ ...given, password }),
    (thrown: unknown) => (hasReason(thrown, 'AUTH_FAILED') ? given : { ...given, password }),
  );
}

/** Returns the options for a client that uses only this endpoint. */
export function onlyAt(globals: Globals, endpoint: string): Globals {
  return { ...globals, endpoints: [endpoint] };
}

/** Creates a client, sends one request with it, and closes the client. */
export function send<Request, Response extends object>(
  globals: Globals,
  method: Method<Request, Response>,
  fields: Input<Request>,
  options?: CallOptions,
) {
  return withClient(globals, (client) => client.call(method, fields, options));
}

/**
 * Calls `ask` for all endpoints concurrently. Returns a list of answers and a list of failures,
 * both in the order of the endpoints.
 */
export async function askEach<T>(
  endpoints: readonly string[],
  ask: (endpoint: string) => Promise<T>,
) {
  const outcomes = await Promise.all(
    endpoints.map((endpoint) =>
      ask(endpoint).then(
        (answer) => ({ endpoint, answer }),
        (thrown: unknown) => ({ endpoint, error: asError(thrown) }),
      ),
    ),
  );
  return {
    answers: outcomes.filter((outcome) => 'answer' in outcome),
    failures: outcomes.filter((outcome) => 'error' in outcome),
  };
}

/**
 * Like `withClient`, for a long-running command. Such a command survives failures of members, but
 * needs a reachable member when it starts.
 */
export function withLongRunningClient<T>(
  globals: Globals,
  work: (client: ClusterClient) => Promise<T>,
  signal?: AbortSignal,
): Promise<T> {
  return withClient(globals, async (client) => {
    const { leader } = await client.status(signal && { signal });
    if (leader === 0n) {
      note(
        `the cluster at ${globals.endpoints.join()} has no leader; ` +
          `waiting for one (see \`raftkv status\`)`,
      );
    }
    return work(client);
  });
}

/** A command that sends one request and prints the response. */
interface RequestCommand<
  Request,
  Response extends object,
  Declared extends Flags,
  Sent,
> extends Declaration<Declared> {
  readonly method: Method<Request, Response>;
  /** The fields of the request. Default: none. */
  request?(call: Invocation<Declared>, client: ClusterClient): Sent | Promise<Sent>;
  /** Returns the output for -w simple and -w table. A string is printed with a final line feed. */
  simple(
    response: Answer<Response>,
    call: Invocation<Declared> & { readonly sent: Sent; readonly client: ClusterClient },
  ): string | Output | Promise<Output>;
  /** The output for -w json. By default, the response message is printed. */
  json?(response: Answer<Response>): unknown;
}

export function request<
  Request,
  Response extends object,
  Sent extends Input<Request>,
  Declared extends Flags = NoFlags,
>(definition: RequestCommand<Request, Response, Declared, Sent>): Command {
  const { method } = definition;
  return defineCommand<Declared>({
    ...definition,
    run: (call) =>
      withClient(call.globals, async (client) => {
        const sent = (await definition.request?.(call, client)) ?? ({} as Sent);
        const response = await client.call(method, sent);
        const simple = await definition.simple(response, { ...call, sent, client });
        await writeResponse(call.globals, method, response, simple, definition.json?.(response));
      }),
  });
}

/**
 * Prints a response in the selected format. Returns false if stdout is closed.
 *
 * @param simple the output for -w simple and -w table. A string is printed with a final line feed
 * @param json the value that -w json prints instead of the response
 */
export function writeResponse<Response extends object>(
  { format, hex }: Globals,
  { response: type }: Pick<Method<unknown, Response>, 'response'>,
  response: Response | Answer<Response>,
  simple: string | Output,
  json?: unknown,
): Promise<boolean> {
  if (format === 'fields') return writeOut(fieldLines(type, response, hex));
  if (format !== 'json') return writeOut(typeof simple === 'string' ? [simple, '\n'] : simple);
  // As in etcdctl, --hex changes the JSON output only for the `member` commands.
  const hasHexIds = hex && type.name.startsWith('etcdserverpb.Member');
  return writeOut(jsonLine(json ?? plainMessage(type, response, hasHexIds)));
}

/** Like etcdctl, we treat a failed login as a connection error. */
const LOGIN_FAILURES = [EtcdError.authFailed, EtcdError.noPasswordUser];

/** Advice to append to particular server errors. */
const ADVICE: ReadonlyMap<string, string> = new Map([
  [EtcdError.userEmpty, '; authentication is enabled: use --user'],
  [EtcdError.noRootUser, '; create it with `raftkv user add root`'],
]);

const UNREACHABLE_ADVICE =
  'check that a member is running there, add other members to --endpoints, ' +
  'use --embedded if the member runs inside an application, or start a cluster with `raftkv dev`';

/**
 * Converts an error to a message for the user. Returns null if the error is a bug, which should be
 * reported with its stack trace.
 */
export function explain(
  thrown: unknown,
  globals?: Globals,
  unreachableAdvice = UNREACHABLE_ADVICE,
): Failure | null {
  if (thrown instanceof Failure) return thrown;
  if (thrown instanceof TlsFileError) return badArguments(thrown.message);
  if (thrown instanceof ClientError) {
    const cannotConnect =
      thrown.code === 'CLIENT_BAD_ENDPOINT' ||
      LOGIN_FAILURES.some((text) => thrown.message.includes(text));
    const exitCode = cannotConnect ? ExitCode.badConnection : ExitCode.error;
    return new Failure(exitCode, explainCall(thrown, globals, unreachableAdvice));
  }
  const error: NodeJS.ErrnoException = asError(thrown);
  if (error.syscall && error.path) return commandError(`${error.path} ${describeFileError(error)}`);
  return error.syscall || error instanceof RaftkvError ? commandError(error.message) : null;
}

/**
 * Returns an error's message, followed by advice if there is any. The text does not name the
 * endpoint, because it is for commands that print a separate line for each endpoint.
 */
export function explainEndpoint({ message }: Error): string {
  return message + (ADVICE.get(message) ?? '');
}

/** The message of a failed request, with advice. */
function explainCall(error: ClientError, globals: Globals | undefined, unreachableAdvice: string) {
  const { code, reason, message, endpoint } = error;
  // A write whose response was discarded has been applied, and one that was too large has not.
  const isOutcomeKnown =
    message === ProtocolText.replyDiscarded || message.startsWith(`${ProtocolText.replyTooLarge}:`);
  const outcome =
    error.maybeApplied && !error.retryable && !isOutcomeKnown
      ? '; the request may have been applied, so check its effect before you repeat it'
      : '';
  const report = (advice = '') => `${endpoint}: ${explainEndpoint(error)}${advice}${outcome}`;
  switch (code) {
    case 'CLIENT_UNREACHABLE':
      if (globals?.embeddedDir) return message;
      if (/certificate/.test(message)) {
        return `${message}; see --cert-dir, or --cacert, --cert and --key`;
      }
      // These messages already contain advice.
      if (message.includes(CLIENT_PORT_HINT) || /TLS/.test(message)) return message;
      if (message.includes(SILENT_HINT)) {
        return `${message}; try again, or add other members to --endpoints`;
      }
      return `${message}; ${unreachableAdvice}`;
    case 'CLIENT_TIMEOUT':
      return report('; try `raftkv endpoint health`, or a longer --command-timeout');
    case 'CLIENT_UNAVAILABLE': {
      if (reason === 'UNHEALTHY_CLUSTER') {
        return report(
          '; `raftkv status` shows the members that do not answer: ' +
            'restart them, or replace them with `raftkv member replace`',
        );
      }
      const login = reason === 'NO_LEADER' && globals?.auth ? '; a login needs a leader' : '';
      const hasOneEndpoint = globals?.endpoints.length === 1 && !globals.embeddedDir;
      const more = hasOneEndpoint ? ', or add more members to --endpoints' : '';
      return report(`${login}; try \`raftkv status\`${more}`);
    }
    case 'CLIENT_REJECTED':
    case 'CLIENT_FAILED':
    case 'CLIENT_ABORTED':
      return report();
    case 'CLIENT_COMPACTED':
    case 'CLIENT_BAD_ENDPOINT':
    case 'CLIENT_BAD_ARGUMENT':
      return message;
  }
}

/** Whether a call has failed with one of these codes. */
export function hasCode(thrown: unknown, ...codes: ClientErrorCode[]): boolean {
  return thrown instanceof ClientError && codes.includes(thrown.code);
}
