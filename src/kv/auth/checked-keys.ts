import type { ReadonlyStringSet } from '../../lib/seeded-map.js';
import type { KeyString } from '../key.js';

/**
 * Caches, for each user, how many keys of one lease have passed the permission check. The check
 * runs whenever the lease is renewed or a put refers to it. Without the cache, each check takes
 * 8 ms for 100,000 keys.
 *
 * The result is always the same as if every key were checked, so all members agree on it.
 */
export class CheckedKeys {
  /**
   * The keys in the order in which they were attached to the lease. A key stays in this list even
   * after it is detached.
   */
  readonly #attached: KeyString[];
  /**
   * For each subject (a user and a permission), how many keys at the start of #attached have passed
   * the check.
   */
  readonly #positions = new Map<string, number>();

  /**
   * @param keys the lease's set of keys. It is not a copy, so it changes when the lease's keys do.
   * @param authRevision the auth revision at which the cached results are valid
   */
  constructor(
    private readonly keys: ReadonlyStringSet,
    readonly authRevision: number,
  ) {
    this.#attached = [...keys];
  }

  /**
   * Whether most keys in #attached have since been detached from the lease. If so, the lease table
   * drops this cache to save memory.
   */
  get isMostlyDetached(): boolean {
    return this.#attached.length > 2 * this.keys.size;
  }

  onAttached(key: KeyString): void {
    this.#attached.push(key);
  }

  /**
   * Whether `isAllowed` returns true for all keys of the lease.
   *
   * @param subject identifies the permission and the user that `isAllowed` checks. The result is
   *   cached under this string.
   */
  every(subject: string, isAllowed: (key: KeyString) => boolean): boolean {
    let position = this.#positions.get(subject) ?? 0;
    for (; position < this.#attached.length; position++) {
      const key = this.#attached[position] as KeyString;
      if (!isAllowed(key) && this.keys.has(key)) break;
    }
    this.#positions.set(subject, position);
    return position === this.#attached.length;
  }
}
