import { RaftkvError } from '../../lib/errors.js';

/** A file in a folder, or an object in a bucket. Times are milliseconds since 1970. */
export interface StoredFile {
  readonly name: string;
  readonly modifiedTime: number;
  readonly sizeBytes: number;
}

/** The methods that FileStore and BackupStore have in common. */
interface Files {
  /**
   * Returns the path or URL of a file, or of the store itself if `name` is empty. The result never
   * contains a secret.
   */
  describeLocation(name: string): string;
  /**
   * Lists the files, without subfolders. Returns null if the folder does not exist. Rejects if the
   * list would be incomplete.
   */
  list(): Promise<StoredFile[] | null>;
  /** Succeeds even if the file does not exist. */
  remove(name: string): Promise<void>;
}

/** Reads the content of a file. It is called again if a download is retried. */
export type FileReader = (chunks: AsyncIterable<Buffer>) => Promise<void>;

/** A folder, or a prefix in a bucket. It knows nothing about the content of its files. */
export interface FileStore extends Files {
  /** Whether the files are local, so that `describeLocation` returns paths rather than URLs. */
  readonly isLocal: boolean;
  /**
   * Like `BackupStore.write`.
   * @param verify receives the content as it was read back from the store
   */
  write(
    name: string,
    chunks: AsyncIterable<Buffer>,
    expectedBytes: number,
    verify: FileReader,
  ): Promise<number>;
  read(file: ListedFile, reader: FileReader): Promise<void>;
}

export interface ListedFile extends Pick<StoredFile, 'name' | 'sizeBytes'> {
  /** True if an operator named this file explicitly. Otherwise it was chosen from a listing. */
  readonly isNamed?: boolean;
}

/**
 * The backups in a folder or bucket. Several members and clusters may use the same store at once.
 *
 * Invariant: a file gets its final name only when it is complete and durable.
 */
export interface BackupStore extends Files {
  /**
   * The suffix that follows `.db` in the names of new backups: `.age` if they are encrypted, and
   * otherwise empty.
   */
  readonly suffix: string;
  /**
   * Stores a backup, reads it back and verifies it. A failed write leaves no file behind, unless
   * the error is UnverifiedBackupError.
   *
   * @param expectedBytes the approximate size of the backup
   * @returns the size of the stored file in bytes
   */
  write(name: string, chunks: AsyncIterable<Buffer>, expectedBytes: number): Promise<number>;
  /**
   * Returns the path of a local file with the decrypted content. Throws SnapshotStreamError if the
   * backup is damaged or has older data than its name claims. Other errors do not mean that the
   * backup is damaged.
   *
   * If encryption keys are configured, an unencrypted file is rejected, because anyone with write
   * access to the store could have created it. The exception is a file that an operator has
   * specified explicitly and whose name does not end with `.age`.
   *
   * @param copyPath where to write the content if the file has to be downloaded or decrypted
   */
  fetch(file: ListedFile, copyPath: string): Promise<string>;
}

/** A backup was uploaded, but reading it back failed. The store may still contain it. */
export class UnverifiedBackupError extends RaftkvError {
  readonly code = 'STORAGE_BUCKET';
}
