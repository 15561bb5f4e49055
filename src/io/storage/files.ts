/**
 * The files of one data directory. The log does all its input and output through it, so that a simulation can tear
 * writes, lose what was not synced, report false success and fill the disk. Paths are relative to the directory, with
 * `/` between names.
 *
 * Every method rejects with a `ClusterError`: `not-found`, `disk-full` (no space, or a quota), `disk-failed` (anything
 * else that the file system reports; the cause names it).
 */
export interface Files {
  /**
   * Locks the directory for this process, until the returned function is called or the process ends in any way. While
   * another process holds the lock, rejects with `in-use` and names the owner. A lock left by a dead process MUST be
   * ignored.
   */
  lock(): Promise<() => Promise<void>>;
  /** Lists the entries of a directory, in any order. The list is empty if the directory does not exist. */
  list(directory: string): Promise<readonly FileEntry[]>;
  /** Opens a file. `create` creates a new, writable file, and rejects if the file exists. */
  open(path: string, mode: 'read' | 'write' | 'create'): Promise<OpenFile>;
  /** Creates a directory and its parents. An existing directory is not an error. */
  makeFolder(path: string): Promise<void>;
  /** Renames a file, atomically replacing `to` if it exists. */
  rename(from: string, to: string): Promise<void>;
  /** Removes a file or an empty directory. A missing path is not an error. */
  remove(path: string): Promise<void>;
  /**
   * Makes the creations, renames and removals in this directory survive a power failure. Syncing a file does not do
   * that.
   */
  syncFolder(path: string): Promise<void>;
  space(): Promise<DiskSpace>;
}

/** An entry of a directory: a file or a subdirectory. */
export interface FileEntry {
  readonly name: string;
  /** Size of the file, or 0 for a directory. */
  readonly bytes: number;
}

/** Space on the disk that holds the directory, as available to an unprivileged program. */
export interface DiskSpace {
  readonly freeBytes: number;
  readonly totalBytes: number;
}

/** One open file. Calls MAY overlap; the caller orders them where the order matters. */
export interface OpenFile {
  /**
   * Fills `into` from the offset `at`. Returns the number of bytes read, which is smaller only at the end of the file.
   */
  read(into: Uint8Array, at: number): Promise<number>;
  /**
   * Writes the parts consecutively from the offset `at`. The bytes MUST NOT change until the promise settles. After a
   * rejection, any part of them may be in the file.
   */
  write(parts: readonly Uint8Array[], at: number): Promise<void>;
  /**
   * Makes the content and length of the file survive a power failure. After a rejection they may not, and **a second
   * `sync` proves nothing**: the system may have marked the lost pages as clean. Write the data to another file
   * instead.
   */
  sync(): Promise<void>;
  size(): Promise<number>;
  /**
   * Whether the file appears to have been unlinked. This is cheap but only a hint, because some file systems do not
   * report it correctly.
   */
  isRemoved(): Promise<boolean>;
  close(): Promise<void>;
}
