import { ConfigError } from '../config/errors.js';
import type { SharedNodeOptions } from './node-options.js';

/** Matches the options whose values must not appear in errors. */
const SECRET = /secret/i;

/**
 * Checks that a node asks for the member that already runs in its data directory.
 * @throws ConfigError that names each option that differs
 */
export function requireSameOptions(own: SharedNodeOptions, running: SharedNodeOptions): void {
  const [here, there] = [flatten(own), flatten(running)];
  // Do not compare `dataDir`, because two different paths can name the same directory.
  const keys = new Set([...here.keys(), ...there.keys()].filter((key) => key !== 'dataDir'));
  const differences = [...keys]
    .filter((key) => show(here.get(key)) !== show(there.get(key)))
    .map((key) =>
      SECRET.test(key)
        ? key
        : `${key} (${show(here.get(key))} here, ${show(there.get(key))} there)`,
    );
  if (differences.length === 0) return;
  throw new ConfigError(
    `the member in ${own.dataDir} already runs with other options: ${differences.join(', ')}; ` +
      'use the same options, close all nodes of this directory first, or use another dataDir',
  );
}

/**
 * Returns the values by path, such as `initialCluster.n1`. It skips functions, because they cannot
 * be compared.
 */
function flatten(options: object, prefix = ''): Map<string, unknown> {
  const values = new Map<string, unknown>();
  for (const [key, value] of Object.entries(options) as [string, unknown][]) {
    if (typeof value === 'object' && value !== null && !Array.isArray(value)) {
      for (const [path, inner] of flatten(value, `${prefix}${key}.`)) values.set(path, inner);
    } else if (typeof value !== 'function') {
      // Members of 0.3.0 send this option under its former name.
      values.set(prefix + (key === 'allowFounding' ? 'allowBootstrap' : key), value);
    }
  }
  return values;
}

function show(value: unknown): string {
  return value === undefined ? 'not set' : JSON.stringify(value);
}
