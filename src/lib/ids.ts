/** Formats a 64-bit id in hexadecimal, as etcd prints member and cluster ids. */
export function formatId(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}

/** Like `formatId`, but padded to 16 digits, as etcd prints lease ids. */
export function formatPaddedId(id: bigint): string {
  return formatId(id).padStart(16, '0');
}
