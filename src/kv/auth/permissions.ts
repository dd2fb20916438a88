/** The authenticated user of a command or a read. */
export interface Credentials {
  readonly user: string;
  /**
   * The revision of users and roles when the user was authenticated. After a change of users and
   * roles the command is rejected. Null: the current revision when the request is proposed.
   */
  readonly revision: number | null;
}

/** The member itself, and the application that embeds it. May do everything. */
export const TRUSTED: Credentials = Object.freeze({ user: '', revision: 0 });

/**
 * Removes the revision, for long-running calls: they check the current permissions of the user each
 * time.
 */
export function asOfNow(caller: Credentials): Credentials {
  return caller === TRUSTED ? caller : { user: caller.user, revision: null };
}
