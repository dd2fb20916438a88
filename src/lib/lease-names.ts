/*
 * The key of a lock ends with the ID of its lease. A restore gives each lease a new ID, so that no
 * client can continue with a lease from before, but it leaves the names of keys alone. To keep such
 * keys recognizable, a restore changes only the middle 32 bits of an ID.
 */

const UNCHANGED_LOW_BITS = 16n;
const CHANGED_BITS = 0xffff_ffffn << UNCHANGED_LOW_BITS;

/** Matches a lease ID, formatted as by Go's %x. */
export const HEX_LEASE_ID = /^-?[1-9a-f][0-9a-f]{0,15}$/;
/** The npm package `etcd3` writes lease IDs in decimal. */
const DECIMAL_LEASE_ID = /^-?[1-9]\d{0,18}$/;

/**
 * Returns the bits that a restore flips in each lease ID. The result is positive.
 * @param seed an unsigned integer of 32 bits, which differs from one restore to the next
 */
export function leaseMask(seed: number): bigint {
  return BigInt(seed || 1) << UNCHANGED_LOW_BITS;
}

/** Whether `name` is the ID of `lease`, or was its ID before a restore. */
export function namesLease(name: string, lease: bigint): boolean {
  if (lease === 0n) return false;
  if (name === lease.toString(16)) return true;
  const matches = (id: bigint): boolean => ((id ^ lease) & ~CHANGED_BITS) === 0n;
  if (DECIMAL_LEASE_ID.test(name) && matches(BigInt(name))) return true;
  if (!HEX_LEASE_ID.test(name)) return false;
  return matches(name.startsWith('-') ? -BigInt(`0x${name.slice(1)}`) : BigInt(`0x${name}`));
}
