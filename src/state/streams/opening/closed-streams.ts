import { after, type CancelTimer } from '../../../core/clock.js';
import { ClusterError } from '../../../core/errors.js';
import type { LocalStreamsParts } from '../stream-context.js';

type ClosedStreamsParts = Pick<LocalStreamsParts, 'clock' | 'concerns' | 'logger'>;

const retryMs = 2000;

/** The streams that were closed for a change, and that the disk has not let open again. */
export class ClosedStreams {
  readonly #parts: ClosedStreamsParts;
  readonly #waiting = new Map<string, { readonly cancel: CancelTimer; readonly clear: () => void }>();
  #isStopped = false;

  constructor(parts: ClosedStreamsParts) {
    this.#parts = parts;
  }

  /** Reports the error, and calls `open` until it resolves. */
  retry(name: string, error: unknown, open: () => Promise<unknown>): void {
    if (this.#isStopped) return;
    const { clock, concerns, logger } = this.#parts;
    const earlier = this.#waiting.get(name);
    earlier?.cancel();
    if (earlier === undefined) logger.error('a stream cannot be opened, and is tried again', { stream: name, error });
    const clear = concerns.raise({
      kind: 'stopped',
      subject: `stream ${name}`,
      message: `The stream cannot be opened: ${ClusterError.from(error, 'internal').message}`,
      remedy: 'Check the disk and the limit of open files. The stream then goes on by itself.',
    });
    const cancel = clock.setTimer(after(clock.now(), retryMs), () => {
      open().then(
        () => this.#end(name),
        (next: unknown) => this.retry(name, next, open),
      );
    });
    this.#waiting.set(name, { cancel, clear });
  }

  stop(): void {
    this.#isStopped = true;
    for (const name of this.#waiting.keys()) this.#end(name);
  }

  #end(name: string): void {
    const waiting = this.#waiting.get(name);
    this.#waiting.delete(name);
    waiting?.cancel();
    waiting?.clear();
  }
}
