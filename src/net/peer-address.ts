interface Ends {
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
}

/** A listener for both families sees the IPv4 address 10.0.0.7 as `::ffff:10.0.0.7`. */
export function unmapped(address: string): string {
  return address.replace(/^::ffff:(?=\d+\.)/i, '');
}

/** The IP address of the client. Undefined for a Unix socket. */
export function remoteAddressOf({ remoteAddress }: Ends): string | undefined {
  return remoteAddress && unmapped(remoteAddress);
}

/** The address of the client: `10.0.0.7:51234`, `[2001:db8::7]:51234`, or `@` for a Unix socket. */
export function addressOf(connection: object): string {
  const { remotePort } = connection as Ends;
  const remoteAddress = remoteAddressOf(connection);
  if (remoteAddress === undefined) return '@';
  return `${remoteAddress.includes(':') ? `[${remoteAddress}]` : remoteAddress}:${remotePort ?? 0}`;
}

/** The address without its port. */
export function withoutPort(address: string): string {
  return address.replace(/:\d+$/, '');
}
