/** A 64-bit id in hexadecimal, as etcd prints those of members and clusters. */
export function formatId(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}

/** The same with 16 digits, as etcd prints the ids of leases. */
export function formatPaddedId(id: bigint): string {
  return formatId(id).padStart(16, '0');
}
