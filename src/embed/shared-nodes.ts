import { unlessAborted } from '../client/errors.js';
import { ConfigError } from '../config/errors.js';
import { isObject } from '../lib/options.js';
import { type MemberPlan, optionName, type SharedNodeOptions } from './node-options.js';
import { PROTOCOL_VERSION } from './protocol.js';

interface SharedNode<Node> {
  readonly options: SharedNodeOptions;
  readonly node: Promise<Node>;
}

/**
 * The property of `globalThis` that holds a map from data directories to open nodes. The map is
 * global so that it survives when a development server reloads this module after an edit.
 */
const NODES = Symbol.for('raftkv.nodes');

/**
 * Returns the open node of the data directory, or starts one.
 * @param start a function that starts a node. It receives the controller `stopped`, which the node
 *   must abort when the node fails or begins to close
 * @throws ConfigError if the open node has different options
 * @throws the error that `start` throws, or the reason of `signal`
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
    requireSameMember(options, shared.options);
    // Wait for the node that an earlier call is starting. If that start fails or is canceled, this
    // call starts a node itself.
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

/** Matches the options whose values must not appear in errors. */
const SECRET = /secret/i;

/**
 * Checks that a node's options match those of the member that already runs in its data directory.
 * @param version the protocol version of that member
 * @throws ConfigError if the protocol versions or the options differ. The error names each option
 *   that differs
 */
export function requireSameMember(
  own: SharedNodeOptions,
  running: SharedNodeOptions,
  version = PROTOCOL_VERSION,
): void {
  if (version !== PROTOCOL_VERSION) {
    throw new ConfigError(
      `the member in ${own.dataDir} belongs to an incompatible release of raftkv; stop all ` +
        'processes that use the directory, and make sure that they all use the same release, ' +
        'including any bundled copies of raftkv',
    );
  }
  const here = new Map(flatten(own));
  const there = new Map(flatten(running));
  const differences: string[] = [];
  for (const key of new Set([...here.keys(), ...there.keys()])) {
    const [ours, theirs] = [here, there].map((values) => values.get(key) ?? 'not set');
    // Do not compare `dataDir`, because two different paths can name the same directory.
    if (ours === theirs || key === 'dataDir') continue;
    const name = optionName(key);
    differences.push(SECRET.test(key) ? name : `${name} (${ours} here, ${theirs} there)`);
  }
  if (differences.length === 0) return;
  throw new ConfigError(
    `the member in ${own.dataDir} already runs with other options: ${differences.join(', ')}; ` +
      'either use the same options, or first close all nodes that use this directory, ' +
      'or use another dataDir',
  );
}

/**
 * Yields the path of each option, such as `initialCluster.n1`, together with its value as JSON.
 * `JSON.stringify` returns undefined for a function, so functions are treated as not set.
 */
function* flatten(options: object, prefix = ''): Iterable<[string, string | undefined]> {
  for (const [key, value] of Object.entries(options)) {
    const path = prefix + key;
    if (isObject(value)) yield* flatten(value, `${path}.`);
    else yield [path, JSON.stringify(value)];
  }
}
