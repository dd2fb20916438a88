import { Decrypter, Encrypter, identityToRecipient } from 'age-encryption';
import { readCredential } from '../../config/credentials.js';
import { ConfigError } from '../../config/errors.js';
import { asError } from '../../lib/errors.js';
import { SnapshotStreamError } from '../../storage/errors.js';

/* Encrypts backups in the format of age (https://age-encryption.org/v1). */

/** The keys of `--backup-key-file`. The first one encrypts, and any of them can decrypt. */
export interface BackupKeys {
  encrypt(chunks: AsyncIterable<Buffer>): AsyncIterable<Buffer>;
  /**
   * @param location the location of the backup, for error messages
   * @throws ConfigError if no key fits, SnapshotStreamError, or the error of `chunks`
   */
  decrypt(chunks: AsyncIterable<Buffer>, location: string): AsyncIterable<Buffer>;
}

/**
 * Reads a key file in the format of `age-keygen`. Error messages never show its content. @throws
 * ConfigError
 */
export async function readBackupKeys(path: string): Promise<BackupKeys> {
  const shown = `--backup-key-file ${path}`;
  const identities = readCredential(path, shown)
    .toString()
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '' && !line.startsWith('#'));
  const [recipient] = await Promise.all(identities.map(identityToRecipient)).catch(() => []);
  if (recipient === undefined) {
    throw new ConfigError(
      `${shown}: expected lines that begin with AGE-SECRET-KEY-; create it with age-keygen -o FILE`,
    );
  }
  return {
    async *encrypt(chunks) {
      const encrypter = new Encrypter();
      encrypter.addRecipient(recipient);
      yield* buffersOf(await encrypter.encrypt(streamOf(chunks)));
    },
    decrypt(chunks, location) {
      const advice = 'add the key with which it was written';
      return decrypt(chunks, identities, `${shown} has no key for ${location}; ${advice}`);
    },
  };
}

async function* decrypt(
  chunks: AsyncIterable<Buffer>,
  identities: readonly string[],
  noKeyText: string,
): AsyncIterable<Buffer> {
  /**
   * Collects the errors that do not mean that the backup is damaged. The library has no error
   * classes, so its own errors cannot be recognized by type.
   */
  const failures: Error[] = [];
  const fail = (error: Error): never => {
    failures.push(error);
    throw error;
  };
  async function* source(): AsyncIterable<Buffer> {
    try {
      yield* chunks;
    } catch (thrown) {
      fail(asError(thrown));
    }
  }
  const decrypter = new Decrypter();
  for (const identity of identities) decrypter.addIdentity(identity);
  decrypter.addIdentity({ unwrapFileKey: () => fail(new ConfigError(noKeyText)) });
  try {
    yield* buffersOf(await decrypter.decrypt(streamOf(source())));
  } catch (thrown) {
    const { message } = asError(thrown);
    throw failures[0] ?? new SnapshotStreamError(`the encrypted backup is damaged: ${message}`);
  }
}

function streamOf(chunks: AsyncIterable<Buffer>): ReadableStream<Uint8Array> {
  return ReadableStream.from<Uint8Array>(chunks);
}

async function* buffersOf(stream: ReadableStream<Uint8Array>): AsyncIterable<Buffer> {
  for await (const { buffer, byteOffset, length } of stream) {
    yield Buffer.from(buffer, byteOffset, length);
  }
}
