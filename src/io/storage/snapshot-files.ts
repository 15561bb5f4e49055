import { ClusterError } from '../../base/errors.ts';
import type { DiskSpace, FileEntry, Files, OpenFile } from './files.ts';

/**
 * A file in a snapshot. It stays readable when it is removed or replaced, and later writes only append after `bytes`.
 */
export interface SnapshotFile {
  readonly path: string;
  readonly bytes: number;
  readonly file: Pick<OpenFile, 'read' | 'close'>;
}

/** A pause during which nothing in the data directory changes. */
export interface DirectoryPause {
  /**
   * The files of the snapshot, which the caller must close. They are consistent only if `resume` is called after this
   * promise has resolved.
   */
  readonly files: Promise<readonly SnapshotFile[]>;
  /** Ends the pause. Idempotent. */
  readonly resume: () => void;
}

/**
 * Wraps `Files` so that a data directory can be backed up while in use. A snapshot is crash-consistent: it equals what
 * a killed process would leave. This relies on logs only appending to their files.
 */
export class SnapshotFiles implements Files {
  readonly #files: Files;
  /** Set during a pause, and resolved when it ends. */
  #paused: Promise<void> | undefined;
  #runningChanges = 0;
  #onIdle: (() => void) | undefined;

  constructor(files: Files) {
    this.#files = files;
  }

  /** Waits for running changes and blocks new ones. Throws `in-use` during another pause. */
  pause(): DirectoryPause {
    if (this.#paused !== undefined) throw new ClusterError('in-use', 'another backup is beginning; try again');
    let release: (() => void) | undefined;
    const paused = new Promise<void>((resolve) => {
      release = resolve;
    });
    this.#paused = paused;
    const idle = new Promise<void>((resolve) => {
      this.#onIdle = resolve;
      if (this.#runningChanges === 0) resolve();
    });
    const resume = (): void => {
      if (this.#paused !== paused) return;
      this.#paused = undefined;
      release?.();
    };
    // `paused` is in the race so that `files` also settles if the caller resumes before the running changes have
    // finished.
    return { files: Promise.race([idle, paused]).then(() => this.#openAll()), resume };
  }

  lock(): Promise<() => Promise<void>> {
    return this.#files.lock();
  }

  list(directory: string): Promise<readonly FileEntry[]> {
    return this.#files.list(directory);
  }

  async open(path: string, mode: 'read' | 'write' | 'create'): Promise<OpenFile> {
    if (mode === 'read') return this.#files.open(path, mode);
    const file = await this.#change(() => this.#files.open(path, mode));
    return {
      read: (into, at) => file.read(into, at),
      write: (parts, at) => this.#change(() => file.write(parts, at)),
      sync: () => file.sync(),
      size: () => file.size(),
      isRemoved: () => file.isRemoved(),
      close: () => file.close(),
    };
  }

  makeFolder(path: string): Promise<void> {
    return this.#files.makeFolder(path);
  }

  rename(from: string, to: string): Promise<void> {
    return this.#change(() => this.#files.rename(from, to));
  }

  remove(path: string): Promise<void> {
    return this.#change(() => this.#files.remove(path));
  }

  syncFolder(path: string): Promise<void> {
    return this.#files.syncFolder(path);
  }

  space(): Promise<DiskSpace> {
    return this.#files.space();
  }

  async #change<T>(change: () => Promise<T>): Promise<T> {
    while (this.#paused !== undefined) await this.#paused;
    this.#runningChanges += 1;
    try {
      return await change();
    } finally {
      this.#runningChanges -= 1;
      if (this.#runningChanges === 0) this.#onIdle?.();
    }
  }

  /** Opens the manifest and every file of every log. If one fails to open, the others are closed again. */
  async #openAll(): Promise<readonly SnapshotFile[]> {
    const files = this.#files;
    // A listing reports directories with the size 0.
    const directories = (await files.list('logs')).filter(({ bytes }) => bytes === 0).map(({ name }) => `logs/${name}`);
    const segments = await Promise.all(
      directories.map(async (directory) =>
        (await files.list(directory)).map(({ name, bytes }) => ({ name: `${directory}/${name}`, bytes })),
      ),
    );
    const entries = [...(await files.list('')).filter(({ name }) => name === 'scalebus.json'), ...segments.flat()];
    const results = await Promise.allSettled(
      entries.map(async ({ name, bytes }) => ({ path: name, bytes, file: await files.open(name, 'read') })),
    );
    const opened = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
    const failed = results.find((result) => result.status === 'rejected');
    if (failed === undefined) return opened;
    await Promise.all(opened.map(({ file }) => file.close()));
    throw failed.reason;
  }
}
