// Stands in for the kubelets of all nodes, for as much of a pod as the chart uses.
import assert from 'node:assert/strict';
import { appendFileSync, readFileSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ApiServer } from '../../kubernetes/api-server.js';
import { type RunningContainer, startContainer } from './container.js';
import type { Network, PodNetwork } from './network.js';
import { type Pod, type Probe, watchObjects } from './objects.js';
import { environmentOf, prepareVolume } from './pod-setup.js';

/** The zone of each node. Most are in one, so that pods do not spread by chance. */
const ZONES = [...'aaaaaabc'];
const RETRY_MS = 1000;
/** Before the restart of a container that has failed. */
const BACK_OFF_MS = 5000;

interface Machine {
  readonly api: ApiServer;
  readonly network: Network;
  /** For volumes and logs. */
  readonly folder: string;
  /** Containers that have ended with an error, or needed SIGKILL, without a test asking for it. */
  readonly failures: string[];
}

export class Kubelet {
  readonly #machine: Machine;
  /** By UID, in the order of their creation. */
  readonly #pods = new Map<string, PodWorker>();

  constructor(api: ApiServer, network: Network, folder: string) {
    this.#machine = { api, network, folder, failures: [] };
  }

  async start(): Promise<void> {
    const { api } = this.#machine;
    for (const [place, zone] of ZONES.entries()) await addNode(api, `node${place}`, zone);
    await watchObjects<Pod>(api, '/api/v1/pods', (pod, isDeleted) => {
      if (pod.spec.nodeName === undefined) return;
      const { uid, deletionTimestamp, deletionGracePeriodSeconds = 0 } = pod.metadata;
      const worker = this.#pods.get(uid) ?? new PodWorker(pod, this.#machine);
      this.#pods.set(uid, worker);
      if (isDeleted || deletionTimestamp) worker.terminate(deletionGracePeriodSeconds);
    });
  }

  /** The latest pod with this name, or of the Deployment with this name. */
  pod(namespace: string, name: string): PodWorker {
    const pattern = RegExp(`^${name}(-\\w+-\\w{5})?$`);
    const found = [...this.#pods.values()].findLast(
      ({ pod: { metadata } }) => metadata.namespace === namespace && pattern.test(metadata.name),
    );
    assert.ok(found, `no pod ${name} in ${namespace}`);
    return found;
  }

  /** Returns the failures of containers since the last call. */
  takeFailures(): string[] {
    return this.#machine.failures.splice(0);
  }
}

async function addNode(api: ApiServer, name: string, zone: string): Promise<void> {
  const labels = { 'kubernetes.io/hostname': name, 'topology.kubernetes.io/zone': zone };
  const allocatable = { cpu: '1000', memory: '1Ti', pods: '100' };
  const node = { metadata: { name, labels }, status: { allocatable } };
  const added = await api.send('POST', '/api/v1/nodes', node);
  assert.equal(added.status, 201, added.body);
  // A new node has the taint not-ready.
  const ready = await api.send('PATCH', `/api/v1/nodes/${name}`, { spec: { taints: null } });
  assert.equal(ready.status, 200, ready.body);
}

/** Runs the container of one pod, and restarts it until the pod is deleted. */
export class PodWorker {
  readonly #machine: Machine;
  readonly #logFile: string;
  #network: PodNetwork | null = null;
  #container: RunningContainer | null = null;
  #isTerminating = false;
  #isKilled = false;
  #restarts = true;
  #nodeRuns = Promise.resolve();

