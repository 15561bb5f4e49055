import { CancelSource } from '../../../base/cancel.ts';
import type { Clock } from '../../../base/clock.ts';
import { isFailover } from '../../../base/failures.ts';
import { retry } from '../../../base/time/retry.ts';
import type { Chunk } from '../machine/chunk.ts';
import type { ChunkSource } from '../stream-host.ts';

/** How long a reader waits for the next leader. It outlasts the 20 s for which an append waits. */
const failoverWaitMs = 25_000;
/** An attempt that lasted this long had a leader, so its failure begins a new wait. */
const healthyAttemptMs = 5000;

export interface ResumingParts {
  readonly clock: Clock;
  /** Opens a source at the current leader: at `position`, or at the reader's start if there has been no chunk yet. */
  readonly open: (position: number | undefined) => Promise<ChunkSource>;
  /** Only a replicated stream can get another leader. */
  readonly isReplicated: () => boolean;
}

/**
 * The source of one `stream.read()`. It is opened by the first call of `next`. If the leader of a replicated stream
 * stops, fails or hands the stream over, the read continues at the next leader, after the last chunk.
 */
export class ResumingSource implements ChunkSource {
  readonly #parts: ResumingParts;
  readonly #closed = new CancelSource();
  #source: ChunkSource | undefined;
  #position: number | undefined;

  constructor(parts: ResumingParts) {
    this.#parts = parts;
  }

  next(): Promise<Chunk | undefined> {
    const { clock, isReplicated } = this.#parts;
    let untilMs = clock.now() + failoverWaitMs;
    const plan = {
      budget: 'streams',
      pause: 100,
      isIdempotent: true,
      untilMs: () => untilMs,
      wake: (done: () => void) => this.#closed.listen(done),
      classify: (error: unknown) => (isFailover(error) && isReplicated() ? 'unknown' : 'final'),
    } as const;
    return retry(clock, plan, async () => {
      const startMs = clock.now();
      try {
        return await this.#readChunk();
      } catch (error) {
        this.#source?.close();
        this.#source = undefined;
        if (clock.now() - startMs > healthyAttemptMs) untilMs = clock.now() + failoverWaitMs;
        throw error;
      }
    });
  }

  close(): void {
    this.#closed.cancel();
    this.#source?.close();
  }

  async #readChunk(): Promise<Chunk | undefined> {
    if (!this.#closed.cancelled) this.#source ??= await this.#parts.open(this.#position);
    if (this.#closed.cancelled) {
      // `close` may have been called while the source was being opened.
      this.#source?.close();
      return undefined;
    }
    const chunk = await this.#source?.next();
    this.#position = chunk?.next ?? this.#position;
    return chunk;
  }
}
