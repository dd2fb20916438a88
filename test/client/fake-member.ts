import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import * as grpc from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';

type FakeHandler = (request: Record<string, unknown>, callback: grpc.sendUnaryData<object>) => void;

/** A gRPC server on a free port that returns the responses of the test. */
export class FakeMember {
  private constructor(readonly endpoint: string) {}

  /** @param answers by service and method: `{ 'KV/Put': ... }` */
  static async start(
    context: TestContext,
    answers: Record<string, FakeHandler>,
  ): Promise<FakeMember> {
    const definitions = loadSync('rpc.proto', {
      includeDirs: [fileURLToPath(new URL('../../proto', import.meta.url))],
      keepCase: true,
      longs: String,
      enums: String,
    });
    const server = new grpc.Server();
    context.after(() => server.forceShutdown());
    for (const service of ['KV', 'Maintenance']) {
      const definition = definitions[`etcdserverpb.${service}`] as grpc.ServiceDefinition;
      const handlers: grpc.UntypedServiceImplementation = {};
      for (const name of Object.keys(definition)) {
        const answer =
          answers[`${service}/${name}`] ?? fail(grpc.status.UNIMPLEMENTED, 'not in this test');
        const handle: grpc.handleUnaryCall<Record<string, unknown>, object> = (call, callback) =>
          answer(call.request, callback);
        handlers[name] = handle;
      }
      server.addService(definition, handlers);
    }
    const port = await new Promise<number>((resolve, reject) =>
      server.bindAsync('127.0.0.1:0', grpc.ServerCredentials.createInsecure(), (error, bound) =>
        error === null ? resolve(bound) : reject(error),
      ),
    );
    return new FakeMember(`127.0.0.1:${port}`);
  }
}

export const fail =
  (code: grpc.status, details: string): FakeHandler =>
  (_request, callback) =>
    callback({ code, details });

/** Never answers. */
export const silence: FakeHandler = () => undefined;

export const ok =
  (response: object) => (_request: unknown, callback: (error: null, response: object) => void) =>
    callback(null, { header: { revision: '7' }, ...response });
