// The rules of the updater. They have no clock and no network. docs/decisions/0042 gives the
// reasons.

/** A member that a majority needs can take this long to be reported as ready. */
const DOWN_AFTER_MS = 10_000;

/**
 * @typedef {object} Pod
 * @property {string} name
 * @property {boolean} isOutdated it does not have the latest template, and is not being deleted
 * @property {string} problem why it is not ready, for Kubernetes or the updater. Empty: it is ready
 * @property {number} downMs for how long neither of the two has found it ready
 * @property {boolean} hasTemporaryData it has started, and its data end with it
 */

/**
 * What to do next: `remove` pods that are down, `evict` one that runs if the cluster can spare it,
 * or `wait` for a reason. An empty object means that the update is complete.
 *
 * @param {Pod[]} pods by their ordinal
 * @param {boolean} isShrinking further pods still hand their votes over
 * @returns {{ remove?: Pod[], evict?: Pod, wait?: string }}
 */
export function nextStep(pods, isShrinking) {
  const outdated = pods.filter(({ isOutdated }) => isOutdated);
  const unready = pods.filter(({ problem }) => problem !== '');
  const down = outdated.filter(({ downMs }) => downMs >= DOWN_AFTER_MS);
  // A ready pod shows that a majority has the data.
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
