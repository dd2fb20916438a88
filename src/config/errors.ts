import { RaftkvError } from '../lib/errors.js';

/** An invalid configuration. The message is one line. */
export class ConfigError extends RaftkvError {
  /** The only code of this class. */
  readonly code = 'CONFIG_INVALID';
}

/**
 * Calls `make` and returns its result, or the ConfigError that it throws. This defers the error for
 * an option that the member may turn out not to need.
 */
export function valueOrConfigError<T>(make: () => T): T | ConfigError {
  try {
    return make();
  } catch (thrown) {
    if (thrown instanceof ConfigError) return thrown;
    throw thrown;
  }
}
