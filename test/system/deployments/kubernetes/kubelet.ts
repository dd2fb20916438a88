// Stands in for the kubelets of all nodes, for as much of a pod as the shipped files use.
import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { shell } from '../../../support/programs.js';
import { probe } from '../../cluster/harness.js';
import type { Host } from '../../names/sandbox.js';
import { api, folder, sandbox } from './cluster.js';
import { type Container, type Signal, startContainer } from './container.js';
import type { Pod, Probe, Texts } from './objects.js';
import { prepareVolumes } from './pod-setup.js';

/** The zone of each node. Most are in one, so that pods do not spread by chance. */
const ZONES = [...'aaaaaabc'];
/** The range of the time that a new pod takes to start its container. */
const START_MS = [1000, 3000] as const;
const RETRY_MS = 1000;
/** The delay before a failed container restarts. */
const BACK_OFF_MS = 5000;
const ENDED_BY_SIGTERM = 143;

/** By UID, in the order of their creation. */
const workers = new Map<string, PodWorker>();

/** Containers that have ended with an error, or needed SIGKILL, without a test asking for it. */
export const failures: string[] = [];

export async function startNodes(): Promise<void> {
  for (const [index, zone] of ZONES.entries()) {
    const name = `node${index}`;
    const labels = { 'kubernetes.io/hostname': name, 'topology.kubernetes.io/zone': zone };
    const allocatable = { cpu: '1000', memory: '1Ti', pods: '100' };
    await api.send('POST', '/api/v1/nodes', {
      metadata: { name, labels },
      status: { allocatable },
    });
  }
  await api.run('kubectl taint nodes --all node.kubernetes.io/not-ready-');
  await api.watch<Pod>('/api/v1/pods', (pod, isDeleted) => {
    if (!pod.spec.nodeName) return;
    const { uid, deletionTimestamp, deletionGracePeriodSeconds = 0 } = pod.metadata;
    const worker = workers.get(uid) ?? new PodWorker(pod);
    workers.set(uid, worker);
    if (isDeleted || deletionTimestamp) worker.terminate(deletionGracePeriodSeconds);
  });
}

/** The latest pod with this name, or of the Deployment with this name. */
export function findPod(namespace: string, name: string): PodWorker {
  const pattern = RegExp(`^${namespace}/${name}(-\\w+-\\w{5})?$`);
  const found = [...workers.values()].findLast((worker) => pattern.test(worker.name));
  return found ?? assert.fail(`no pod ${name} in ${namespace}`);
}

/** The pods that exist, including those that are terminating. */
export function podsIn(namespace: string): PodWorker[] {
  return [...workers.values()].filter(
    ({ pod, isGone }) => pod.metadata.namespace === namespace && !isGone,
  );
}

/** Runs the container of one pod, and restarts it until the pod is deleted. */
export class PodWorker {
  /** With its namespace. */
  readonly name: string;
  isTerminating = false;
  isGone = false;
  readonly #logFile: string;
  #host?: Host;
  #container: Container | null = null;
  #isKilled = false;
  #nodeRuns = Promise.resolve();

