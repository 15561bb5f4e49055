import type { OpenStream } from '../cluster/rpc/serving/call-drain.ts';
import type { Clock } from '../base/clock.ts';
import { ClusterError } from '../base/errors.ts';
import type { Logger } from '../base/logger.ts';

/** How long streams may continue during a shutdown: in total, and without an item. */
interface StreamLimits {
  readonly drainMs: number;
  readonly idleMs: number;
}

/**
 * Decides when a shutdown ends the streaming RPC calls that this node serves and that have no deadline. (They are
 * unrelated to the streams that are recorded on disk.) An active stream may be an export, so it gets the whole time of
 * the option `drain`. An idle stream may be waiting for events that this node no longer receives, so its reader is
 * better served by another node.
 */
export class StreamDrain {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #idleMs: number;
  readonly #endsAt: number;
  /**
   * The streams that were seen open during the stop, with their last activity. A stream stays here after it has ended,
   * so that `close` can wait for the generator or Observable behind it to finish its cleanup.
   */
  readonly #seen = new Map<OpenStream, { readonly itemCount: number; readonly activeAt: number }>();
  readonly #listOpen: () => readonly OpenStream[];
  #hasLogged = false;

  constructor(
    { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
    { drainMs, idleMs }: StreamLimits,
    listOpen: () => readonly OpenStream[],
  ) {
    this.#clock = clock;
    this.#logger = logger;
    this.#idleMs = idleMs;
    this.#endsAt = clock.now() + drainMs;
    this.#listOpen = listOpen;
    this.list();
  }

  /** The remaining `drain` time. */
  get leftMs(): number {
    return this.#endsAt - this.#clock.now();
  }

  /** Returns the open streams, and notes which of them were active since the last call. */
  list(): readonly OpenStream[] {
    const open = this.#listOpen();
    const activeAt = this.#clock.now();
    for (const stream of open) {
      const { itemCount, credit } = stream;
      // A stream without credit (its reader has requested no more items) is waiting for a slow reader, so it counts as
      // active.
      if (credit <= 0 || this.#seen.get(stream)?.itemCount !== itemCount) {
        this.#seen.set(stream, { itemCount, activeAt });
      }
    }
    return open;
  }

  /** Ends the chosen streams that have been idle for `idleMs`. */
  endIdle(isChosen: (stream: OpenStream) => boolean): void {
    const now = this.#clock.now();
    for (const stream of this.list().filter(isChosen)) {
      if (now < (this.#seen.get(stream)?.activeAt ?? now) + this.#idleMs) continue;
      const text = 'the shutdown ends idle streaming calls: give them a timeout if they must finish';
      if (!this.#hasLogged) this.#logger.info(text, { idleMs: this.#idleMs });
      this.#hasLogged = true;
      stream.refuse(
        new ClusterError(
          'stopped',
          'the serving node stops, and the stream was idle: call again, or give the call a timeout',
        ),
      );
    }
  }

  /** Ends the chosen streams. Resolves when the generators or Observables of all ended streams have closed. */
  close(isChosen: (stream: OpenStream) => boolean): Promise<unknown> {
    for (const stream of this.list().filter(isChosen)) {
      stream.refuse(new ClusterError('stopped', 'the serving node stops: call again'));
    }
    const seen = [...this.#seen.keys()];
    const remainingOpen = new Set(this.#listOpen().filter((stream) => !isChosen(stream)));
    for (const stream of seen) if (!remainingOpen.has(stream)) this.#seen.delete(stream);
    return Promise.allSettled(seen.map((stream) => Promise.resolve(stream.closing)));
  }
}
