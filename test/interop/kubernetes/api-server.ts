import assert from 'node:assert/strict';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { json } from 'node:stream/consumers';
import { eventually, shell } from '../../support/programs.js';
import { freePort } from '../../system/cluster/ports.js';
import { startLogged } from '../../unit/cli/processes.js';

export const API_PORT = await freePort();
const API_URL = `https://127.0.0.1:${API_PORT}`;
export const SERVICE_RANGE = '10.96.0.0/24';
/** The address of the service `kubernetes`. */
export const API_ADDRESS = '10.96.0.1';

/** A `kube-apiserver`, which runs until this process ends. */
export class ApiServer {
  readonly #token = randomUUID();

  /** @param folder for its keys, its log, and the administrator's file `kubeconfig` */
  constructor(private readonly folder: string) {}

  async start(program: string, endpoints: readonly string[], ...flags: string[]): Promise<void> {
    const write = (name: string, content: string | Buffer) =>
      writeFileSync(join(this.folder, name), content, { mode: 0o600 });
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
    write('accounts.key', privateKey.export({ type: 'pkcs8', format: 'pem' }));
    write('tokens.csv', `${this.#token},admin,admin,system:masters\n`);
    const cluster = { server: API_URL, 'insecure-skip-tls-verify': true };
    const config = {
      clusters: [{ name: 'test', cluster }],
      users: [{ name: 'test', user: { token: this.#token } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
      'current-context': 'test',
    };
    write('kubeconfig', JSON.stringify(config));
    const command = [
      program,
      `--etcd-servers=${endpoints.map((endpoint) => `http://${endpoint}`).join()}`,
      '--bind-address=127.0.0.1',
      '--advertise-address=192.0.2.1',
      `--secure-port=${API_PORT}`,
      '--cert-dir=.',
      `--service-cluster-ip-range=${SERVICE_RANGE}`,
      '--service-account-issuer=https://kubernetes.default.svc',
      '--service-account-key-file=accounts.key',
      '--service-account-signing-key-file=accounts.key',
      '--token-auth-file=tokens.csv',
      '--authorization-mode=RBAC',
      ...flags,
    ];
    startLogged(join(this.folder, 'apiserver.log'), command, { cwd: this.folder });
    await eventually(() => this.run('kubectl get --raw=/readyz'));
  }

  /** Runs a command line with `kubectl` or `helm` in the folder of the project. */
  run(line: string): Promise<string> {
    const files = {
      KUBECONFIG: join(this.folder, 'kubeconfig'),
      KUBECACHEDIR: join(this.folder, 'cache'),
    };
    return shell(line, { env: { ...process.env, ...files } });
  }

  /** Resolves to undefined if the object does not exist, and rejects after other errors. */
  async send<T>(method: string, path: string, body?: object): Promise<T | undefined> {
    const response = await this.#open(method, path, body);
    const content = await json(response);
    const { statusCode = 0 } = response;
    if (statusCode === 404) return undefined;
    assert.ok(statusCode < 300, `${method} ${path}: ${JSON.stringify(content)}`);
    return content as T;
  }

  /** Calls `onChange` for each object in the collection at `path`, and for each later change. */
  async watch<T>(path: string, onChange: (object: T, isDeleted: boolean) => void): Promise<void> {
    const input = await this.#open('GET', `${path}?watch=true&timeoutSeconds=86400`);
    assert.equal(input.statusCode, 200);
    createInterface({ input }).on('line', (line) => {
      const { type, object } = JSON.parse(line) as { type: string; object: T };
      assert.notEqual(type, 'ERROR', line);
      onChange(object, type === 'DELETED');
    });
  }

  async #open(method: string, path: string, body?: object): Promise<IncomingMessage> {
    const headers = {
      authorization: `Bearer ${this.#token}`,
      'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
    };
    const options = { method, headers, rejectUnauthorized: false };
    const call = request(API_URL + path, options).end(JSON.stringify(body));
    const [response] = (await once(call, 'response')) as [IncomingMessage];
    return response;
  }
}
