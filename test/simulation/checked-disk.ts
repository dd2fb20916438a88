import type { Database } from '../../src/storage/disk.js';
import { DamageError } from '../../src/storage/errors.js';
import { hasIncompleteRestore, readMemberMarker } from '../../src/storage/member-store.js';
import { FaultyDisk } from './faulty-disk.js';
import { InvariantViolation } from './violation.js';

/**
 * No simulated fault removes a single database. So a member may find one missing or partly removed
 * only when it examines an interrupted creation. In all other cases, the seed fails at once,
 * because the member might recover from the error and so hide the bug.
 */
export class CheckedDisk extends FaultyDisk {
  override async open(name: string, options: { readonly create: boolean }): Promise<Database> {
    try {
      return await super.open(name, options);
    } catch (thrown) {
      if (!(thrown instanceof DamageError)) throw thrown;
      if (!options.create && (await this.#isCreationIncomplete())) throw thrown;
      this.scheduler.fail(new InvariantViolation('intact data', thrown.message));
      throw thrown;
    }
  }

  async #isCreationIncomplete(): Promise<boolean> {
    return (await hasIncompleteRestore(this)) || (await readMemberMarker(this))?.created === false;
  }
}
