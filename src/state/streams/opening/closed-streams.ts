import { after, type CancelTimer } from '../../../core/clock.js';
import { ClusterError } from '../../../core/errors.js';
import { storedOrUnknown } from '../stored-or-unknown.js';
import type { LocalStreamsParts } from '../stream-context.js';

type ClosedStreamsParts = Pick<LocalStreamsParts, 'clock' | 'concerns' | 'logger'>;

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
  #isStopped = false;

  constructor(parts: ClosedStreamsParts) {
    this.#parts = parts;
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
    throw new ClusterError('disk-failed', `the files of the removed stream ${name} are not deleted yet`, {
      ran: false,
    });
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
