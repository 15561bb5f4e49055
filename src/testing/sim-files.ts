import { ClusterError } from '../base/errors.ts';
import type { DiskSpace, FileEntry, Files, OpenFile } from '../io/storage/files.ts';
import type { SimDisk } from './sim-disk.ts';
import { SimFile } from './sim-file.ts';

/**
 * The `Files` interface of the storage layer on a simulated disk, so that the real storage code can be tested against
 * crashes and disk faults. It is the data directory as one process sees it.
 *
 * Each call runs through `SimDisk.perform`, which adds latency and passes `share`, the fraction of the call that takes
 * effect. It is 1 unless the process is killed during the call.
 */
export class SimFiles implements Files {
  readonly #disk: SimDisk;

  constructor(disk: SimDisk) {
    this.#disk = disk;
  }

  async lock(): Promise<() => Promise<void>> {
    // Each kill starts a new generation of processes on the disk. Read the generation before the call, so that a
    // process that is killed during the call gets no lock.
    const { life: processGeneration } = this.#disk;
    const unlock = await this.#disk.perform(() => this.#disk.lock(processGeneration));
    return () => Promise.resolve(unlock());
  }

  /** Lists the entries of one directory. The disk's `names` is its directory tree. */
  list(directory: string): Promise<readonly FileEntry[]> {
    const { names } = this.#disk;
    return this.#performWithDescriptor(() =>
      names.in(directory).map((name) => {
        const path = directory === '' ? name : `${directory}/${name}`;
        return { name, bytes: names.isFile(path) ? names.file(path).size : 0 };
      }),
    );
  }

  open(path: string, mode: 'read' | 'write' | 'create'): Promise<OpenFile> {
    const { names } = this.#disk;
    return this.#performWithDescriptor(() => {
      if (mode === 'create') {
        if (names.has(path)) throw new ClusterError('disk-failed', `${path} exists`);
        const directory = path.slice(0, Math.max(0, path.lastIndexOf('/')));
        if (!names.has(directory)) throw new ClusterError('not-found', `there is no ${directory}`);
        names.set(path, new SimFile());
      }
      if (!names.has(path)) throw new ClusterError('not-found', `there is no ${path}`);
      return new SimOpenFile(this.#disk, names.file(path));
    });
  }

  makeFolder(path: string): Promise<void> {
    const { names } = this.#disk;
    return this.#disk.perform(() => {
      let directory = '';
      for (const name of path.split('/')) {
        directory = directory === '' ? name : `${directory}/${name}`;
        // An entry without a file is a directory.
        if (!names.has(directory)) names.set(directory, undefined);
      }
    });
  }

  rename(from: string, to: string): Promise<void> {
    const { names } = this.#disk;
    return this.#disk.perform(() => {
      if (!names.has(from)) throw new ClusterError('not-found', `there is no ${from}`);
      names.set(to, names.file(from));
      names.delete(from);
    });
  }

  remove(path: string): Promise<void> {
    return this.#disk.perform(() => this.#disk.names.delete(path));
  }

  syncFolder(path: string): Promise<void> {
    return this.#performWithDescriptor((share) => {
      if (share === 1) this.#disk.names.sync(path);
    });
  }

  space(): Promise<DiskSpace> {
    const { freeBytes, faults } = this.#disk;
    return this.#disk.perform(() => ({ freeBytes, totalBytes: faults.totalBytes }));
  }

  /** Performs a call that needs a new file descriptor, and so fails while the process is at its limit of open files. */
  #performWithDescriptor<T>(work: (share: number) => T): Promise<T> {
    return this.#disk.perform((share) => {
      if (this.#disk.faults.lacksOpenFiles === true) throw new ClusterError('disk-failed', 'too many open files');
      return work(share);
    });
  }
}

class SimOpenFile implements OpenFile {
  readonly #disk: SimDisk;
  readonly #file: SimFile;

  constructor(disk: SimDisk, file: SimFile) {
    this.#disk = disk;
    this.#file = file;
  }

  read(into: Uint8Array, at: number): Promise<number> {
    return this.#disk.perform(() => {
      if (!this.#file.canRead(at, into.length)) throw new ClusterError('disk-failed', 'a block cannot be read');
      return this.#file.read(into, at);
    });
  }

  write(parts: readonly Uint8Array[], at: number): Promise<void> {
    const { counts, faults } = this.#disk;
    counts.writes += 1;
    return this.#disk.perform((share) => {
      const bytes = concatBytes(parts);
      const isFull = at + bytes.length - this.#file.size > this.#disk.freeBytes;
      const isFaulty = this.#disk.happens(faults.writeFailPercent);
      // A write that fails still writes half of its bytes.
      const writtenShare = isFull || isFaulty ? 0.5 : share;
      this.#file.write(writtenShare === 1 ? bytes : bytes.subarray(0, Math.floor(bytes.length * writtenShare)), at);
      if (isFull) counts.full += 1;
      else if (isFaulty) counts.writeFaults += 1;
      if (isFull) throw new ClusterError('disk-full', 'no space left on the simulated disk');
      if (isFaulty) throw new ClusterError('disk-failed', 'a simulated write failed');
    });
  }

  sync(): Promise<void> {
    const { counts, faults } = this.#disk;
    counts.syncs += 1;
    // The sync covers the sectors that are dirty now, which `takeDirty` marks as clean. If it succeeds, they become
    // durable. If the process is killed first, they become dirty again.
    const sectors = this.#file.takeDirty();
    return this.#disk.perform((share) => {
      if (share < 1) {
        this.#file.putBack(sectors);
      } else if (this.#disk.happens(faults.syncLiePercent)) {
        // The disk reports success, but makes nothing durable.
        counts.syncLies += 1;
      } else if (this.#disk.happens(faults.syncFailPercent)) {
        // As on Linux, a failed sync still marks the pages as clean, so no later sync persists them.
        counts.syncFaults += 1;
        throw new ClusterError('disk-failed', 'a simulated sync failed');
      } else {
        this.#file.makeSafe(sectors);
      }
    });
  }

  size(): Promise<number> {
    return this.#disk.perform(() => this.#file.size);
  }

  isRemoved(): Promise<boolean> {
    return Promise.resolve(!this.#disk.names.hasFile(this.#file));
  }

  close(): Promise<void> {
    return this.#disk.perform(() => undefined);
  }
}

function concatBytes(parts: readonly Uint8Array[]): Uint8Array {
  const [only] = parts;
  if (only !== undefined && parts.length === 1) return only;
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}
