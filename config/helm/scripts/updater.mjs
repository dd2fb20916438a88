// Replaces the pods of the StatefulSet after its template has changed. This process has the image
// and the options of the new template, and first checks them. If they are wrong, it exits, and no
// member stops. Its pod is ready when all members are up to date.
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { isIPv6 } from 'node:net';
import process from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import { callApi } from './api.mjs';
import { nextStep } from './plan.mjs';

const PROGRESS_PORT = 2382;
const METRICS_PORT = 2381;
const PEER_SECRET_FILE = '/run/raftkv/peer/secret';
const POLL_MS = 2000;
const PROBE_TIMEOUT_MS = 5000;
const CHECK_TIMEOUT_MS = 120_000;

const { UPDATER_NAMESPACE, UPDATER_STATEFULSET, UPDATER_CHECKSUM, UPDATER_PEER_SECRET } =
  process.env;
const OBJECTS = `/api/v1/namespaces/${UPDATER_NAMESPACE}`;
const SET = `/apis/apps/v1/namespaces/${UPDATER_NAMESPACE}/statefulsets/${UPDATER_STATEFULSET}`;

/**
 * `checked` is the latest generation of the StatefulSet that has passed the configuration check.
 * `evicted` is the latest generation for which a pod was evicted. `completed` is the latest
 * generation that all pods run.
 */
let checked = 0;
let evicted = 0;
let completed = 0;
let isComplete = false;
/** Maps the UID of each pod that is down to the time when it was first seen down. */
let downSince = new Map();
let lastMessage = '';

function log(message) {
  if (message !== lastMessage) process.stdout.write(`${new Date().toISOString()} ${message}\n`);
  lastMessage = message;
}

function fail(message) {
  log(`stopping no pod: ${message}`);
  process.exit(1);
}

/** Creates the peer secret of a new cluster, and copies it to where the check expects it. */
async function providePeerSecret(set) {
  const path = `${OBJECTS}/secrets/${UPDATER_PEER_SECRET}`;
  let secret = await callApi('GET', path);
  if (!secret.data?.secret) {
    if (set.status.readyReplicas > 0) {
      fail(
        `${UPDATER_PEER_SECRET} has lost the key "secret", which the running members need; ` +
          'put it back',
      );
    }
    // The PUT fails if the secret has changed since the GET, so it never overwrites a key.
    const stringData = { secret: randomBytes(32).toString('hex') };
    secret = await callApi('PUT', path, { ...secret, stringData });
    log(`created the peer secret in ${UPDATER_PEER_SECRET}`);
  }
  writeFileSync(PEER_SECRET_FILE, secret.data.secret, { encoding: 'base64', mode: 0o600 });
}

function checkConfiguration() {
  const options = { stdio: 'inherit', timeout: CHECK_TIMEOUT_MS };
  // This pod has neither the volume for backups nor the role for the bucket.
  const { status, error } = spawnSync('raftkv', ['config', 'check', '--skip-backups'], options);
  if (status !== 0) fail(error?.message ?? 'raftkv rejects the configuration');
}

/** Resolves to the status and the text of a probe. The status is 0 if there is no answer. */
async function probe(address, path) {
  const url = `http://${isIPv6(address) ? `[${address}]` : address}:${METRICS_PORT}${path}`;
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) });
    return { status: response.status, text: (await response.text()).trim().replaceAll('\n', ', ') };
  } catch {
    return { status: 0, text: `does not answer at ${url}` };
  }
}

/**
 * Resolves to the reason why a member is not ready, or to '' if it is ready. The updater asks the
 * member directly, because Kubernetes takes much longer to notice a failed node.
 */
async function askReadiness(address) {
  if (!address) return 'has not started';
  const { status, text } = await probe(address, '/readyz');
  if (status === 0) return text;
  return status === 200 ? '' : `is not ready: ${text}`;
}

/**
 * Asks a member whether the cluster keeps its majority without it. Even if all pods are ready, that
 * is not certain, because the cluster can have voters that no longer have a pod.
 */
async function canBeSpared({ name, podIP }) {
  const { status, text } = await probe(podIP, '/can-stop');
  if (status === 200) return true;
  log(`waiting: ${name} cannot be spared: ${text}`);
  return false;
}

