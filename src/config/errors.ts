import { RaftkvError } from '../lib/errors.js';

/** An invalid configuration. The message is one line. */
export class ConfigError extends RaftkvError {
  /** The only code of this class. */
  readonly code = 'CONFIG_INVALID';
}

/** Returns a ConfigError instead of throwing it, for options that the member may not need. */
export function valueOrConfigError<T>(make: () => T): T | ConfigError {
  try {
    return make();
  } catch (thrown) {
    if (thrown instanceof ConfigError) return thrown;
    throw thrown;
  }
}
