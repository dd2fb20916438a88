import type { Socket } from 'node:net';
import { asError } from '../lib/errors.js';
import { LimitedLog, type Logger } from '../lib/logger.js';
import { named, type NamedFile, readTlsFile, TlsFileError } from './certificate-files.js';
import { type DerValue, readDer, Tag } from './der.js';
import { OpenConnections } from './reloading.js';

/**
 * The certificate revocation list of one port. It applies to both incoming and outgoing
 * connections. The file is read for each handshake. It is also read regularly, to close connections
 * whose certificate was revoked after the handshake. While the file is unusable, new connections
 * are rejected and existing ones stay open.
 */
export class RevocationList {
  #bytes: Buffer | null = null;
  #revoked: ReadonlySet<string> = new Set();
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
  async admit(socket: Socket, chain: readonly { serialNumber: string }[]): Promise<string | null> {
    const serials = chain.map(({ serialNumber }) => normalSerial(serialNumber));
    try {
      await this.#reload();
    } catch (thrown) {
      return asError(thrown).message;
    }
    const whyRevoked = () => {
      const found = serials.find((serial) => this.#revoked.has(serial));
      return found === undefined ? null : `certificate serial ${found} revoked`;
    };
    const reason = whyRevoked();
    if (reason === null) this.#open.add(socket, whyRevoked);
    return reason;
  }

  async #reload(): Promise<void> {
    const bytes = await readTlsFile(this.file);
    if (this.#bytes?.equals(bytes)) return;
    this.#revoked = revokedSerials(this.file, bytes);
    if (this.#bytes) this.logger.info({ file: this.file.path }, 'reloaded the revocation list');
    this.#bytes = bytes;
  }
}

const PEM = /-----BEGIN X509 CRL-----([\s\S]+?)-----END X509 CRL-----/g;

/**
 * Returns the serial numbers in one DER revocation list (RFC 5280, 5.1), or in any number of PEM
 * lists. Like etcd, it checks neither a list's signature nor its next update time.
 * @throws TlsFileError
 */
function revokedSerials(file: NamedFile, bytes: Buffer): ReadonlySet<string> {
  const blocks = [...bytes.toString('latin1').matchAll(PEM)];
  const lists =
    blocks.length === 0 ? [bytes] : blocks.map(([, text = '']) => Buffer.from(text, 'base64'));
  try {
    return new Set(lists.flatMap(serialsIn));
  } catch (thrown) {
    throw new TlsFileError(`${named(file)} is not a revocation list in PEM or DER format`, {
      cause: thrown,
    });
  }
}

function serialsIn(list: Buffer): string[] {
  const [signed] = readSequence(readDer(list)[0]);
  // Find the list of revoked certificates. It is a sequence, but so are the algorithm and the
  // issuer, which are among the first three fields. After those fields, the list is the only
  // sequence.
  const revoked = readSequence(signed)
    .slice(3)
    .find(({ tag, content }) => tag === Tag.SEQUENCE && content[0] === Tag.SEQUENCE);
  return revoked ? readSequence(revoked).map((entry) => readSerial(readSequence(entry)[0])) : [];
}

function readSequence(value: DerValue | undefined): DerValue[] {
  if (value?.tag !== Tag.SEQUENCE) throw new RangeError('expected a sequence');
  return readDer(value.content);
}

function readSerial(value: DerValue | undefined): string {
  if (value?.tag !== Tag.INTEGER) throw new RangeError('expected a serial number');
  return normalSerial(value.content.toString('hex'));
}

/** Removes leading zeros, so that serial numbers can be compared. */
function normalSerial(hex: string): string {
  return hex.toUpperCase().replace(/^0+(?=.)/, '');
}
