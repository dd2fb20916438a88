/* The defaults of the container image. They rank below everything that the user gives. */
import { isLoopback } from '../lib/names.js';
import { ConfigError } from './errors.js';
import type { Given } from './option.js';
import { type OptionKey, options } from './options.js';
import { type HostPort, parseUrl, tcpUrl } from './urls.js';

/** The Dockerfile sets this variable to the path of the image's volume. */
export const VOLUME_VARIABLE = 'RAFTKV_IMAGE_VOLUME';

/** The place of a default of the image. */
const IMAGE = 'default of the image';
/** The place of the peer URL that the image uses if nothing protects the peer port. */
const CLOSED = 'default of the image without a peer secret';

const CLIENT_PORT = 2379;
const PEER_PORT = 2380;

type GivenOptions = ReadonlyMap<string, Given>;

/**
 * Returns the defaults that suit the given options, keyed by flag name. Clients are served on all
 * addresses, with TLS if it is configured. Peers are too, but only if they must authenticate.
 *
 * @throws ConfigError if the member expects peers from other machines, and nothing protects it
 */
export function imageDefaults(volume: string, given: GivenOptions): Map<string, Given> {
  const hasTls = (
    ['tlsDir', 'certFile', 'autoTls', 'clientCertAuth', 'trustedCaFile'] as const
  ).some((key) => valueOf(given, key));
  const defaults = new Map([
    ['data-dir', { place: IMAGE, text: volume }],
    ['listen-client-urls', { place: IMAGE, text: tcpUrl('0.0.0.0', CLIENT_PORT, hasTls).url }],
  ]);
  if (!given.has('listen-peer-urls')) defaults.set('listen-peer-urls', defaultPeerUrl(given));
  return defaults;
}

function defaultPeerUrl(given: GivenOptions): Given {
  const hasAny = (...keys: OptionKey[]) => keys.some((key) => valueOf(given, key));
  const advertised = valueOf(given, 'initialAdvertisePeerUrls') ?? [];
  const isSecure =
    hasAny('tlsDir', 'peerCertFile', 'peerAutoTls') && advertised.every((at) => at.isSecure);
  const hasSecret = hasAny('peerSecretFile') && !hasAny('peerSecretOptional');
  const needsCertificate = isSecure && hasAny('tlsDir', 'peerClientCertAuth', 'peerTrustedCaFile');
  if (hasSecret || needsCertificate) {
    return { place: IMAGE, text: tcpUrl('0.0.0.0', PEER_PORT, isSecure).url };
  }
  if (valueOf(given, 'join').length > 0 || advertised.some(isRemote)) throw closedPeerPort();
  return { place: CLOSED, text: tcpUrl('localhost', PEER_PORT, isSecure).url };
}

/**
 * Checks a member that has started. Its data may list a peer URL that its options do not.
 *
 * @param peerUrls the URLs at which the other members expect this member
 * @returns an error if the image has not opened the peer port to them, or null
 */
export function peerPortError(given: GivenOptions, peerUrls: readonly string[]): Error | null {
  const isClosed = given.get('listen-peer-urls')?.place === CLOSED;
  return isClosed && peerUrls.some((url) => isRemote(parseUrl('', url))) ? closedPeerPort() : null;
}

function closedPeerPort(): ConfigError {
  return new ConfigError(
    'other members must reach this member, but the image does not open a peer port that ' +
      'anybody could use to read and change all data; set --peer-secret-file or --tls-dir on ' +
      `all members, or, in a private network, --listen-peer-urls http://0.0.0.0:${PEER_PORT}`,
  );
}

function isRemote({ host, socketPath }: HostPort): boolean {
  return socketPath === null && !isLoopback(host);
}

function valueOf<Key extends OptionKey>(given: GivenOptions, key: Key) {
  const { text, place = '' } = given.get(options[key].flag) ?? {};
  return options[key].read(text, place);
}