  constructor(readonly pod: Pod) {
    const { namespace, name } = pod.metadata;
    this.name = `${namespace}/${name}`;
    this.#logFile = join(folder, `${namespace}-${name}.log`);
    appendFileSync(this.#logFile, '');
    // A failure of the stand-in is an unhandled rejection, which fails the test.
    void this.#run();
  }

  /** The output of all pods that have had this name. */
  get log(): string {
    return readFileSync(this.#logFile, 'utf8');
  }

  exec(line: string): Promise<string> {
    return this.#container?.exec(line) ?? assert.fail(`${this.name} does not run`);
  }

  signal(name: Signal): void {
    this.#container?.signal(name);
  }

  /** `kill -9`. The pod stays down until it is replaced. */
  kill(): Promise<unknown> {
    assert.ok(this.#container, `${this.name} does not run`);
    this.#isKilled = true;
    this.#container.signal('KILL');
    return this.#container.exited;
  }

  /** Until `meanwhile` has ended, the pod answers no packet, and the kubelet reports nothing. */
  async failNode(meanwhile: () => Promise<void>): Promise<void> {
    const setLink = (state: string) => shell(`ip link set ${this.#host?.link} ${state}`);
    await setLink('nomaster');
    const outage = this.kill()
      .then(meanwhile)
      .finally(() => setLink('master hosts'));
    this.#nodeRuns = Promise.allSettled([outage]).then(() => void (this.#isKilled = false));
    await outage;
  }

  terminate(graceSeconds: number): void {
    if (this.isTerminating) return;
    this.isTerminating = true;
    if (this.#container) this.#stopContainer();
    setTimeout(() => this.signal('KILL'), graceSeconds * 1000);
  }

  /** The hook `preStop` counts toward the grace period. */
  #stopContainer(): void {
    const seconds = this.pod.spec.containers[0].lifecycle?.preStop.sleep.seconds ?? 0;
    setTimeout(() => this.signal('TERM'), seconds * 1000);
  }

  /** Requests a path at a named port. */
  get(port: string, path: string, timeoutSeconds = 30) {
    const { containerPort } = this.pod.spec.containers[0].ports.find(({ name }) => name === port)!;
    const signal = AbortSignal.timeout(timeoutSeconds * 1000);
    return probe(`http://${this.#host?.ipv4}:${containerPort}${path}`, { signal });
  }

  async passes({ httpGet, timeoutSeconds }: Probe): Promise<boolean> {
    return (await this.get(httpGet.port, httpGet.path, timeoutSeconds)).status === 200;
  }

  async #run(): Promise<void> {
    const host = await sandbox.addDualStackHost();
    this.#host = host;
    await sleep(randomInt(...START_MS));
    let volumes: Texts | null = null;
    while (!this.isTerminating) {
      volumes ??= await prepareVolumes(this.pod);
      // This change makes the controller create a claim that is missing.
      if (volumes === null) await this.#report(false, 'Pending');
      else if (!this.#isKilled) await this.#runContainer(host, volumes);
      if (!this.isTerminating) await sleep(RETRY_MS);
    }
    await host.remove();
    await this.#send('DELETE', '?gracePeriodSeconds=0');
    this.isGone = true;
  }

  async #runContainer(host: Host, volumes: Texts): Promise<void> {
    const container = await startContainer(this.pod, host, volumes, this.#logFile);
    this.#container = container;
    if (this.isTerminating) this.#stopContainer();
    const probing = this.#reportReadiness(container);
    const code = await container.exited;
    this.#container = null;
    // A member that has only begun to start does not handle the signal yet.
    const isStoppedEarly = this.isTerminating && code === ENDED_BY_SIGTERM;
    const hasFailed = code !== 0 && !this.#isKilled && !isStoppedEarly;
    if (hasFailed) failures.push(`${this.name} exited with ${code}:\n${this.log.slice(-1000)}`);
    await probing;
    if (hasFailed) await sleep(BACK_OFF_MS);
  }

  /** Runs until the container has ended. */
  async #reportReadiness({ exited }: Container): Promise<void> {
    const [{ readinessProbe }] = this.pod.spec.containers;
    let isReady = false;
    let failed = 0;
    await this.#report(false);
    while (this.#container) {
      const passes = await Promise.race([this.passes(readinessProbe), exited]);
      failed = passes === true ? 0 : failed + 1;
      if (isReady ? failed >= readinessProbe.failureThreshold : failed === 0) {
        isReady = !isReady;
        await this.#report(isReady);
      }
      await Promise.race([sleep(readinessProbe.periodSeconds * 1000), exited]);
    }
    await this.#report(false);
  }

  #report(isReady: boolean, phase = 'Running'): Promise<void> {
    const podIP = this.#host?.ipv4;
    const condition = {
      type: 'Ready',
      status: isReady ? 'True' : 'False',
      lastTransitionTime: new Date(),
    };
    const status = { phase, podIP, podIPs: [{ ip: podIP }], conditions: [condition] };
    return this.#send('PATCH', '/status', { status });
  }

  async #send(method: string, suffix: string, content?: object): Promise<void> {
    const { namespace, name } = this.pod.metadata;
    await this.#nodeRuns;
    await api.send(method, `/api/v1/namespaces/${namespace}/pods/${name}${suffix}`, content);
  }
}
