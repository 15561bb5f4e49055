import { must } from '../base/assert.ts';
import { after, type Clock } from '../base/clock.ts';
import { ClusterError } from '../base/errors.ts';
import type { Random } from '../base/random.ts';
import { SimFile, type SurvivalMode } from './sim-file.ts';

/** The faults of a simulated disk. Percentages are shares of the calls. */
export interface DiskFaults {
  writeFailPercent: number;
  syncFailPercent: number;
  /** Share of syncs that report success but persist nothing. */
  syncLiePercent: number;
  /** The longest time that a call takes. */
  delayMaxMs: number;
  totalBytes: number;
  /** Simulates that the process has reached its limit of open files. Files that are already open keep working. */
  lacksOpenFiles?: boolean;
}

/** Returns the settings of a disk without faults. */
export function healthyDisk(): DiskFaults {
  return {
    writeFailPercent: 0,
    syncFailPercent: 0,
    syncLiePercent: 0,
    delayMaxMs: 2,
    totalBytes: 2 ** 40,
    lacksOpenFiles: false,
  };
}

/** Counts of operations and injected faults, which reveal a run that tested nothing. */
export interface DiskCounts {
  writes: number;
  syncs: number;
  writeFaults: number;
  syncFaults: number;
  syncLies: number;
  full: number;
}

/** The content of each file, by path. Directories map to `undefined`. */
export type DiskBackup = ReadonlyMap<string, Uint8Array | undefined>;

/**
 * A disk call in flight. `share` is the fraction of its work to perform, and is only below 1 if the process is killed.
 */
type DiskCall = (share: number) => void;

/**
 * A simulated disk that outlives the processes that use it. A process accesses it through `SimFiles`.
 *
 * Every call takes a random time. `kill` interrupts the calls in flight: each takes effect completely, partly or not at
 * all, and its promise never settles. Written data survives a kill even if it was not synced, as it would in the page
 * cache. `failPower` also loses an arbitrary part of the unsynced sectors and directory entries.
 */
export class SimDisk {
  readonly faults: DiskFaults = healthyDisk();
  readonly counts: DiskCounts = { writes: 0, syncs: 0, writeFaults: 0, syncFaults: 0, syncLies: 0, full: 0 };
  /** The directory tree of the disk. */
  readonly names: DirectoryTree = new DirectoryTree();
  readonly #clock: Pick<Clock, 'now' | 'setTimer'>;
  readonly #random: Random;
  #calls = new Set<DiskCall>();
  /** Generation of the processes, incremented by each kill. Calls of an older generation never complete. */
  #generation = 0;
  /** The generation that holds the lock, or -1. A kill therefore releases the lock. */
  #lockGeneration = -1;
  /** Callbacks that resume the stalled calls. Only defined while the disk hangs. */
  #stalledCalls: (() => void)[] | undefined;

  constructor(clock: Pick<Clock, 'now' | 'setTimer'>, random: Random) {
    this.#clock = clock;
    this.#random = random;
  }

  /** The current process generation. A process compares it with the value at its start to detect that it was killed. */
  get life(): number {
    return this.#generation;
  }

  get freeBytes(): number {
    return Math.max(0, this.faults.totalBytes - this.names.usedBytes);
  }

