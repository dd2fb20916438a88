import { isAbsolute, resolve, sep } from 'node:path';
import { ConfigError } from '../config/errors.js';
import type { Logger } from '../lib/logger.js';

/**
 * Looks for defaults of Next.js and PM2 that do harm at the next deploy.
 * @throws ConfigError if that deploy would delete the data
 */
export function checkFrameworks(dataDir: string | undefined, logger: Logger): void {
  const { env } = process;
  if ('pm_id' in env && !('kill_timeout' in env || 'PM2_KILL_TIMEOUT' in env)) {
    logger.warn({}, 'set kill_timeout in PM2, or it kills this process before close() has ended');
  }
  if (dataDir === undefined) return;
  const path = resolve(dataDir);
  // The standalone server makes its own folder the working directory.
  const isStandalone = '__NEXT_PRIVATE_STANDALONE_CONFIG' in env;
  if (path.split(sep).includes('.next') || (isStandalone && !isAbsolute(dataDir))) {
    throw new ConfigError(
      `dataDir ${path} is in the output of Next.js, which each deploy replaces; ` +
        'use the absolute path of a persistent directory, and move any data there',
    );
  }
}
