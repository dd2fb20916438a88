import type { ClusterClient } from '../client/cluster-client.js';
import type { Answer } from '../client/types.js';
import type { Coordinator } from '../coordination/index.js';
import { RaftkvError } from '../lib/errors.js';
import { silentLogger } from '../lib/logger.js';
import type { Input, MessageType } from '../rpc/message.js';
import type { Method } from '../rpc/service.js';
import {
  type Command,
  type Declaration,
  defineCommand,
  type Globals,
  type Invocation,
  type NoFlags,
} from './command.js';
import type { Flags } from './flags.js';
import { fieldLines, jsonLine, type Output, plainMessage } from './print.js';
import { note, writeOut } from './stdio.js';

/** Runs `work` with a client for the endpoints, and closes the client. */
export async function withClient<T>(
  globals: Globals,
  work: (client: ClusterClient) => Promise<T>,
): Promise<T> {
  const client = await createClient(globals);
  try {
    return await work(client);
  } finally {
    client.close();
  }
}

async function createClient(globals: Globals): Promise<ClusterClient> {
  const { endpoints, embeddedDir, tls, auth, dialTimeoutMs, commandTimeoutMs } = globals;
  // An embedded command may also call the client URLs of other members, so check the endpoints.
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
  return new RemoteClient({ endpoints, tls, auth, dialTimeoutMs, commandTimeoutMs });
}

/** Runs `work` with a client that uses only this endpoint. */
export function withEndpoint<T>(
  globals: Globals,
  endpoint: string,
  work: (client: ClusterClient) => Promise<T>,
): Promise<T> {
  return withClient({ ...globals, endpoints: [endpoint] }, work);
}

/**
 * Runs a long-running command. It survives failures of members, but needs a reachable member when
 * it starts.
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

/**
 * Runs `work` with a coordinator, and closes it. This also releases its locks.
 * @throws the reason of `ending` when it is aborted
 */
export async function withCoordinator<T>(
  globals: Globals,
  ending: AbortSignal,
  work: (coordinator: Coordinator, client: ClusterClient) => Promise<T>,
): Promise<T> {
  const coordinate = async (client: ClusterClient): Promise<T> => {
    const { createCoordinator } = await import('../coordination/coordinator.js');
    // The commands report a lost lease themselves.
    const options = { defaultTimeoutMs: globals.commandTimeoutMs, logger: silentLogger };
    const coordinator = createCoordinator({ client, ...options });
    return work(coordinator, client).finally(() => coordinator.close());
  };
  try {
    return await withLongRunningClient(globals, coordinate, ending);
  } catch (thrown) {
    if (thrown instanceof RaftkvError && thrown.code === 'CLIENT_ABORTED' && ending.aborted) {
      throw ending.reason;
    }
    throw thrown;
  }
}

/** A command that sends one request and prints the response. */
interface RequestCommand<
  Request,
  Response extends object,
  Declared extends Flags,
> extends Declaration<Declared> {
  readonly method: Method<Request, Response>;
  /** The fields of the request. Default: none. */
  request?(
    call: Invocation<Declared>,
    client: ClusterClient,
  ): Input<Request> | Promise<Input<Request>>;
  /** The output for -w simple and -w table. A line feed is appended if it is a string. */
  simple(
    response: Answer<Response>,
    call: Invocation<Declared>,
    client: ClusterClient,
  ): string | Output | Promise<Output>;
  /** The output for -w json. By default, the response message is printed. */
  json?(response: Answer<Response>): unknown;
}

export function request<Request, Response extends object, Declared extends Flags = NoFlags>(
  definition: RequestCommand<Request, Response, Declared>,
): Command {
  const { method } = definition;
  return defineCommand<Declared>({
    ...definition,
    run: (call) =>
      withClient(call.globals, async (client) => {
        const fields = await definition.request?.(call, client);
        const response = await client.call(method, fields ?? ({} as Input<Request>));
        const { format } = call.globals;
        if (format === 'json' || format === 'fields') {
          await writeOut(
            printMessage(call.globals, method.response, response, definition.json?.(response)),
          );
        } else {
          const shown = await definition.simple(response, call, client);
          await writeOut(typeof shown === 'string' ? [`${shown}\n`] : shown);
        }
      }),
  });
}

/** Prints `simple` with -w simple, and otherwise the response. Returns like `writeOut`. */
export function writeResponse<Response extends object>(
  globals: Globals,
  { response: type }: Pick<Method<unknown, Response>, 'response'>,
  response: Response,
  simple: Output,
  json?: unknown,
): Promise<boolean> {
  return writeOut(
    globals.format === 'simple' ? simple : printMessage(globals, type, response, json),
  );
}

/** With -w json or -w fields. @param json replaces the message in JSON */
function printMessage(
  globals: Globals,
  type: MessageType<unknown>,
  message: object,
  json?: unknown,
): Output {
  if (globals.format === 'fields') return fieldLines(type, message, globals.hex);
  // As in etcdctl, --hex concerns only the JSON of the member commands.
  const hex = globals.hex && type.name.startsWith('etcdserverpb.Member');
  return jsonLine(json ?? plainMessage(type, message, hex));
}
