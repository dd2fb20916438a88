import { authToken } from '../auth-token.js';
import {
  boolean,
  cipherSuites,
  type Definitions,
  file,
  hosts,
  oneOf,
  wholeNumber,
} from '../option.js';

export const security = {
  tlsDir: {
    kind: file,
    help:
      'Path to a folder with tls.crt, tls.key and ca.crt, as created by `raftkv certs`. Enables ' +
      'TLS on the client and peer ports. Members and clients then need a certificate. To accept ' +
      'clients without one, set --client-cert-auth=false. The other TLS options override ' +
      '--tls-dir.',
  },
  certFile: {
    kind: file,
    help:
      'Path to the TLS certificate for the client port (PEM). In the file, the certificate is ' +
      'followed by its intermediate certificates. The file is reloaded when it changes.',
  },
  keyFile: {
    kind: file,
    help: 'Path to the private key of --cert-file (PEM, without a passphrase).',
  },
  clientCertAuth: {
    kind: boolean,
    help:
      'Require client certificates signed by --trusted-ca-file. The common name of the ' +
      'certificate is used as the user name, unless the client sends a token.',
  },
  trustedCaFile: {
    kind: file,
    help:
      'Path to the CA certificates that verify client certificates. If this is set, clients need ' +
      'a certificate.',
  },
  clientCrlFile: {
    kind: file,
    help: 'Path to the certificate revocation list for client certificates (PEM or DER).',
  },
  clientCertAllowedCn: {
    kind: hosts,
    help: 'Allowed common names. A client certificate must have one of them.',
  },
  clientCertAllowedHostname: {
    kind: hosts,
    help: 'Allowed host names. A client certificate must match at least one of them.',
  },
  autoTls: {
    kind: boolean,
    help:
      'Generate a self-signed certificate for the client port on the first start. Clients cannot ' +
      'verify it.',
  },
  clientCertFile: {
    kind: file,
    help:
      "Path to the certificate with which the health check connects to this member's client " +
      'port, if it differs from --cert-file.',
  },
  clientKeyFile: {
    kind: file,
    help: 'Path to the private key of --client-cert-file.',
  },
  peerCertFile: {
    kind: file,
    help:
      'Path to the TLS certificate for peer traffic. It is used as both the server and the ' +
      'client certificate.',
  },
  peerKeyFile: {
    kind: file,
    help: 'Path to the private key of --peer-cert-file.',
  },
  peerClientCertAuth: {
    kind: boolean,
    help:
      'Require peer certificates signed by --peer-trusted-ca-file. Always set it in production ' +
      'if peers use certificates.',
  },
  peerTrustedCaFile: {
    kind: file,
    help:
      'Path to the CA certificates that verify peer certificates. If this is set, peers need a ' +
      'certificate.',
  },
  peerCrlFile: {
    kind: file,
    help: 'Path to the certificate revocation list for peer certificates (PEM or DER).',
  },
  peerCertAllowedCn: {
    kind: hosts,
    help:
      'Allowed common names. A peer certificate must have one of them. The certificate then does ' +
      "not need to contain the peer's host name.",
  },
  peerCertAllowedHostname: {
    kind: hosts,
    help:
      'Allowed host names. A peer certificate must match one of them. The certificate then does ' +
      "not need to contain the peer's own host name.",
  },
  peerSkipClientSanVerification: {
    kind: boolean,
    help:
      'Do not check the address of a connecting peer against the host names in its ' +
      'certificate.',
  },
  peerAutoTls: {
    kind: boolean,
    help:
      'Generate a self-signed certificate for the peer port on the first start. It encrypts the ' +
      'traffic but does not authenticate peers. It is not needed with --peer-secret-file.',
  },
  peerClientCertFile: {
    kind: file,
    help: 'Path to the certificate for connecting to peers, if it differs from --peer-cert-file.',
  },
  peerClientKeyFile: {
    kind: file,
    help: 'Path to the private key of --peer-client-cert-file.',
  },
  peerSecretFile: {
    kind: file,
    help:
      'Path to a file with a secret that all members share to authenticate and encrypt their ' +
      'traffic. Create the secret with `openssl rand -hex 32`. During a rotation, the file can ' +
      'hold a second secret on another line. Changes to the file take effect without a restart.',
  },
  peerSecretOptional: {
    kind: boolean,
    help:
      'Also allow connections to and from members that have no secret. Use this option while you ' +
      'add --peer-secret-file to a running cluster.',
  },
  selfSignedCertValidity: {
    kind: wholeNumber(1, 100),
    defaultText: '1',
    help:
      'Validity in years of the certificates that --auto-tls and --peer-auto-tls generate. They ' +
      'are renewed only when the member starts.',
  },
  cipherSuites: {
    kind: cipherSuites,
    help:
      'Cipher suites for TLS 1.2, named as in Go. ' +
      'If this is empty, the Node.js defaults are used.',
  },
  tlsMinVersion: {
    kind: oneOf('TLS1.2', 'TLS1.3'),
    defaultText: 'TLS1.2',
    help: 'Minimum TLS version.',
  },
  tlsMaxVersion: {
    kind: oneOf('', 'TLS1.2', 'TLS1.3'),
    help: 'Maximum TLS version. If this is empty, the maximum is the highest supported version.',
  },
} satisfies Definitions;

export const auth = {
  initialRootPasswordFile: {
    kind: file,
    help:
      'Path to a file with the root password. If the cluster has never had users, the members ' +
      'create the root user and enable authentication before they serve clients. If the cluster ' +
      'has users or roles but authentication is disabled, the member exits. Set this option on ' +
      'all members.',
  },
  authToken: {
    kind: authToken,
    defaultText: 'simple',
    help:
      'Type of authentication tokens: "simple", or "jwt" for signed JSON Web Tokens. Must be the ' +
      'same on all members.',
  },
  authTokenTtlSeconds: {
    kind: wholeNumber(1, 86_400),
    defaultText: '300',
    help: 'Time in seconds after which an unused simple token expires.',
  },
  maxLeasesPerUser: {
    kind: wholeNumber(0, 1_000_000_000),
    defaultText: '10000',
    help:
      'Maximum number of leases per user while authentication is enabled. It does not apply to ' +
      'users with the root role. 0 disables the limit. Must be the same on all members.',
  },
  passwordCost: {
    flag: 'bcrypt-cost',
    kind: wholeNumber(4, 31),
    defaultText: '10',
    help: 'Cost of hashing a password with bcrypt. Raising the cost by 1 doubles the hashing time.',
  },
} satisfies Definitions;