  /** Kills all processes. Each call in flight takes effect completely, partly or not at all. */
  kill(): void {
    this.#generation += 1;
    const calls = this.#calls;
    this.#calls = new Set();
    // Performs 0, 1/3, 2/3 or all of each call's work.
    for (const call of calls) call(this.#random.below(4) / 3);
  }

  /** Kills all processes, and loses an arbitrary part of what was not synced. */
  failPower(): void {
    this.kill();
    this.names.failPower(this.#random);
    for (const path of this.names.filePaths) {
      this.names
        .file(path)
        .loseUnsynced(survivalModes[this.#random.below(survivalModes.length)] ?? 'some', this.#random);
    }
  }

  /** Kills all processes, and replaces the disk with an empty one. */
  erase(): void {
    this.kill();
    this.names.clear();
  }

  /** Stalls all calls, including those in flight, until the returned function is called. */
  hang(): () => void {
    const stalledCalls = (this.#stalledCalls ??= []);
    return () => {
      if (this.#stalledCalls === stalledCalls) this.#stalledCalls = undefined;
      for (const resume of stalledCalls.splice(0)) resume();
    };
  }

  /**
   * Deletes the files and directories whose paths match, as an operator might. Processes keep running, and can still
   * use the files that they have open.
   */
  remove(pattern: RegExp): void {
    const paths = [...this.names.contents().keys()].filter((path) => pattern.test(path));
    for (const path of paths) this.names.delete(path);
    for (const directory of new Set(paths.map(directoryOf))) this.names.sync(directory);
  }

  /** Returns a snapshot of the disk as processes see it now, including unsynced data. */
  backUp(): DiskBackup {
    return this.names.contents();
  }

  /** Kills all processes, and replaces the content of the disk with a backup of this or another disk. */
  restore(backup: DiskBackup): void {
    this.erase();
    for (const [path, bytes] of backup) {
      const file = bytes && new SimFile();
      if (bytes !== undefined) file?.write(bytes, 0);
      file?.makeSafe(file.takeDirty());
      this.names.set(path, file);
    }
    for (const directory of new Set(Array.from(backup.keys(), directoryOf))) this.names.sync(directory);
  }

  /**
   * Locks the data directory for a process of the generation `generation`, until the returned function is called or the
   * process is killed.
   */
  lock(generation: number): () => void {
    // A process that was already killed must not take the lock from its successor.
    if (generation !== this.#generation) return () => undefined;
    if (this.#lockGeneration === this.#generation) {
      throw new ClusterError('in-use', 'another simulated process has the folder');
    }
    this.#lockGeneration = generation;
    return () => {
      if (this.#lockGeneration === generation) this.#lockGeneration = -1;
    };
  }

  /** Returns true with a probability of `percent` percent. */
  happens(percent: number): boolean {
    return percent > 0 && this.#random.below(1000) < percent * 10;
  }

  /** Runs `work` after a random disk latency. The promise never settles if the process is killed first. */
  perform<T>(work: (share: number) => T): Promise<T> {
    const generation = this.#generation;
    const call: DiskCall = (share) => runIgnoringErrors(() => work(share));
    this.#calls.add(call);
    const delayMs = (this.#random.below(1000) / 1000) * this.faults.delayMaxMs;
    return new Promise((resolve, reject) => {
      const begin = (): void => void this.#clock.setTimer(after(this.#clock.now(), delayMs), end);
      const end = (): void => {
        if (generation !== this.#generation) return;
        if (this.#stalledCalls !== undefined) {
          this.#stalledCalls.push(begin);
          return;
        }
        this.#calls.delete(call);
        try {
          resolve(work(1));
        } catch (error) {
          reject(error instanceof Error ? error : new Error(String(error)));
        }
      };
      begin();
    });
  }
}

/** Runs the rest of a call whose process was killed. Disk errors are ignored, because nobody can receive them. */
function runIgnoringErrors(work: () => void): void {
  try {
    work();
  } catch (error) {
    if (!(error instanceof ClusterError)) throw error;
  }
}

const survivalModes: readonly SurvivalMode[] = ['nothing', 'everything', 'beginning', 'some', 'some'];

/** The directory entries of a disk, both as processes see them and as they would survive a power failure. */
class DirectoryTree {
  /** The entries that processes see, by path. Directories map to `undefined`. */
  #visible = new Map<string, SimFile | undefined>();
  /** The entries that have been synced, by path. */
  readonly #durable = new Map<string, SimFile | undefined>();

  get usedBytes(): number {
    let bytes = 0;
    for (const file of this.#visible.values()) bytes += file?.size ?? 0;
    return bytes;
  }

  get filePaths(): readonly string[] {
    return [...this.#visible].filter(([, file]) => file !== undefined).map(([path]) => path);
  }

  contents(): DiskBackup {
    const contents = new Map<string, Uint8Array | undefined>();
    for (const [path, file] of this.#visible) {
      const bytes = file && new Uint8Array(file.size);
      if (bytes !== undefined) file?.read(bytes, 0);
      contents.set(path, bytes);
    }
    return contents;
  }

  /** Whether a file or directory exists. The empty path is the root directory. */
  has(path: string): boolean {
    return path === '' || this.#visible.has(path);
  }

  hasFile(file: SimFile): boolean {
    return [...this.#visible.values()].includes(file);
  }

  isFile(path: string): boolean {
    return this.#visible.get(path) !== undefined;
  }

  file(path: string): SimFile {
    return must(this.#visible.get(path), `a file ${path}`);
  }

  /** Lists the names directly in a directory. */
  in(directory: string): readonly string[] {
    return [...this.#visible.keys()]
      .filter((path) => directoryOf(path) === directory)
      .map((path) => path.slice(directory === '' ? 0 : directory.length + 1));
  }

  set(path: string, file: SimFile | undefined): void {
    this.#visible.set(path, file);
  }

  delete(path: string): void {
    this.#visible.delete(path);
  }

  clear(): void {
    this.#visible.clear();
    this.#durable.clear();
  }

  /** Makes the entries of this directory durable. */
  sync(directory: string): void {
    for (const path of new Set([...this.#visible.keys(), ...this.#durable.keys()])) {
      if (directoryOf(path) === directory) this.#makeDurable(path);
    }
  }

  /**
   * Each unsynced change of an entry survives with a probability of one half. Entries whose directory is lost are lost
   * too.
   */
  failPower(random: Random): void {
    for (const path of new Set([...this.#visible.keys(), ...this.#durable.keys()])) {
      const isSame =
        this.#visible.has(path) === this.#durable.has(path) && this.#visible.get(path) === this.#durable.get(path);
      if (!isSame && random.below(2) === 0) this.#makeDurable(path);
    }
    for (const path of this.#durable.keys()) if (!this.#isReachable(path)) this.#durable.delete(path);
    this.#visible = new Map(this.#durable);
  }

  #makeDurable(path: string): void {
    if (this.#visible.has(path)) this.#durable.set(path, this.#visible.get(path));
    else this.#durable.delete(path);
  }

  #isReachable(path: string): boolean {
    const directory = directoryOf(path);
    return directory === '' || (this.#durable.has(directory) && this.#isReachable(directory));
  }
}

function directoryOf(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/')));
}