  constructor(
    readonly pod: Pod,
    machine: Machine,
  ) {
    const { namespace, name } = pod.metadata;
    this.#machine = machine;
    this.#logFile = join(machine.folder, `${namespace}-${name}.log`);
    appendFileSync(this.#logFile, '');
    // A failure of the stand-in is an unhandled rejection, which fails the test.
    void this.#run();
  }

  /** The output of all pods that have had this name. */
  get log(): string {
    return readFileSync(this.#logFile, 'utf8');
  }

  get isTerminating(): boolean {
    return this.#isTerminating;
  }

  exec(...command: string[]): Promise<string> {
    assert.ok(this.#container, `${this.pod.metadata.name} does not run`);
    return this.#container.exec(command);
  }

  /** `kill -9`. Without `restarts`, the pod stays down until it is replaced. */
  kill({ restarts }: { restarts: boolean }): Promise<unknown> {
    assert.ok(this.#container, `${this.pod.metadata.name} does not run`);
    this.#isKilled = true;
    this.#restarts = restarts;
    this.#container.signal('SIGKILL');
    return this.#container.exited;
  }

  /**
   * The container ends, and nobody reports it, as when its node fails. Resolves to a function that
   * brings the node back.
   */
  async failNode(): Promise<() => void> {
    let bringBack!: () => void;
    this.#nodeRuns = new Promise((resolve) => (bringBack = resolve));
    await this.kill({ restarts: true });
    return bringBack;
  }

  terminate(graceSeconds: number): void {
    if (this.#isTerminating) return;
    this.#isTerminating = true;
    this.#container?.signal('SIGTERM');
    setTimeout(() => this.#container?.signal('SIGKILL'), graceSeconds * 1000);
  }

  /** Requests a path at a named port. Resolves to null if there is no response. */
  async get(port: string, path: string, timeoutSeconds = 30) {
    const { containerPort } = this.pod.spec.containers[0].ports.find(({ name }) => name === port)!;
    try {
      const response = await fetch(`http://${this.#network?.address}:${containerPort}${path}`, {
        signal: AbortSignal.timeout(timeoutSeconds * 1000),
      });
      return { ok: response.ok, text: await response.text() };
    } catch {
      return null;
    }
  }

  async passes({ httpGet, timeoutSeconds }: Probe): Promise<boolean> {
    return (await this.get(httpGet.port, httpGet.path, timeoutSeconds))?.ok === true;
  }

  async #run(): Promise<void> {
    const volumes = await this.#awaitVolumes();
    if (volumes !== null) {
      const network = await this.#machine.network.addPod();
      this.#network = network;
      while (!this.#isTerminating) {
        if (this.#restarts) await this.#runContainer(network, volumes);
        if (!this.#isTerminating) await sleep(RETRY_MS);
      }
      await network.remove();
    }
    await this.#send('DELETE', '?gracePeriodSeconds=0');
  }

  /** Resolves to the folder of each volume, or to null if the pod is deleted first. */
  async #awaitVolumes(): Promise<Map<string, string> | null> {
    const { api, folder: parent } = this.#machine;
    while (!this.#isTerminating) {
      const folders = new Map<string, string>();
      for (const volume of this.pod.spec.volumes) {
        const folder = await prepareVolume(api, this.pod, volume, join(parent, 'volumes'));
        if (folder !== null) folders.set(volume.name, folder);
      }
      if (folders.size === this.pod.spec.volumes.length) return folders;
      // This change makes the controller create a claim that is missing.
      const lastProbeTime = new Date().toISOString();
      const conditions = [{ type: 'Ready', status: 'False', lastProbeTime }];
      await this.#send('PATCH', '/status', { status: { conditions } });
      await sleep(RETRY_MS);
    }
    return null;
  }

  async #runContainer(network: PodNetwork, volumes: ReadonlyMap<string, string>): Promise<void> {
    const { metadata, spec } = this.pod;
    const [{ command, volumeMounts }] = spec.containers;
    const { runAsUser, runAsGroup, fsGroup } = spec.securityContext;
    const environment = await environmentOf(this.#machine.api, this.pod);
    const container = await startContainer({
      hostname: metadata.name,
      networkNamespace: network.namespace,
      user: runAsUser,
      groups: [runAsGroup, fsGroup],
      mounts: volumeMounts.map(({ name, mountPath, readOnly = false }) => ({
        from: volumes.get(name)!,
        to: mountPath,
        isReadOnly: readOnly,
      })),
      environment,
      command,
      logFile: this.#logFile,
    });
    this.#container = container;
    this.#isKilled = false;
    if (this.#isTerminating) container.signal('SIGTERM');
    const probing = this.#reportReadiness(container);
    const code = await container.exited;
    this.#container = null;
    // A member that has only begun to start does not handle the signal yet.
    const isStoppedEarly = this.#isTerminating && code === 128 + constants.signals.SIGTERM;
    const hasFailed = code !== 0 && !this.#isKilled && !isStoppedEarly;
    if (hasFailed) {
      this.#machine.failures.push(
        `${metadata.name} exited with ${code}:\n${this.log.slice(-1000)}`,
      );
    }
    await probing;
    if (hasFailed) await sleep(BACK_OFF_MS);
  }

  /** Runs until the container has ended. */
  async #reportReadiness(container: RunningContainer): Promise<void> {
    const probe = this.pod.spec.containers[0].readinessProbe;
    let isReady = false;
    let failures = 0;
    await this.#setReady(false);
    while (this.#container === container) {
      failures = (await Promise.race([this.passes(probe), container.exited.then(() => false)]))
        ? 0
        : failures + 1;
      if (isReady ? failures >= probe.failureThreshold : failures === 0) {
        isReady = !isReady;
        await this.#setReady(isReady);
      }
      await Promise.race([sleep(probe.periodSeconds * 1000), container.exited]);
    }
    await this.#setReady(false);
  }

  #setReady(isReady: boolean): Promise<void> {
    const podIP = this.#network?.address;
    const lastTransitionTime = new Date().toISOString();
    const conditions = [{ type: 'Ready', status: isReady ? 'True' : 'False', lastTransitionTime }];
    const status = { phase: 'Running', podIP, podIPs: [{ ip: podIP }], conditions };
    return this.#send('PATCH', '/status', { status });
  }

  async #send(method: string, suffix: string, content?: object): Promise<void> {
    const { namespace, name } = this.pod.metadata;
    const path = `/api/v1/namespaces/${namespace}/pods/${name}${suffix}`;
    await this.#nodeRuns;
    const { status, body } = await this.#machine.api.send(method, path, content);
    assert.ok(status >= 200 && status < 300, `${method} ${path}: ${body}`);
  }
}
