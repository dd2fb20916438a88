interface Ends {
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
}

/** The address of the client: `10.0.0.7:51234`, `[2001:db8::7]:51234`, or `@` for a Unix socket. */
export function addressOf(connection: object): string {
  const { remoteAddress, remotePort } = connection as Ends;
  if (remoteAddress === undefined) return '@';
  return `${remoteAddress.includes(':') ? `[${remoteAddress}]` : remoteAddress}:${remotePort ?? 0}`;
}

/** The address without its port. */
export function withoutPort(address: string): string {
  return address.replace(/:\d+$/, '');
}
