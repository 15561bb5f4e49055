import { must } from '../base/assert.js';
import { after, type Clock } from '../base/clock.js';
import { ClusterError } from '../base/errors.js';
import type { Random } from '../base/random.js';
import { SimFile, type SurvivalMode } from './sim-file.js';

/** What can go wrong with a simulated disk; each in percent of the calls. */
export interface DiskFaults {
  writeFailPercent: number;
  syncFailPercent: number;
  /** Syncs that report success and do nothing. */
  syncLiePercent: number;
  /** The longest time that a call takes. */
  delayMaxMs: number;
  totalBytes: number;
  /** The process has reached its limit of open files. Those that are open go on working. */
  lacksOpenFiles?: boolean;
}

/** A disk without faults. */
export function soundDisk(): DiskFaults {
  return {
    writeFailPercent: 0,
    syncFailPercent: 0,
    syncLiePercent: 0,
    delayMaxMs: 2,
    totalBytes: 2 ** 40,
    lacksOpenFiles: false,
  };
}

/** Counts of what happened, so that a run that tested nothing can be told. */
export interface DiskCounts {
  writes: number;
  syncs: number;
  writeFaults: number;
  syncFaults: number;
  syncLies: number;
  full: number;
}

/** The bytes of each file by its path; folders have none. */
export type DiskBackup = ReadonlyMap<string, Uint8Array | undefined>;

/** A call to the disk that is under way: does the work, or only a share of it because the process ended. */
type DiskCall = (share: number) => void;

/**
 * A disk that outlives its processes. `SimFiles` is its data folder for one process; `kill` ends the processes in the middle of whatever they
 * do; `failPower` does the same and takes what was not synced, in any part and order.
 */
export class SimDisk {
  readonly faults: DiskFaults = soundDisk();
  readonly counts: DiskCounts = { writes: 0, syncs: 0, writeFaults: 0, syncFaults: 0, syncLies: 0, full: 0 };
  readonly names: DiskNames = new DiskNames();
  readonly #clock: Pick<Clock, 'now' | 'setTimer'>;
  readonly #random: Random;
  #calls = new Set<DiskCall>();
  /** Grows with each kill: calls of an older one are void. */
  #life = 0;
  #lockLife = -1;
  /** The calls that wait while the disk hangs. */
  #held: (() => void)[] | undefined;

  constructor(clock: Pick<Clock, 'now' | 'setTimer'>, random: Random) {
    this.#clock = clock;
    this.#random = random;
  }

  get life(): number {
    return this.#life;
  }

  get freeBytes(): number {
    return Math.max(0, this.faults.totalBytes - this.names.usedBytes);
  }

