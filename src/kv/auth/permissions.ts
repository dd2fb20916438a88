import type { Credentials } from '../../rpc/handlers.js';

export type { Credentials };

/**
 * The credentials that the member itself and the embedding application use. A caller with these
 * credentials is allowed to do everything.
 */
export const TRUSTED: Credentials = Object.freeze({ user: '', revision: 0 });

/**
 * Returns the credentials without their auth revision. Long-running calls use this so that each
 * check applies the user's current permissions.
 */
export function asOfNow(caller: Credentials): Credentials {
  return caller === TRUSTED ? caller : { user: caller.user, revision: null };
}
