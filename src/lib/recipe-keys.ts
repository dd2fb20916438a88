/* What marks the keys of the recipes. The client library and the web console both read them. */

export const RESERVED = '/@raftkv/';
/**
 * The keys below `<name><ITEM_KEYS>` show which replica owns each item of `assign`. The keys below
 * `<name><RUN_KEYS>` show which replica is running each tick of a job.
 */
export const ITEM_KEYS = `${RESERVED}assign/items/`;
export const RUN_KEYS = `${RESERVED}job/active/runs/`;

/**
 * The keys of a read-write lock named `x` have the same form as the keys of plain locks named
 * `x/read` and `x/write`. To tell them apart, each kind of lock stores one of these two values in
 * its keys. A key with neither value, such as one from etcd's Go client, belongs to both kinds.
 */
export const READ_WRITE_LOCK_VALUE = '@raftkv/read-write-lock';
export const PLAIN_LOCK_VALUE = '@raftkv/lock';
/** The key of a permit has this value, followed by the number of permits. */
export const PERMITS_VALUE = '@raftkv/permits/';

export function permitsIn(value: string): number | undefined {
  return value.startsWith(PERMITS_VALUE) ? Number(value.slice(PERMITS_VALUE.length)) : undefined;
}

/** What a client publishes about itself. See coordination/recipes/holder.ts. */
export interface Label {
  readonly host: string;
  readonly pid: number;
  readonly since: Date;
}

/** Returns null if the value is no label, for example because another program wrote it. */
export function parseLabel(value: string): Label | null {
  try {
    const { host, pid, since } = JSON.parse(value) as Record<string, unknown>;
    const date = new Date(String(since));
    const isValid = typeof host === 'string' && typeof pid === 'number' && !isNaN(date.getTime());
    return isValid ? { host, pid, since: date } : null;
  } catch {
    return null;
  }
}
