import { RaftkvError } from '../../lib/errors.js';

/** A file of a folder, or an object of a bucket. Times are milliseconds since 1970. */
export interface StoredFile {
  readonly name: string;
  readonly modifiedTime: number;
  readonly sizeBytes: number;
}

/** What a folder, a bucket and the store above them have in common. */
interface Files {
  /** The path or URL of a file, or of the store for ''. It contains no secret. */
  locationOf(name: string): string;
  /** Without subfolders. Null: the folder does not exist. Rejects unless the list is complete. */
  list(): Promise<StoredFile[] | null>;
  /** Succeeds also if the file does not exist. */
  remove(name: string): Promise<void>;
}

/** Reads the content of a file. It is called again if a download is repeated. */
export type FileReader = (chunks: AsyncIterable<Buffer>) => Promise<void>;

/** A folder, or a prefix in a bucket. It knows nothing about the content of its files. */
export interface FileStore extends Files {
  /** Whether `locationOf` returns paths. */
  readonly isLocal: boolean;
  /** As `BackupStore.write`. @param verify gets what the store has stored */
  write(
    name: string,
    chunks: AsyncIterable<Buffer>,
    expectedBytes: number,
    verify: FileReader,
  ): Promise<number>;
  read(file: ListedFile, reader: FileReader): Promise<void>;
}

export interface ListedFile extends Pick<StoredFile, 'name' | 'sizeBytes'> {
  /** An operator has named this file. Otherwise it was chosen from a listing. */
  readonly isNamed?: boolean;
}

/**
 * The backups in a folder or bucket. Several members and clusters may use it at once.
 *
 * Invariant: a file has its name only when it is complete and durable.
 */
export interface BackupStore extends Files {
  /** What the names of new backups need after `.db`: `.age` if they are encrypted. */
  readonly suffix: string;
  /**
   * Stores a backup, reads it back and verifies it. Leaves nothing if it fails, except after
   * UnverifiedBackupError.
   *
   * @param expectedBytes the approximate size
   * @returns the size in the store
   */
  write(name: string, chunks: AsyncIterable<Buffer>, expectedBytes: number): Promise<number>;
  /**
   * Returns the path of a local file with the decrypted content. Only SnapshotStreamError means
   * that the backup is damaged, or has older data than its name claims.
   *
   * With keys, it rejects a file that is not encrypted, because anybody who can write to the store
   * could have made it. The exception is a named file that does not end with `.age`.
   *
   * @param copyPath where to put a copy
   */
  fetch(file: ListedFile, copyPath: string): Promise<string>;
}

/** A backup was uploaded, but reading it back has failed. The store may still keep it. */
export class UnverifiedBackupError extends RaftkvError {
  readonly code = 'STORAGE_BUCKET';
}
