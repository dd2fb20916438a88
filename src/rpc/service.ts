import type { MessageType } from './message.js';

/** The options of a method in its proto file. proto/options.proto describes them. */
export interface MethodRules {
  readonly access?: 'ROOT' | 'USER' | 'KEYS' | 'ANYBODY';
  readonly audit?: 'ADMIN' | 'WRITE' | 'READ';
  readonly log?: readonly string[];
  readonly http?: readonly string[];
  readonly readOnly?: boolean;
  readonly onLearner?: boolean;
  readonly local?: boolean;
  readonly blocking?: boolean;
}

/** A method of a gRPC service. */
export interface Method<Request = unknown, Response = unknown> extends Required<MethodRules> {
  /** `/etcdserverpb.KV/Put` */
  readonly path: string;
  /** `etcdserverpb.KV` */
  readonly service: string;
  readonly name: string;
  readonly request: MessageType<Request>;
  readonly response: MessageType<Response>;
  readonly clientStreams: boolean;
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
