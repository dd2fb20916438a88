import type { Credentials } from '../../rpc/handlers.js';

export type { Credentials };

/**
 * The credentials of the member itself and of the application that embeds it. They are allowed to
 * do everything.
 */
export const TRUSTED: Credentials = Object.freeze({ user: '', revision: 0 });

/**
 * Returns the credentials without their auth revision. Long-running calls use this so that each
 * check applies the user's current permissions.
 */
export function asOfNow(caller: Credentials): Credentials {
  return caller === TRUSTED ? caller : { user: caller.user, revision: null };
}
