import assert from 'node:assert/strict';
import type { Kubernetes } from './kubernetes/cluster.js';
import type { PodWorker } from './kubernetes/kubelet.js';
import { assertMembers, eventually, type MemberStatus } from './support.js';

/** An installation of the chart, in a namespace of its own. The release is called `raftkv`. */
export class Release {
  readonly #kubernetes: Kubernetes;

  /** @param name of the StatefulSet */
  constructor(
    kubernetes: Kubernetes,
    readonly namespace: string,
    readonly name = 'raftkv',
  ) {
    this.#kubernetes = kubernetes;
  }

  /** Runs a command line of `helm` or `kubectl` in the namespace. */
  run(command: string): Promise<string> {
    return this.#kubernetes.run(`${command} --namespace=${this.namespace}`);
  }

  install(flags = ''): Promise<string> {
    return this.run(`helm install raftkv config/helm --create-namespace ${flags}`);
  }

  upgrade(flags: string): Promise<string> {
    return this.run(`helm upgrade raftkv config/helm --reset-then-reuse-values ${flags}`);
  }

  /** Stops all pods. Their volumes remain. */
  async stop(): Promise<void> {
    await this.upgrade('--set replicas=0');
    await this.#awaitPods([]);
  }

  pod(name: string): PodWorker {
    return this.#kubernetes.kubelet.pod(this.namespace, name);
  }

  get updater(): PodWorker {
    return this.pod(`${this.name}-updater`);
  }

  /** Waits until so many pods are up to date and ready, and are the only members. */
  async settled(replicas: number, voters = 3): Promise<readonly MemberStatus[]> {
    const names = Array.from({ length: replicas }, (_, place) => `${this.name}-${place}`);
    await this.run(`kubectl rollout status deployment/${this.name}-updater --timeout=5m`);
    await this.#awaitPods(names);
    const status = () => this.pod(`${this.name}-0`).exec('raftkv', 'status', '-w=json');
    const members = await eventually(async () => assertMembers(await status(), names, voters));
    assert.deepEqual(this.#kubernetes.kubelet.takeFailures(), []);
    return members;
  }

  /** The pods fail at the same moment, and return with empty volumes. */
  async loseVolumes(...pods: string[]): Promise<void> {
    const old = pods.map((pod) => this.pod(pod));
    await Promise.all(old.map((pod) => pod.kill({ restarts: false })));
    const claims = pods.map((pod) => `data-${pod}`);
    await this.run(`kubectl delete persistentvolumeclaim --wait=false ${claims.join(' ')}`);
    await this.run(`kubectl delete pod ${pods.join(' ')}`);
    await eventually(() => assert.ok(pods.every((pod) => !old.includes(this.pod(pod)))));
  }

  #awaitPods(names: readonly string[]): Promise<void> {
    return eventually(async () => {
      const listed = await this.run('kubectl get pods --output=jsonpath={.items[*].metadata.name}');
      const own = listed.match(RegExp(`(?<!\\S)${this.name}-\\d+(?!\\S)`, 'g')) ?? [];
      assert.deepEqual([...own], names);
    });
  }
}
