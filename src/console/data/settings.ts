/** Set by the member that serves the page (`--console`). */
const access = document.querySelector<HTMLMetaElement>('meta[name="raftkv-console"]')?.content;

/**
 * The console offers no changes. The permissions of the user are checked by the cluster in any
 * case.
 */
export const isReadOnly = access === 'read-only';