  /** All processes end; their calls that are under way happen completely, in part or not at all. */
  kill(): void {
    this.#life += 1;
    const calls = this.#calls;
    this.#calls = new Set();
    for (const call of calls) call(this.#random.below(4) / 3);
  }

  /** The machine stops, and the processes with it. */
  failPower(): void {
    this.kill();
    this.names.failPower(this.#random);
    for (const path of this.names.filePaths) {
      this.names
        .file(path)
        .loseUnsynced(survivalModes[this.#random.below(survivalModes.length)] ?? 'some', this.#random);
    }
  }

  /** An empty disk replaces this one. */
  erase(): void {
    this.kill();
    this.names.clear();
  }

  /** No call ends until the returned function is called, also none that is under way. Then they go on. */
  hang(): () => void {
    const held = (this.#held ??= []);
    return () => {
      if (this.#held === held) this.#held = undefined;
      for (const resume of held.splice(0)) resume();
    };
  }

  /** Somebody deletes the files and folders whose paths match. Processes go on, and keep the files that they have open. */
  remove(pattern: RegExp): void {
    const paths = [...this.names.contents().keys()].filter((path) => pattern.test(path));
    for (const path of paths) this.names.delete(path);
    for (const folder of new Set(paths.map(folderOf))) this.names.sync(folder);
  }

  /** What programs see of the disk now, as a snapshot of the machine has it. */
  backUp(): DiskBackup {
    return this.names.contents();
  }

  /** A disk with a backup on it, of this or of another one, replaces this one. */
  restore(backup: DiskBackup): void {
    this.erase();
    for (const [path, bytes] of backup) {
      const file = bytes && new SimFile();
      if (bytes !== undefined) file?.write(bytes, 0);
      file?.makeSafe(file.takeDirty());
      this.names.set(path, file);
    }
    for (const folder of new Set(Array.from(backup.keys(), folderOf))) this.names.sync(folder);
  }

  /** Locks the folder for a process of this life, until the returned function is called or the process is killed. */
  lock(life: number): () => void {
    if (life !== this.#life) return () => undefined;
    if (this.#lockLife === this.#life) throw new ClusterError('in-use', 'another simulated process has the folder');
    this.#lockLife = life;
    return () => {
      if (this.#lockLife === life) this.#lockLife = -1;
    };
  }

  /** True in this many of a hundred cases. */
  happens(percent: number): boolean {
    return percent > 0 && this.#random.below(1000) < percent * 10;
  }

  /** Does something after the time that a disk takes. Never settles when the process is killed first. */
  perform<T>(work: (share: number) => T): Promise<T> {
    const life = this.#life;
    const call: DiskCall = (share) => runUnheard(() => work(share));
    this.#calls.add(call);
    const delayMs = (this.#random.below(1000) / 1000) * this.faults.delayMaxMs;
    return new Promise((resolve, reject) => {
      const begin = (): void => void this.#clock.setTimer(after(this.#clock.now(), delayMs), end);
      const end = (): void => {
        if (life !== this.#life) return;
        if (this.#held !== undefined) return void this.#held.push(begin);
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

/** Does what is left of a call whose process is gone: nobody hears of its errors. */
function runUnheard(work: () => void): void {
  try {
    work();
  } catch (error) {
    if (!(error instanceof ClusterError)) throw error;
  }
}

const survivalModes: readonly SurvivalMode[] = ['nothing', 'everything', 'beginning', 'some', 'some'];

/** Names of files and folders: as programs see them, and as a power failure leaves them. */
class DiskNames {
  /** Files by their path; folders are `undefined`. */
  #seen = new Map<string, SimFile | undefined>();
  readonly #safe = new Map<string, SimFile | undefined>();

  get usedBytes(): number {
    let bytes = 0;
    for (const file of this.#seen.values()) bytes += file?.size ?? 0;
    return bytes;
  }

  get filePaths(): readonly string[] {
    return [...this.#seen].filter(([, file]) => file !== undefined).map(([path]) => path);
  }

  contents(): DiskBackup {
    const contents = new Map<string, Uint8Array | undefined>();
    for (const [path, file] of this.#seen) {
      const bytes = file && new Uint8Array(file.size);
      if (bytes !== undefined) file?.read(bytes, 0);
      contents.set(path, bytes);
    }
    return contents;
  }

  has(path: string): boolean {
    return path === '' || this.#seen.has(path);
  }

  hasFile(file: SimFile): boolean {
    return [...this.#seen.values()].includes(file);
  }

  isFile(path: string): boolean {
    return this.#seen.get(path) !== undefined;
  }

  file(path: string): SimFile {
    return must(this.#seen.get(path), `a file ${path}`);
  }

  /** Names directly in a folder. */
  in(folder: string): readonly string[] {
    return [...this.#seen.keys()]
      .filter((path) => folderOf(path) === folder)
      .map((path) => path.slice(folder === '' ? 0 : folder.length + 1));
  }

  set(path: string, file: SimFile | undefined): void {
    this.#seen.set(path, file);
  }

  delete(path: string): void {
    this.#seen.delete(path);
  }

  clear(): void {
    this.#seen.clear();
    this.#safe.clear();
  }

  /** Names in this folder survive a power failure from now on. */
  sync(folder: string): void {
    for (const path of new Set([...this.#seen.keys(), ...this.#safe.keys()])) {
      if (folderOf(path) === folder) this.#makeSafe(path);
    }
  }

  /** Each change of a name that was not synced survives or not. */
  failPower(random: Random): void {
    for (const path of new Set([...this.#seen.keys(), ...this.#safe.keys()])) {
      const isSame = this.#seen.has(path) === this.#safe.has(path) && this.#seen.get(path) === this.#safe.get(path);
      if (!isSame && random.below(2) === 0) this.#makeSafe(path);
    }
    for (const path of this.#safe.keys()) if (!this.#isReachable(path)) this.#safe.delete(path);
    this.#seen = new Map(this.#safe);
  }

  #makeSafe(path: string): void {
    if (this.#seen.has(path)) this.#safe.set(path, this.#seen.get(path));
    else this.#safe.delete(path);
  }

  #isReachable(path: string): boolean {
    const folder = folderOf(path);
    return folder === '' || (this.#safe.has(folder) && this.#isReachable(folder));
  }
}

function folderOf(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/')));
}
