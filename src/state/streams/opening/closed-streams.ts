import { after, type CancelTimer } from '../../../core/clock.js';
import { ClusterError } from '../../../core/errors.js';
import type { StateTable } from '../../../io/storage/state-store.js';
import { logName } from '../definition.js';
import { storedOrUnknown } from '../stored-or-unknown.js';
import type { LocalStreamsParts } from '../stream-context.js';

type ClosedStreamsParts = Pick<LocalStreamsParts, 'clock' | 'concerns' | 'logger' | 'logs' | 'store'>;

/** What is to become of the files of a closed stream. */
type Goal = 'opened' | 'deleted';

interface Waiting {
  readonly goal: Goal;
  readonly cancel: CancelTimer;
  readonly clear: () => void;
}

const retryMs = 2000;

/** The streams that were closed for a change or a removal, which the disk has then refused. */
export class ClosedStreams {
  readonly #parts: ClosedStreamsParts;
  readonly #waiting = new Map<string, Waiting>();
  /** The names of removed streams that may still have files. */
  readonly #removals: StateTable;
  #isStopped = false;

  constructor(parts: ClosedStreamsParts) {
    this.#parts = parts;
    this.#removals = parts.store.table('stream removals');
  }

  /** Deletes the files of a removed stream, after `end` has closed it and forgotten its state. */
  delete(name: string, end?: () => Promise<void>): Promise<void> {
    const { logs, store, logger } = this.#parts;
    try {
      this.#removals.put(name, new Uint8Array(0));
    } catch (error) {
      logger.debug('the removal of a stream would not go on after a restart', { stream: name, error });
    }
    const run = async (): Promise<void> => {
      try {
        await end?.();
      } finally {
        // A full disk has room only when the files are gone.
        await logs.remove(logName(name));
      }
      this.#removals.delete(name);
      await store.stored();
    };
    return this.finish(name, 'deleted', run(), run);
  }

  /** Goes on with the removals of the last run. With a damaged store the files stay, because they may belong to a newer stream of that name. */
  async resume(isUsed: (name: string) => boolean): Promise<void> {
    const isIntact = this.#parts.store.damageId === undefined;
    const resume = async (name: string): Promise<void> =>
      isIntact && !isUsed(name) ? this.delete(name) : this.#removals.delete(name);
    // A deletion that fails is reported and tried again.
    await Promise.allSettled(Array.from(this.#removals.entries(), ([name]) => name).map(resume));
  }

  /** Settles like the first try. If that fails, it is reported, and `again` is called until it resolves. */
  async finish(name: string, goal: Goal, first: Promise<unknown>, again: () => Promise<unknown>): Promise<void> {
    await storedOrUnknown(first).catch((error: unknown) => {
      this.#retry(name, goal, error, again);
      throw error;
    });
  }

  isDeleting(name: string): boolean {
    return this.#waiting.get(name)?.goal === 'deleted';
  }

  /** Throws while a new stream of this name would begin with the records of a removed one. */
  checkDeleted(name: string): void {
    if (!this.isDeleting(name)) return;
    const text = `the files of the removed stream ${name} are not deleted yet: check the disk, and try again`;
    throw new ClusterError('disk-failed', text, { ran: false });
  }

  stop(): void {
    this.#isStopped = true;
    for (const name of this.#waiting.keys()) this.#end(name);
  }

  #retry(name: string, goal: Goal, error: unknown, again: () => Promise<unknown>): void {
    if (this.#isStopped) return;
    const { clock, concerns, logger } = this.#parts;
    const earlier = this.#waiting.get(name);
    earlier?.cancel();
    if (earlier?.goal !== goal) logger.error(`a stream cannot be ${goal}, and is tried again`, { stream: name, error });
    const clear = concerns.raise({
      kind: 'stopped',
      subject: `stream ${name}`,
      message: `The stream cannot be ${goal}: ${ClusterError.from(error, 'internal').message}`,
      remedy: 'Check the disk and the limit of open files. The node tries again by itself.',
    });
    const cancel = clock.setTimer(after(clock.now(), retryMs), () => {
      again().then(
        () => this.#end(name),
        (next: unknown) => this.#retry(name, goal, next, again),
      );
    });
    this.#waiting.set(name, { goal, cancel, clear });
  }

  #end(name: string): void {
    const waiting = this.#waiting.get(name);
    this.#waiting.delete(name);
    waiting?.cancel();
    waiting?.clear();
  }
}
