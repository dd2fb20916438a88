import { authToken } from '../auth-token.js';
import { boolean, cipherSuites, file, list, oneOf, option, wholeNumber } from '../option.js';

export const security = {
  tlsDir: option({
    flag: 'tls-dir',
    kind: file,
    help:
      'Path to a folder with tls.crt, tls.key and ca.crt, as `raftkv certs` creates it. ' +
      'Enables TLS on both ports, and requires certificates of members and, unless ' +
      '--client-cert-auth is false, of clients. The other options override it.',
  }),
  certFile: option({
    flag: 'cert-file',
    kind: file,
    help:
      'Path to the TLS certificate for clients (PEM), ' +
      'followed by its intermediate certificates. Reloaded when it changes.',
  }),
  keyFile: option({
    flag: 'key-file',
    kind: file,
    help: 'Path to the private key of --cert-file (PEM, without a passphrase).',
  }),
  clientCertAuth: option({
    flag: 'client-cert-auth',
    kind: boolean,
    help:
      'Require client certificates signed by --trusted-ca-file. The common name is the user, ' +
      'unless the client sends a token.',
  }),
  trustedCaFile: option({
    flag: 'trusted-ca-file',
    kind: file,
    help: 'Path to the CA certificates that verify client certificates. Clients then need one.',
  }),
  clientCrlFile: option({
    flag: 'client-crl-file',
    kind: file,
    help: 'Path to the certificate revocation list for client certificates (PEM or DER).',
  }),
  clientCertAllowedHostname: option({
    flag: 'client-cert-allowed-hostname',
    kind: list,
    help: 'Host names of which a client certificate must match at least one.',
  }),
  autoTls: option({
    flag: 'auto-tls',
    kind: boolean,
    help:
      'Generate a self-signed certificate for clients on the first start. ' +
      'They cannot verify the server.',
  }),
  clientCertFile: option({
    flag: 'client-cert-file',
    kind: file,
    help:
      "Path to the certificate with which the health check connects to this member's client " +
      'port, if it differs from --cert-file.',
  }),
  clientKeyFile: option({
    flag: 'client-key-file',
    kind: file,
    help: 'Path to the private key of --client-cert-file.',
  }),
  peerCertFile: option({
    flag: 'peer-cert-file',
    kind: file,
    help: 'Path to the TLS certificate for peer traffic, used as server and as client.',
  }),
  peerKeyFile: option({
    flag: 'peer-key-file',
    kind: file,
    help: 'Path to the private key of --peer-cert-file.',
  }),
  peerClientCertAuth: option({
    flag: 'peer-client-cert-auth',
    kind: boolean,
    help: 'Require peer certificates signed by --peer-trusted-ca-file. Always in production.',
  }),
  peerTrustedCaFile: option({
    flag: 'peer-trusted-ca-file',
    kind: file,
    help: 'Path to the CA certificates that verify peer certificates. Peers then need one.',
  }),
  peerCrlFile: option({
    flag: 'peer-crl-file',
    kind: file,
    help: 'Path to the certificate revocation list for peer certificates (PEM or DER).',
  }),
  peerCertAllowedCn: option({
    flag: 'peer-cert-allowed-cn',
    kind: list,
    help:
      'Common names of which a peer certificate must have one. ' +
      'Then it need not name the host of its member.',
  }),
  peerCertAllowedHostname: option({
    flag: 'peer-cert-allowed-hostname',
    kind: list,
    help:
      'Host names of which a peer certificate must match one. ' +
      'Then it need not name the host of its member.',
  }),
  peerSkipClientSanVerification: option({
    flag: 'peer-skip-client-san-verification',
    kind: boolean,
    help:
      'Do not check the address of a connecting peer against the host names in its ' +
      'certificate.',
  }),
  peerAutoTls: option({
    flag: 'peer-auto-tls',
    kind: boolean,
    help:
      'Generate a self-signed certificate for peers on the first start. ' +
      'It authenticates nobody, and --peer-secret-file needs none.',
  }),
  peerClientCertFile: option({
    flag: 'peer-client-cert-file',
    kind: file,
    help: 'Path to the certificate for connecting to peers, if it differs from --peer-cert-file.',
  }),
  peerClientKeyFile: option({
    flag: 'peer-client-key-file',
    kind: file,
    help: 'Path to the private key of --peer-client-cert-file.',
  }),
  peerSecretFile: option({
    flag: 'peer-secret-file',
    kind: file,
    help:
      'Path to a secret that all members share to authenticate and encrypt their traffic: ' +
      '`openssl rand -hex 32`. A second line can have another one. Changes need no restart.',
  }),
  peerSecretOptional: option({
    flag: 'peer-secret-optional',
    kind: boolean,
    help:
      'Also connect to members without a secret, ' +
      'while --peer-secret-file is introduced in a running cluster.',
  }),
  selfSignedCertValidity: option({
    flag: 'self-signed-cert-validity',
    kind: wholeNumber(1, 100),
    defaultText: '1',
    help:
      'Validity in years of the certificates that --auto-tls and --peer-auto-tls generate. ' +
      'They are renewed only at a start.',
  }),
  cipherSuites: option({
    flag: 'cipher-suites',
    kind: cipherSuites,
    help: 'Cipher suites below TLS 1.3, by their Go names. Empty: the defaults of Node.js.',
  }),
  tlsMinVersion: option({
    flag: 'tls-min-version',
    kind: oneOf('TLS1.2', 'TLS1.3'),
    defaultText: 'TLS1.2',
    help: 'Minimum TLS version.',
  }),
  tlsMaxVersion: option({
    flag: 'tls-max-version',
    kind: oneOf('', 'TLS1.2', 'TLS1.3'),
    help: 'Maximum TLS version. Empty: the highest supported version.',
  }),
};

export const auth = {
  initialRootPasswordFile: option({
    flag: 'initial-root-password-file',
    kind: file,
    help:
      'Path to a password. If the cluster has never had users, the members create root with it ' +
      'and enable authentication before they serve clients. If it has users or roles ' +
      'but no authentication, the member exits. Set it on all members.',
  }),
  authToken: option({
    flag: 'auth-token',
    kind: authToken,
    defaultText: 'simple',
    help:
      'Type of authentication tokens, the same on all members: simple, ' +
      'or jwt for signed JSON Web Tokens.',
  }),
  authTokenTtlSeconds: option({
    flag: 'auth-token-ttl',
    kind: wholeNumber(1, 86_400),
    defaultText: '300',
    help: 'Time in seconds after which an unused simple token expires.',
  }),
  maxLeasesPerUser: option({
    flag: 'max-leases-per-user',
    kind: wholeNumber(0, 1_000_000_000),
    defaultText: '10000',
    help:
      'Maximum number of leases of a user without the role root, while authentication is ' +
      'enabled. 0 means no limit. Use the same value on all members.',
  }),
  passwordCost: option({
    flag: 'bcrypt-cost',
    kind: wholeNumber(4, 31),
    defaultText: '10',
    help: 'Cost of hashing a password with bcrypt: each step doubles it.',
  }),
};
