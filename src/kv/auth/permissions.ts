import type { Credentials } from '../../rpc/handlers.js';

export type { Credentials };

/** The member itself, and the application that embeds it. May do everything. */
export const TRUSTED: Credentials = Object.freeze({ user: '', revision: 0 });

/**
 * Removes the revision, for long-running calls: they check the current permissions of the user each
 * time.
 */
export function asOfNow(caller: Credentials): Credentials {
  return caller === TRUSTED ? caller : { user: caller.user, revision: null };
}
