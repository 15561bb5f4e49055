import { readFile, stat } from 'node:fs/promises';
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError, errorText, withoutCode } from '../../base/errors.ts';
import { settleMs } from '../../base/limits.ts';
import type { Logger } from '../../base/logger.ts';
import { decodeTextFile } from '../../config/text-file.ts';

/**
 * Reloads files when they change. It polls their inode, size and change time, because file system events miss the
 * symlink swap with which certbot and Kubernetes renew files.
 *
 * A changed file is reloaded once two consecutive polls agree, so that a partly written file is not used. If a reload
 * fails, the previous value stays in effect.
 */
export class WatchedFiles {
  /** All instances in this process that are polling. A reload signal applies to all of them. */
  static readonly #running = new Set<WatchedFiles>();
  readonly clock: Clock;
  readonly #logger: Logger;
  readonly #watches: Watch[] = [];
  readonly #failures = new Map<readonly string[], unknown>();
  readonly #onStop: Array<() => void> = [];
  #cancel: CancelTimer | undefined;
  #isStopped = false;

  constructor({ clock, logger }: { readonly clock: Clock; readonly logger: Logger }) {
    this.clock = clock;
    this.#logger = logger;
  }

  /**
   * Reloads every watched file of this process immediately. Resolves with the paths that were reloaded; failures are
   * logged.
   */
  static async readAllNow(): Promise<readonly string[]> {
    const reads = [...WatchedFiles.#running].flatMap((files) =>
      files.#watches.map(async (watch) => {
        watch.polledStamp = await stampOf(watch.paths);
        return (await files.#reloadAndLog(watch)) ? watch.paths : [];
      }),
    );
    return [...new Set((await Promise.all(reads)).flat())];
  }

  /**
   * Calls `read` with the contents of the files, now and after each change. Resolves with a getter for the last
   * successful result. Rejects with `invalid-options`.
   *
   * `onSettled` is called when the files are assumed to be completely written: after the first read, after `reload`,
   * and when a changed file has been stable for `settleMs`.
   */
  async watch<T>(
    paths: readonly string[],
    read: (...contents: string[]) => T,
    onSettled?: () => void,
  ): Promise<() => T> {
    const stamp = await stampOf(paths);
    let value = await readFiles(paths, read);
    onSettled?.();
    const reload = async (): Promise<void> => {
      try {
        value = await readFiles(paths, read);
        this.#failures.delete(paths);
      } catch (error) {
        this.#failures.set(paths, error);
        throw error;
      }
    };
    const watch: Watch = { paths, reload, onSettled, loadedStamp: stamp, polledStamp: stamp, settlesAt: Infinity };
    if (paths.length > 0 && this.#watches.push(watch) === 1) this.#schedulePoll();
    return () => value;
  }

  /**
   * Reloads all files immediately. Rejects with `invalid-options`; files that cannot be read keep their previous value.
   */
  async reload(): Promise<void> {
    await Promise.all(this.#watches.map(({ reload, onSettled }) => reload().then(onSettled)));
  }

  /**
   * Returns the error of the last reload, if it failed. `paths` MUST be the same array object that was passed to
   * `watch`.
   */
  failuresOf(paths: readonly string[]): readonly unknown[] {
    return this.#failures.has(paths) ? [this.#failures.get(paths)] : [];
  }

  /** Calls `run` on `stop`, or immediately if already stopped. */
  onStop(run: () => void): void {
    if (this.#isStopped) run();
    else this.#onStop.push(run);
  }

  stop(): void {
    this.#isStopped = true;
    WatchedFiles.#running.delete(this);
    this.#cancel?.();
    for (const run of this.#onStop.splice(0)) run();
  }

  #schedulePoll(): void {
    if (this.#isStopped) return;
    WatchedFiles.#running.add(this);
    this.#cancel = this.clock.setTimer(after(this.clock.now(), pollIntervalMs), () => {
      void Promise.all(this.#watches.map((watch) => this.#pollWatch(watch))).then(() => this.#schedulePoll());
    });
  }

  async #pollWatch(watch: Watch): Promise<void> {
    const previousStamp = watch.polledStamp;
    watch.polledStamp = await stampOf(watch.paths);
    if (watch.polledStamp !== previousStamp) watch.settlesAt = Infinity;
    else if (this.clock.now() >= watch.settlesAt) {
      watch.settlesAt = Infinity;
      watch.onSettled?.();
    }
    // Wait until the stamp is stable, because a file that is still changing may be partly written.
    if (watch.polledStamp !== previousStamp || watch.polledStamp === watch.loadedStamp) return;
    await this.#reloadAndLog(watch);
  }

  async #reloadAndLog(watch: Watch): Promise<boolean> {
    watch.loadedStamp = watch.polledStamp;
    try {
      await watch.reload();
      watch.settlesAt = this.clock.now() + settleMs;
      this.#logger.info('changed files were read again', { files: watch.paths.join(', ') });
      return true;
    } catch (error) {
      this.#logger.error('a changed file cannot be used, so its earlier content still counts', { error });
      return false;
    }
  }
}

interface Watch {
  readonly paths: readonly string[];
  readonly reload: () => Promise<void>;
  readonly onSettled: (() => void) | undefined;
  /** When `onSettled` is due, or `Infinity` if it is not. */
  settlesAt: number;
  /** Stamp of the files at the last attempt to load them. */
  loadedStamp: string;
  /** Stamp of the files at the last poll. */
  polledStamp: string;
}

/**
 * Poll interval. A change takes effect at the second poll, so a user who is removed from a password file is revoked
 * within a second.
 */
const pollIntervalMs = 450;

/**
 * Returns the *stamp* of some files: a string that changes when any of them does. An unreadable file contributes its
 * error message.
 */
async function stampOf(paths: readonly string[]): Promise<string> {
  const stamps = paths.map((path) =>
    stat(path).then(({ ino, size, ctimeMs }) => `${ino} ${size} ${ctimeMs}`, errorText),
  );
  return (await Promise.all(stamps)).join();
}

/** Calls `read` once with the contents of the files. Rejects with `invalid-options`. */
export async function readFiles<T>(paths: readonly string[], read: (...contents: string[]) => T): Promise<T> {
  try {
    return read(...(await Promise.all(paths.map(readText))));
  } catch (cause) {
    const source = paths.join(', ') || 'a PEM text';
    throw new ClusterError('invalid-options', `${source}: ${withoutCode(errorText(cause))}`, { cause });
  }
}

async function readText(path: string): Promise<string> {
  const file = decodeTextFile(await readFile(path));
  if (file.kind === 'text') return file.text;
  throw new ClusterError('invalid-options', `line ${file.line}: expected ${file.expected}`);
}
