import type { MessageType } from './message.js';

/** The options that a proto file sets on a method. They are described in proto/options.proto. */
export interface MethodRules {
  /** @internal */
  readonly access?: 'ROOT' | 'USER' | 'KEYS' | 'ANYBODY';
  /** @internal */
  readonly audit?: 'ADMIN' | 'WRITE' | 'READ';
  /** @internal */
  readonly log?: readonly string[];
  /** @internal */
  readonly http?: readonly string[];
  /** The method changes nothing, so a client can repeat it. */
  readonly readOnly?: boolean;
  /** @internal */
  readonly onLearner?: boolean;
  /** @internal */
  readonly local?: boolean;
  /** @internal */
  readonly blocking?: boolean;
  /** @internal */
  readonly batched?: boolean;
}

/** A method of a gRPC service. */
export interface Method<Request = unknown, Response = unknown> extends Required<MethodRules> {
  /** The full path of the method, such as `/etcdserverpb.KV/Put`. */
  readonly path: string;
  /** The full name of the service, such as `etcdserverpb.KV`. */
  readonly service: string;
  /** The name of the method, such as `Put`. */
  readonly name: string;
  /** @internal */
  readonly request: MessageType<Request>;
  /** @internal */
  readonly response: MessageType<Response>;
  /** The client can send several requests in one call. */
  readonly clientStreams: boolean;
  /**
   * The server can send several responses. To call such a method, use the client's `receive`
   * function.
   */
  readonly serverStreams: boolean;
}

const DEFAULTS: Required<MethodRules> = {
  access: 'ROOT',
  audit: 'ADMIN',
  log: [],
  http: [],
  readOnly: false,
  onLearner: false,
  local: false,
  blocking: false,
  batched: false,
};

export function defineMethod<Request, Response>(
  path: string,
  request: MessageType<Request>,
  response: MessageType<Response>,
  {
    clientStreams = false,
    serverStreams = false,
    ...rules
  }: MethodRules & Partial<Pick<Method, 'clientStreams' | 'serverStreams'>>,
): Method<Request, Response> {
  const [, service = '', name = ''] = path.split('/');
  return {
    ...DEFAULTS,
    ...rules,
    path,
    service,
    name,
    request,
    response,
    clientStreams,
    serverStreams,
  };
}
