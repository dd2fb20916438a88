import type { Database } from '../../src/storage/disk.js';
import { DamageError } from '../../src/storage/errors.js';
import { hasIncompleteRestore, readMemberMarker } from '../../src/storage/member-store.js';
import { SimDisk } from '../../src/testing/simulation/disk.js';
import { InvariantViolation } from './violation.js';

/**
 * No simulated fault removes a single database. So a member may find one missing or partly removed
 * only when it examines an interrupted creation. In all other cases, it gets an error that it
 * cannot recover from, because a recovery would hide the bug.
 */
export class CheckedDisk extends SimDisk {
  override async open(name: string, options: { readonly create: boolean }): Promise<Database> {
    try {
      return await super.open(name, options);
    } catch (thrown) {
      if (!(thrown instanceof DamageError)) throw thrown;
      if (!options.create && (await this.#isCreationIncomplete())) throw thrown;
      throw new InvariantViolation('intact data', thrown.message);
    }
  }

  async #isCreationIncomplete(): Promise<boolean> {
    return (await hasIncompleteRestore(this)) || (await readMemberMarker(this))?.created === false;
  }
}
