import { unlessAborted } from '../client/errors.js';
import type { MemberPlan, SharedNodeOptions } from './node-options.js';
import { requireSameOptions } from './same-options.js';

interface SharedNode<Node> {
  readonly options: SharedNodeOptions;
  readonly node: Promise<Node>;
}

/**
 * The open nodes by data directory. Global, because development servers evaluate modules again
 * after each edit.
 */
const NODES = Symbol.for('raftkv.nodes');

/**
 * Returns the open node of the data directory, or starts one.
 * @param start the node must abort `stopped` when it fails or begins to close
 * @throws ConfigError if the open node has other options, the error of `start`, or the reason of
 *   `signal`
 */
export async function shareNode<Node>(
  options: MemberPlan['options'],
  signal: AbortSignal | undefined,
  start: (stopped: AbortController) => Promise<Node>,
): Promise<Node> {
  const global = globalThis as { [NODES]?: Map<string, SharedNode<Node>> };
  const nodes = (global[NODES] ??= new Map<string, SharedNode<Node>>());
  const { dataDir } = options;
  for (let shared = nodes.get(dataDir); shared; shared = nodes.get(dataDir)) {
    requireSameOptions(options, shared.options);
    // If the other call's start fails or is canceled, this call starts a node itself.
    const node = await unlessAborted(shared.node, signal).catch(() => null);
    signal?.throwIfAborted();
    if (node !== null && nodes.get(dataDir) === shared) return node;
  }
  const stopped = new AbortController();
  stopped.signal.addEventListener('abort', () => nodes.delete(dataDir));
  const node = start(stopped).catch((thrown: unknown) => {
    stopped.abort();
    throw thrown;
  });
  nodes.set(dataDir, { options, node });
  return node;
}