async function canEachBeSpared(pods) {
  for (const pod of pods) if (!(await canBeSpared(pod))) return false;
  return true;
}

/** Returns a `Pod` of plan.mjs, with its `uid`, `podIP` and `downSince`. */
async function observe(name, set) {
  const pod = await callApi('GET', `${OBJECTS}/pods/${name}`).catch((error) => {
    if (error.status !== 404) throw error;
  });
  if (pod === undefined || pod.metadata.deletionTimestamp) {
    const problem = pod ? 'is stopping' : 'does not exist';
    return { name, isOutdated: false, problem, downMs: 0, hasTemporaryData: false };
  }
  const { uid, labels } = pod.metadata;
  const { conditions = [], podIP, phase } = pod.status;
  const isReady = conditions.some(({ type, status }) => type === 'Ready' && status === 'True');
  const failure = await askReadiness(podIP);
  const now = performance.now();
  const since = !isReady && failure !== '' ? (downSince.get(uid) ?? now) : undefined;
  const isTemporary = pod.spec.volumes.some(({ name, emptyDir }) => name === 'data' && emptyDir);
  return {
    name,
    uid,
    podIP,
    isOutdated: labels['controller-revision-hash'] !== set.status.updateRevision,
    problem: failure || (isReady ? '' : 'is not ready for Kubernetes'),
    downSince: since,
    downMs: now - (since ?? now),
    hasTemporaryData: isTemporary && phase !== 'Pending',
  };
}

/** Takes the next step of the update. Resolves to whether it is complete. */
async function update(set) {
  const names = Array.from({ length: set.spec.replicas }, (_, n) => `${set.metadata.name}-${n}`);
  const pods = await Promise.all(names.map((name) => observe(name, set)));
  downSince = new Map(pods.map((pod) => [pod.uid, pod.downSince]));
  const { remove, evict, wait } = nextStep(pods, set.status.replicas > set.spec.replicas);
  if (wait) log(`waiting: ${wait}`);
  if (!remove && !evict) {
    if (wait) return false;
    // DNS can hide new pods from each other for a while, and the cluster tolerates no failure then.
    return evicted !== set.metadata.generation || canEachBeSpared(pods);
  }
  if (evict && !(await canBeSpared(evict))) return false;
  // Another upgrade may have begun while the probes were running, so read the StatefulSet again.
  const { metadata, spec } = await callApi('GET', SET);
  if (metadata.generation !== set.metadata.generation) return false;
  if (spec.updateStrategy.type !== 'OnDelete') return false;
  for (const { name, uid, problem } of remove ?? []) {
    log(`replacing ${name}, which ${problem}`);
    await callApi('DELETE', `${OBJECTS}/pods/${name}`, { preconditions: { uid } });
  }
  if (evict) {
    // An eviction obeys the disruption budget, so a drain cannot stop a second pod meanwhile.
    const { name, uid } = evict;
    await callApi('POST', `${OBJECTS}/pods/${name}/eviction`, {
      apiVersion: 'policy/v1',
      kind: 'Eviction',
      metadata: { name },
      deleteOptions: { preconditions: { uid } },
    });
    evicted = metadata.generation;
    log(`replacing ${name}`);
  }
  return false;
}

async function poll() {
  const set = await callApi('GET', SET);
  const { annotations, generation } = set.metadata;
  isComplete = generation === completed;
  if (isComplete || set.status.observedGeneration !== generation) return;
  if (annotations?.['raftkv/checksum'] !== UPDATER_CHECKSUM) {
    log('waiting: the StatefulSet has another configuration than this pod');
    return;
  }
  if (checked !== generation) {
    if (UPDATER_PEER_SECRET) await providePeerSecret(set);
    checkConfiguration();
    checked = generation;
  }
  isComplete = await update(set);
  if (isComplete) {
    completed = generation;
    log('all pods are up to date and ready');
  }
}

// The first process of a container ignores signals for which it has no handler.
process.on('SIGTERM', () => process.exit(0));
createServer((_request, response) => {
  response.writeHead(isComplete ? 200 : 503).end(`${lastMessage}\n`);
}).listen(PROGRESS_PORT);
for (;;) {
  await poll().catch((error) => log(`waiting: ${error.message}`));
  await sleep(POLL_MS);
}
