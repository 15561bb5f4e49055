/**
 * The files of one data directory. The log does all its input and output through it, so that a simulation can tear writes, lose what
 * was not synced, report false success and fill the disk. Paths are relative to the directory, with `/` between names.
 *
 * Every method rejects with a `ClusterError`: `not-found`, `disk-full` (no space, or a quota), `disk-failed` (anything else that the
 * file system reports; the cause names it).
 */
export interface Files {
  /**
   * Makes the folder this process's own until the returned function was called or the process ended, however it ended. Rejects with
   * `in-use`, and names the owner, while another process has it. What a dead process left MUST NOT count.
   */
  lock(): Promise<() => Promise<void>>;
  /** What is in a folder, in any order; nothing when the folder does not exist. */
  list(folder: string): Promise<readonly FileEntry[]>;
  /** Opens a file. `create` makes a new one that can be written; it rejects when the file exists. */
  open(path: string, mode: 'read' | 'write' | 'create'): Promise<OpenFile>;
  /** Makes a folder and those around it; an existing one is not an error. */
  makeFolder(path: string): Promise<void>;
  /** Replaces `to`, if it exists, in one step. */
  rename(from: string, to: string): Promise<void>;
  /** Removes a file, or an empty folder. What does not exist is not an error. */
  remove(path: string): Promise<void>;
  /** After it, names that were created, renamed or removed in this folder survive a power failure. Syncing a file does not do that. */
  syncFolder(path: string): Promise<void>;
  space(): Promise<DiskSpace>;
}

/** A file or folder in a folder. */
export interface FileEntry {
  readonly name: string;
  /** 0 for a folder. */
  readonly bytes: number;
}

/** Space of the disk that holds the folder, as a program without special rights may use it. */
export interface DiskSpace {
  readonly freeBytes: number;
  readonly totalBytes: number;
}

/** One open file. Calls MAY overlap; the caller orders them where the order matters. */
export interface OpenFile {
  /** Fills `into` from the place `at`. Returns the number of bytes read; it is smaller only where the file ends. */
  read(into: Uint8Array, at: number): Promise<number>;
  /**
   * Writes the parts one after the other from the place `at`. The bytes MUST NOT change until the promise settles. After a rejection any
   * part of them may be in the file.
   */
  write(parts: readonly Uint8Array[], at: number): Promise<void>;
  /**
   * After it, the content and length of the file survive a power failure. After a rejection they may not, and **another `sync` proves
   * nothing**: the system may have marked the lost pages as written. Write the data to another file instead.
   */
  sync(): Promise<void>;
  size(): Promise<number>;
  /** True if the file seems to have no name any more. It is cheap, and only a hint: some file systems do not know. */
  isRemoved(): Promise<boolean>;
  close(): Promise<void>;
}
