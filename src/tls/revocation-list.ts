import type { X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import { asError } from '../lib/errors.js';
import { groupBy } from '../lib/group-by.js';
import { LimitedLog, type Logger } from '../lib/logger.js';
import { named, type NamedFile, readTlsFile, TlsFileError } from './certificate-files.js';
import { type CertificateId, certificateId, revokedIds } from './certificate-ids.js';
import { pemBlocks } from './pem.js';
import { OpenConnections } from './reloading.js';

/**
 * The certificate revocation list of one port. It applies to both incoming and outgoing
 * connections. The file is read for each handshake. It is also read regularly, to close connections
 * whose certificate was revoked after the handshake. While the file is unusable, new connections
 * are rejected and existing ones stay open.
 */
export class RevocationList {
  #bytes: Buffer | null = null;
  /** The revoked certificates, by their serial numbers. */
  #revoked: ReadonlyMap<string, readonly CertificateId[]> = new Map();
  readonly #open: OpenConnections<void>;

  private constructor(
    private readonly file: NamedFile,
    private readonly logger: Logger,
  ) {
    const limited = new LimitedLog(logger);
    const warn = ({ message: reason }: Error): void =>
      limited.warn(reason, { reason }, 'cannot reload the revocation list');
    this.#open = new OpenConnections(() => this.#reload().catch(warn), logger);
  }

  /** @throws TlsFileError */
  static async open(file: NamedFile, logger: Logger): Promise<RevocationList> {
    const list = new RevocationList(file, logger);
    await list.#reload();
    return list;
  }

  /**
   * Call this after a handshake. Resolves to the reason for a rejection, or to null if the
   * connection is admitted. An admitted connection is closed if its certificate is revoked later.
   */
  async admit(socket: Socket, chain: readonly X509Certificate[]): Promise<string | null> {
    let ids: (CertificateId & { subject: string })[];
    try {
      ids = chain.map(({ raw, subject }) => ({ ...certificateId(raw), subject }));
      await this.#reload();
    } catch (thrown) {
      return asError(thrown).message;
    }
    const whyRevoked = () => {
      const found = ids.find((id) => this.#isRevoked(id));
      if (found === undefined) return null;
      // Two certificates of a chain can have the same serial. A subject can be empty.
      const name = found.subject ? ` (${found.subject.replaceAll('\n', ', ')})` : '';
      return `certificate serial ${found.serial} revoked${name}`;
    };
    const reason = whyRevoked();
    if (reason === null) this.#open.add(socket, whyRevoked);
    return reason;
  }

  #isRevoked({ issuer, serial }: CertificateId): boolean {
    return this.#revoked.get(serial)?.some((revoked) => revoked.issuer === issuer) ?? false;
  }

  async #reload(): Promise<void> {
    const bytes = await readTlsFile(this.file);
    if (this.#bytes?.equals(bytes)) return;
    this.#revoked = groupBy(readLists(this.file, bytes), ({ serial }) => serial);
    if (this.#bytes) this.logger.info({ file: this.file.path }, 'reloaded the revocation list');
    this.#bytes = bytes;
  }
}

/**
 * Returns the certificates in any number of revocation lists, which are all PEM or all DER. Like
 * etcd, it checks neither a list's signature nor its next update time.
 * @throws TlsFileError
 */
function readLists(file: NamedFile, bytes: Buffer): CertificateId[] {
  const blocks = pemBlocks(bytes).filter((block) => block.startsWith('-----BEGIN X509 CRL-----'));
  const contentOf = (block: string) =>
    Buffer.from(block.replaceAll(/-----.+?-----/g, ''), 'base64');
  const lists = blocks.length === 0 ? [bytes] : blocks.map(contentOf);
  try {
    return lists.flatMap(revokedIds);
  } catch (thrown) {
    throw new TlsFileError(`${named(file)} is not a revocation list in PEM or DER format`, {
      cause: thrown,
    });
  }
}
