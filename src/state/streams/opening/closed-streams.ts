import { after, type CancelTimer } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { Listeners } from '../../../base/listeners.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import { waitUntil } from '../../../base/time/waiting.ts';
import type { StateChange, StateTable } from '../../../io/storage/state-store.ts';
import { logName, repairsLogName } from '../definition.ts';
import { storedOrUnknown } from '../stored-or-unknown.ts';
import type { LocalStreamsParts } from '../stream-context.ts';
import { ListedRemovals } from './listed-removals.ts';
import { heldTable, listStateDeletions, streamsTable } from './stream-rows.ts';

type ClosedStreamsParts = Pick<LocalStreamsParts, 'clock' | 'concerns' | 'logger' | 'logs' | 'store' | 'sinks'>;

/** The operation that is retried for the files of a closed stream. */
type Operation = 'opened' | 'deleted';

/** A pending retry. `cancel` stops its timer, and `clear` clears its warning. */
interface PendingRetry {
  readonly goal: Operation;
  readonly error: unknown;
  readonly cancel: CancelTimer;
  readonly clear: () => void;
}

const retryMs = 2000;
/**
 * How long `whenDeleted` waits. After a full disk, the storage accepts writes again within 5 s of the files being
 * deleted, and the rows are deleted by the next retry.
 */
const deletionWaitMs = 5000 + retryMs;

/**
 * Finishes the work on a stream that this node has closed, either to reopen it with a new definition or to delete it.
 * If the disk refuses that, it raises a warning and retries.
 *
 * A stream consists of log files with its records, and rows in the node's state store with its definition and
 * consumers. A removal deletes both, and a tombstone row lets it resume after a restart.
 */
export class ClosedStreams {
  /** The removed streams that the registry may still list as receivers of device reports. */
  readonly listedRemovals: ListedRemovals;
  readonly #parts: ClosedStreamsParts;
  readonly #retries = new Map<string, PendingRetry>();
  /** Tombstones of removed unreplicated streams that may still have files. The value is the id of the log. */
  readonly #removals: StateTable;
  /** The first attempt of each deletion in progress. These promises never reject. */
  readonly #firstAttempts = new Map<string, Promise<unknown>>();
  readonly #onRetryEnded = new Listeners<void>();
  #isStopped = false;

  constructor(parts: ClosedStreamsParts) {
    this.#parts = parts;
    this.listedRemovals = new ListedRemovals(parts);
    this.#removals = parts.store.table('stream removals');
  }

