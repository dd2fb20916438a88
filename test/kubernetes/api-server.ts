import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { openSync, readFileSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { freePort } from '../cluster/ports.js';

const READY_TIMEOUT_MS = 300_000;
const REQUEST_TIMEOUT_MS = 70_000;

export interface Reply {
  readonly status: number;
  readonly body: string;
}

/** A running `kube-apiserver`. */
export class ApiServer {
  readonly #token = randomUUID();
  readonly #agent = new Agent({ keepAlive: true, rejectUnauthorized: false });
  readonly #process: ChildProcess;
  readonly #log: string;

  private constructor(
    program: string,
    readonly port: number,
    directory: string,
    endpoints: readonly string[],
    moreFlags: readonly string[],
  ) {
    const file = (name: string) => join(directory, name);
    this.#log = file('apiserver.log');
    writeFileSync(file('tokens.csv'), `${this.#token},admin,admin,system:masters\n`);
    const key = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey;
    writeFileSync(file('service-account.key'), key.export({ type: 'pkcs8', format: 'pem' }));
    const log = openSync(this.#log, 'w');
    const flags = [
      `--etcd-servers=${endpoints.map((endpoint) => `http://${endpoint}`).join(',')}`,
      '--bind-address=127.0.0.1',
      '--advertise-address=192.0.2.1',
      `--secure-port=${port}`,
      `--cert-dir=${directory}`,
      '--service-cluster-ip-range=10.0.0.0/24',
      '--service-account-issuer=https://kubernetes.default.svc',
      `--service-account-key-file=${file('service-account.key')}`,
      `--service-account-signing-key-file=${file('service-account.key')}`,
      `--token-auth-file=${file('tokens.csv')}`,
      '--authorization-mode=RBAC',
      ...moreFlags,
    ];
    this.#process = spawn(program, flags, { stdio: ['ignore', log, log] });
    process.once('exit', () => this.#process.kill('SIGKILL'));
  }

  /** @param directory for its keys and its log */
  static async start(
    program: string,
    directory: string,
    endpoints: readonly string[],
    moreFlags: readonly string[] = [],
  ): Promise<ApiServer> {
    const server = new ApiServer(program, await freePort(), directory, endpoints, moreFlags);
    const deadline = performance.now() + READY_TIMEOUT_MS;
    for (;;) {
      const reply = await server.send('GET', '/readyz');
      if (reply.status === 200) return server;
      if (server.#process.exitCode !== null || performance.now() > deadline) {
        throw new Error(`kube-apiserver is not ready: ${reply.body}\n${server.log}`);
      }
      await sleep(200);
    }
  }

  get log(): string {
    return readFileSync(this.#log, 'utf8').slice(-20_000);
  }

  /** Never rejects. Status 0 means that there was no response. */
  async send(method: string, path: string, body?: object): Promise<Reply> {
    try {
      const response = await this.open(method, path, body);
      let text = '';
      for await (const chunk of response.setEncoding('utf8')) text += chunk as string;
      return { status: response.statusCode ?? 0, body: text };
    } catch (error) {
      return { status: 0, body: String(error) };
    }
  }

  /** Resolves when the response begins. */
  open(method: string, path: string, body?: object): Promise<IncomingMessage> {
    const headers = {
      authorization: `Bearer ${this.#token}`,
      ...(body && {
        'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
      }),
    };
    return new Promise((resolve, reject) => {
      const { port } = this;
      const call = request(
        { host: '127.0.0.1', port, method, path, headers, agent: this.#agent },
        resolve,
      );
      call.setTimeout(REQUEST_TIMEOUT_MS, () => call.destroy(new Error('no response')));
      call.once('error', reject).end(body && JSON.stringify(body));
    });
  }

  /** The contents of a file with which other programs connect as the administrator. */
  get kubeconfig(): string {
    const cluster = { server: `https://127.0.0.1:${this.port}`, 'insecure-skip-tls-verify': true };
    return JSON.stringify({
      clusters: [{ name: 'test', cluster }],
      users: [{ name: 'test', user: { token: this.#token } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
      'current-context': 'test',
    });
  }

  /** Runs kubectl with the words of `command`, and returns its output. @throws Error if it fails */
  kubectl(command: string, input = ''): string {
    const access = [
      `--server=https://127.0.0.1:${this.port}`,
      '--insecure-skip-tls-verify',
      `--token=${this.#token}`,
    ];
    const { status, stdout, stderr, error } = spawnSync(
      'kubectl',
      [...access, ...command.split(' ')],
      {
        input,
        encoding: 'utf8',
      },
    );
    if (status !== 0) throw error ?? new Error(`kubectl ${command} failed: ${stderr}`);
    return stdout;
  }

  async stop(): Promise<void> {
    const ended = new Promise((resolve) => this.#process.once('close', resolve));
    if (this.#process.exitCode === null && this.#process.kill('SIGTERM')) await ended;
    this.#agent.destroy();
  }
}
