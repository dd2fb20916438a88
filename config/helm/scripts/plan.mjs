// The updater's decisions, as pure functions without a clock or network access. docs/decisions/0042
// gives the reasons.

/**
 * How long a pod must be unready before it counts as down. A running member that the majority
 * depends on can take this long to be reported as ready, and must not be deleted in the meantime.
 */
const DOWN_AFTER_MS = 10_000;

/**
 * @typedef {object} Pod
 * @property {string} name
 * @property {boolean} isOutdated it does not have the latest template, and is not being deleted
 * @property {string} problem why Kubernetes or the updater finds it unready. Empty if it is ready
 * @property {number} downMs how long both Kubernetes and the updater have found it unready
 * @property {boolean} hasTemporaryData it has started, and deleting it would delete its data
 */

/**
 * What to do next: `remove` pods that are down, `evict` one that runs if the cluster can spare it,
 * or `wait` for a reason. An empty object means that the update is complete.
 *
 * @param {Pod[]} pods sorted by ordinal
 * @param {boolean} isShrinking whether pods beyond `replicas` are still stopping after a scale-down
 * @returns {{ remove?: Pod[], evict?: Pod, wait?: string }}
 */
export function nextStep(pods, isShrinking) {
  const outdated = pods.filter(({ isOutdated }) => isOutdated);
  const unready = pods.filter(({ problem }) => problem !== '');
  const down = outdated.filter(({ downMs }) => downMs >= DOWN_AFTER_MS);
  // Deleting a pod with temporary data is safe only if another pod is ready, which shows that a
  // majority still has the data.
  const remove = down.filter((pod) => !pod.hasTemporaryData || unready.length < pods.length);
  if (remove.length > 0) return { remove };
  if (down.length > 0) {
    const advice = 'run `raftkv repair`, or delete the pods to begin without the data';
    return { wait: `no pod is ready, and their data would end with them; ${advice}` };
  }
  if (unready.length > 0) {
    return { wait: unready.map(({ name, problem }) => `${name} ${problem}`).join('; ') };
  }
  if (isShrinking) return { wait: 'the pods beyond `replicas` have not stopped yet' };
  return outdated.length > 0 ? { evict: outdated.at(-1) } : {};
}
