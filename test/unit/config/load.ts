import { parseServerFlags } from '../../../src/cli/server.js';
import { gatherOptions, resolveOptions } from '../../../src/config/config.js';
import type { LoadedConfig } from '../../../src/config/server-config.js';

/** Reads a configuration as `raftkv server` does, without DNS. */
export async function loadConfig(sources: {
  readonly args: readonly string[];
  readonly environment: NodeJS.ProcessEnv;
  readonly stderrIsTerminal: boolean;
}): Promise<LoadedConfig> {
  const gathered = await gatherOptions(parseServerFlags(sources.args), sources.environment);
  return resolveOptions(gathered, sources.stderrIsTerminal);
}
