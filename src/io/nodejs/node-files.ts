import { constants } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, rename, rm, rmdir, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { ClusterError, type ErrorCode } from '../../base/errors.ts';
import type { DiskSpace, FileEntry, Files, OpenFile } from '../storage/files.ts';
import { lockDirectory } from './directory-lock.ts';
import { findSystemCode } from '../transport/transport-errors.ts';
import { fileMode, directoryMode } from './private-directory.ts';
import { fromDiskName, retryWhileBlocked, toDiskPath } from './windows-files.ts';

/** A data directory on a real disk. */
export class NodeFiles implements Files {
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  lock(): Promise<() => Promise<void>> {
    return withFileErrors(this.#root, async () => {
      await mkdir(this.#root, { recursive: true, mode: directoryMode });
      return lockDirectory(this.#root);
    });
  }

  list(directory: string): Promise<readonly FileEntry[]> {
    const path = this.#path(directory);
    return withFileErrors(path, async () => {
      const entries = await readdir(path, { withFileTypes: true }).catch(ignoreMissing);
      return Promise.all(
        (entries ?? []).map(async (entry) => ({
          name: fromDiskName(entry.name),
          // A file that was removed after `readdir` is listed with size 0.
          bytes: entry.isFile() ? ((await stat(join(path, entry.name)).catch(ignoreMissing))?.size ?? 0) : 0,
        })),
      );
    });
  }

  open(path: string, mode: 'read' | 'write' | 'create'): Promise<OpenFile> {
    const diskPath = this.#path(path);
    return withFileErrors(diskPath, async () => new NodeFile(diskPath, await open(diskPath, flagsOf[mode], fileMode)));
  }

  makeFolder(path: string): Promise<void> {
    const diskPath = this.#path(path);
    return withFileErrors(diskPath, async () => {
      await mkdir(diskPath, { recursive: true, mode: directoryMode });
    });
  }

  rename(from: string, to: string): Promise<void> {
    return withFileErrors(from, () => retryWhileBlocked(() => rename(this.#path(from), this.#path(to))));
  }

  remove(path: string): Promise<void> {
    const diskPath = this.#path(path);
    return withFileErrors(diskPath, async () => {
      const entry = await stat(diskPath).catch(ignoreMissing);
      if (entry?.isDirectory() === true) await rmdir(diskPath);
      else await rm(diskPath, { force: true });
    });
  }

  syncFolder(path: string): Promise<void> {
    const diskPath = this.#path(path);
    // Windows cannot open a directory, and persists directory entries without a sync.
    if (process.platform === 'win32') return Promise.resolve();
    return withFileErrors(diskPath, async () => {
      const directory = await open(diskPath, 'r');
      try {
        await directory.sync();
      } finally {
        await directory.close();
      }
    });
  }

  space(): Promise<DiskSpace> {
    return withFileErrors(this.#root, async () => {
      const { bavail, blocks, bsize } = await statfs(this.#root);
      return { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
    });
  }

  #path(path: string): string {
    return path === '' ? this.#root : toDiskPath(this.#root, path);
  }
}

const { O_CREAT, O_EXCL, O_RDONLY, O_RDWR } = constants;
const flagsOf = { read: O_RDONLY, write: O_RDWR, create: O_RDWR | O_CREAT | O_EXCL } as const;

class NodeFile implements OpenFile {
  readonly #path: string;
  readonly #handle: FileHandle;

  constructor(path: string, handle: FileHandle) {
    this.#path = path;
    this.#handle = handle;
  }

  read(into: Uint8Array, at: number): Promise<number> {
    return withFileErrors(this.#path, async () => {
      let done = 0;
      while (done < into.length) {
        const { bytesRead } = await this.#handle.read(into, done, into.length - done, at + done);
        if (bytesRead === 0) break;
        done += bytesRead;
      }
      return done;
    });
  }

  write(parts: readonly Uint8Array[], at: number): Promise<void> {
    const bytes = parts.reduce((sum, part) => sum + part.length, 0);
    const finish = ({ bytesWritten }: { readonly bytesWritten: number }): Promise<void> | undefined =>
      bytesWritten < bytes ? withFileErrors(this.#path, () => this.#writeRest(parts, at, bytesWritten)) : undefined;
    return this.#handle.writev([...parts], at).then(finish, this.#fail);
  }

  sync(): Promise<void> {
    return this.#handle.datasync().catch(this.#fail);
  }

  size(): Promise<number> {
    return this.#handle.stat().then(({ size }) => size, this.#fail);
  }

  isRemoved(): Promise<boolean> {
    return this.#handle.stat().then(({ nlink }) => nlink === 0, this.#fail);
  }

  close(): Promise<void> {
    return this.#handle.close().catch(this.#fail);
  }

  readonly #fail = (cause: unknown): never => {
    throw toFileError(this.#path, cause);
  };

  /**
   * Completes a short write. The system may write only part of the bytes, such as just before the disk is full; the
   * next write then reports the error.
   */
  async #writeRest(parts: readonly Uint8Array[], at: number, written: number): Promise<void> {
    let start = 0;
    for (const part of parts) {
      for (let done = Math.max(0, written - start); done < part.length;) {
        done += (await this.#handle.write(part, done, part.length - done, at + start + done)).bytesWritten;
      }
      start += part.length;
    }
  }
}

/** Runs a file operation, and converts its error to a `ClusterError`. */
async function withFileErrors<T>(path: string, call: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (cause) {
    throw toFileError(path, cause);
  }
}

function toFileError(path: string, cause: unknown): ClusterError {
  if (cause instanceof ClusterError) return cause;
  const text = cause instanceof Error ? cause.message : String(cause);
  return new ClusterError(codeOf(cause), `${path}: ${text}`, { cause });
}

function codeOf(cause: unknown): ErrorCode {
  const code = findSystemCode(cause);
  if (code === 'ENOENT') return 'not-found';
  return code === 'ENOSPC' || code === 'EDQUOT' ? 'disk-full' : 'disk-failed';
}

function ignoreMissing(cause: unknown): undefined {
  if (findSystemCode(cause) === 'ENOENT') return undefined;
  throw cause;
}
