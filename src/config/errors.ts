import { RaftkvError } from '../lib/errors.js';

/** An invalid configuration. The message is one line. */
export class ConfigError extends RaftkvError {
  /** Every ConfigError has this code. */
  readonly code = 'CONFIG_INVALID';
}

/**
 * Calls `make` and returns its result. If `make` throws a ConfigError, returns that error instead.
 * The caller can then throw the error later, and only if the member actually needs the option.
 */
export function valueOrConfigError<T>(make: () => T): T | ConfigError {
  try {
    return make();
  } catch (thrown) {
    if (thrown instanceof ConfigError) return thrown;
    throw thrown;
  }
}
