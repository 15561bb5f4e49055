import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { checkInteger } from '../../base/option-checks.ts';
import type { DirectoryPause } from '../../io/storage/snapshot-files.ts';
import type { BackupFile, BackupRead } from '../../host/operations-service/operations-contract.ts';

/** Maximum pause of the writes. After it, they resume even if the command has died, and the backup fails. */
const pauseMaxMs = 3000;
/** Time after which a backup that nobody reads is ended, because its open files keep deleted data on the disk. */
const idleMaxMs = 120_000;
const backupsMax = 4;
const chunkBytes = 0x10_0000;

interface Backup extends DirectoryPause {
  cancelTimer: CancelTimer | undefined;
}

/**
 * The node's side of `scalebus backup`. `begin` pauses the writes to the data directory, and opens its files. Once all
 * nodes have paused, the command calls `resume`, reads the files in chunks, and calls `end`.
 */
export class BackupSource {
  readonly #backups = new Map<string, Backup>();
  readonly #clock: Clock;
  readonly #logger: Logger;

  constructor({ clock, logger }: { readonly clock: Clock; readonly logger: Logger }) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Pauses all writes, and lists the files. */
  async begin(id: string, pause: () => DirectoryPause): Promise<readonly BackupFile[]> {
    if (this.#backups.size >= backupsMax || this.#backups.has(id)) {
      throw new ClusterError('overloaded', 'other backups are running; try again later');
    }
    this.#backups.set(id, { ...pause(), cancelTimer: undefined });
    const files = await this.#renewTimeout(id, pauseMaxMs).files;
    return files.map(({ path, bytes }) => ({ path, bytes }));
  }

  /** Resumes the writes. Throws if the backup has already timed out. */
  resume(id: string): void {
    this.#renewTimeout(id, idleMaxMs).resume();
  }

  async read({ id, file: index, at }: BackupRead): Promise<Uint8Array> {
    this.resume(id);
    const found = (await this.#backups.get(id)?.files)?.at(index);
    if (found === undefined) throw new ClusterError('not-found', `the backup has no file ${index}`);
    checkInteger('at', at, 0, found.bytes);
    const chunk = new Uint8Array(Math.min(chunkBytes, found.bytes - at));
    if ((await found.file.read(chunk, at)) === chunk.length) return chunk;
    throw new ClusterError('disk-failed', `${found.path} has become shorter during the backup`);
  }

  async end(id: string): Promise<void> {
    const backup = this.#backups.get(id);
    if (backup === undefined) return;
    this.#backups.delete(id);
    backup.cancelTimer?.();
    backup.resume();
    try {
      await Promise.all((await backup.files).map(({ file }) => file.close()));
    } catch (error) {
      this.#logger.warn('the files of a backup could not be opened or closed', { error });
    }
  }

  async stop(): Promise<void> {
    await Promise.all(Array.from(this.#backups.keys(), (id) => this.end(id)));
  }

  /** Restarts the timeout of a backup, and returns the backup. Throws if it has ended. */
  #renewTimeout(id: string, durationMs: number): Backup {
    const backup = this.#backups.get(id);
    if (backup === undefined) {
      throw new ClusterError(
        'deadline-exceeded',
        'a node has ended the backup, because a step took too long; try again',
      );
    }
    backup.cancelTimer?.();
    backup.cancelTimer = this.#clock.setTimer(after(this.#clock.now(), durationMs), () => void this.end(id));
    return backup;
  }
}