  /**
   * Replaces all rows of an unreplicated stream with a tombstone. If that write fails, the rows stay until the files
   * are deleted, so that no new stream with this name inherits the files.
   */
  noteRemoval(name: string, logId: string): void {
    const { store, logger } = this.#parts;
    try {
      store.write([...this.#listDeletions(name), { table: this.#removals.name, key: name, value: textToBytes(logId) }]);
    } catch (error) {
      logger.debug('the removal of a stream would not continue after a restart', { stream: name, error });
    }
  }

  /**
   * Waits until `closing` has settled, and then deletes the files of a removed stream, and after them its rows. Rejects
   * only if the files cannot be deleted. A failure with the rows is retried in the background, and `whenDeleted` waits
   * for that.
   */
  async delete(name: string, closing?: Promise<void>): Promise<void> {
    const firstAttempt = this.#tryDelete(name, closing).finally(() => this.#firstAttempts.delete(name));
    this.#firstAttempts.set(name, Promise.allSettled([firstAttempt]));
    await firstAttempt;
  }

  /** Resolves when the first attempt of a deletion has ended. */
  async whenTried(name: string): Promise<void> {
    await this.#firstAttempts.get(name);
  }

  /** Waits for a `delete` to complete. Rejects if the deletion of the rows is not stored in time. */
  async whenDeleted(name: string): Promise<void> {
    const isDone = (): boolean => !this.isDeleting(name);
    await waitUntil(this.#parts.clock, deletionWaitMs, isDone, (done) => this.#onRetryEnded.add(done));
    if (this.#isStopped) {
      throw new ClusterError('unavailable', `the node stops while it removes stream ${name}`, { ran: true });
    }
    if (!isDone()) throw unstoredRemovalError(name, this.#retries.get(name)?.error);
  }

  /**
   * Resumes the removals that the previous run did not finish. `isUsed` returns true for a name that belongs to an
   * existing stream, whose tombstone is only dropped.
   */
  async resume(isUsed: (name: string) => boolean): Promise<void> {
    const resume = async ([name, logId]: readonly [string, Uint8Array]): Promise<void> =>
      !isUsed(name) && (await this.#isRemovedLog(name, bytesToText(logId)))
        ? this.delete(name)
        : this.#removals.delete(name);
    // A deletion that fails is reported and retried.
    await Promise.allSettled([...this.#removals.entries()].map(resume));
  }

  /**
   * Awaits `firstAttempt`. If it fails, this rejects with its error, raises a warning, and calls `retry` in the
   * background until that succeeds.
   */
  async retryOnFailure(
    name: string,
    goal: Operation,
    firstAttempt: Promise<unknown>,
    retry: () => Promise<unknown>,
  ): Promise<void> {
    // The retries may still succeed, so the error must not claim that nothing has changed.
    await storedOrUnknown(firstAttempt).catch((error: unknown) => {
      this.#scheduleRetry(name, goal, error, retry);
      throw error;
    });
  }

  isDeleting(name: string): boolean {
    return this.#firstAttempts.has(name) || this.#retries.get(name)?.goal === 'deleted';
  }

  /** Throws while a new stream of this name would begin with the records of a removed one. */
  checkDeleted(name: string): void {
    if (!this.isDeleting(name)) return;
    const message = `the removal of the earlier stream ${name} is not finished: check the disk, and try again`;
    throw new ClusterError('disk-failed', message, { ran: false });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.listedRemovals.stop();
    for (const name of this.#retries.keys()) this.#endRetry(name);
    await Promise.all(this.#firstAttempts.values());
  }

  async #tryDelete(name: string, closing: Promise<void> | undefined): Promise<void> {
    const { logs, store } = this.#parts;
    const deleteFiles = async (): Promise<void> => {
      await logs.remove(logName(name));
      await logs.remove(repairsLogName(name));
    };
    const deleteRows = async (): Promise<void> => {
      store.write(this.#listDeletions(name));
      await store.stored();
    };
    const retry = (): Promise<void> => deleteFiles().then(deleteRows);
    // Store the tombstone before deleting the files, but ignore failures: a full disk has space only once the files are
    // gone.
    await Promise.allSettled([closing, store.stored()]);
    await this.retryOnFailure(name, 'deleted', deleteFiles(), retry);
    await deleteRows().catch((error: unknown) => this.#scheduleRetry(name, 'deleted', error, retry));
  }

  #listDeletions(key: string): readonly StateChange[] {
    // These tables have the definitions of unreplicated streams, those of replicated ones, and the tombstones.
    const rows = [streamsTable, heldTable, this.#removals.name].map((table) => ({ table, key }));
    return [...listStateDeletions(this.#parts.store, key), ...rows];
  }

  /**
   * Checks that the files belong to the removed log. A corrupt store may have an old tombstone, while the files belong
   * to a newer stream of that name.
   */
  async #isRemovedLog(name: string, logId: string): Promise<boolean> {
    const { logs, store } = this.#parts;
    // `damageId` is set only if the store has ever been found corrupt.
    if (store.damageId === undefined) return true;
    const log = await logs.open(logName(name));
    await Promise.allSettled([log.close()]);
    return log.id === logId || log.bytes === 0;
  }

  #scheduleRetry(name: string, goal: Operation, error: unknown, retry: () => Promise<unknown>): void {
    if (this.#isStopped) return;
    const { clock, concerns: health, logger } = this.#parts;
    const previousRetry = this.#retries.get(name);
    previousRetry?.cancel();
    if (previousRetry?.goal !== goal) {
      logger.error(`a stream cannot be ${goal}, and is retried`, { stream: name, error });
    }
    const clear = health.raise({
      kind: 'stopped',
      subject: `stream ${name}`,
      message: `The stream cannot be ${goal}: ${ClusterError.from(error, 'internal').message}`,
      remedy: 'Check the disk and the limit of open files. The node retries by itself.',
    });
    const cancel = clock.setTimer(after(clock.now(), retryMs), () => {
      retry().then(
        () => this.#endRetry(name),
        (next: unknown) => this.#scheduleRetry(name, goal, next, retry),
      );
    });
    this.#retries.set(name, { goal, error, cancel, clear });
  }

  #endRetry(name: string): void {
    const waiting = this.#retries.get(name);
    this.#retries.delete(name);
    waiting?.cancel();
    waiting?.clear();
    this.#onRetryEnded.tell();
  }
}

/** The error for a removal that has freed the space, but that a restart could still undo. */
export function unstoredRemovalError(name: string, cause: unknown): ClusterError {
  const message = `the files of stream ${name} are deleted, but its removal is not stored yet: check the disk, or free up more space. The node retries by itself`;
  return new ClusterError(ClusterError.from(cause, 'disk-failed').code, message, { cause, ran: true });
}
