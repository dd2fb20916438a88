/** Formats a 64-bit id in hexadecimal, as etcd prints member and cluster ids. */
export function formatId(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}

/** Like `formatId`, but padded to 16 digits, as etcd prints lease ids. */
export function formatPaddedId(id: bigint): string {
  return formatId(id).padStart(16, '0');
}

/** A member publishes its name when it first starts. Until then, as in etcd, the name is empty. */
export function hasStarted(member: { readonly name: string }): boolean {
  return member.name !== '';
}

/** Returns the member's name, or its id if it has never started. */
export function shownName(member: { readonly id: bigint; readonly name: string }): string {
  return hasStarted(member) ? member.name : formatId(member.id);
}
