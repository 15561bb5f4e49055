import type { StreamGap } from '../api.js';
import { findLifeFork, type Life } from '../lives/log-lives.js';
import type { ChunkSource, ReadRequest, StreamHost } from '../stream-host.js';

/** What one reading has got, and from which history. */
interface PastReading {
  readonly lives: readonly Life[];
  readonly first: number;
  next: number;
}

const readingsMax = 64;

/**
 * The last readings of a stream whose halves can merge. A reader that goes on from the next sequence may now ask the other half, which has other
 * records before that sequence.
 */
export class PastReadings {
  readonly #readings: PastReading[] = [];

  /** Begins a reading, and tells of the records that it leaves out in this way. */
  async open(host: StreamHost, request: ReadRequest, onGap: (gap: StreamGap) => void): Promise<ChunkSource> {
    const { lives } = await host.sourceInfo(request.stream);
    if (lives === undefined) return host.read(request);
    const first = request.from.kind === 'sequence' ? request.from.sequence : 0;
    const earlier =
      this.#readings.findLast(({ next }) => next === first) ??
      this.#readings.findLast((one) => one.first < first && first < one.next);
    const fork = earlier === undefined ? first : findLifeFork(earlier.lives, lives);
    if (fork < first) onGap({ from: fork, to: first, reason: 'merged' });
    const source = await host.read(request);
    const reading = { lives, first, next: first };
    if (this.#readings.push(reading) > readingsMax) this.#readings.shift();
    return {
      next: async () => {
        const chunk = await source.next();
        reading.next = chunk?.next ?? reading.next;
        return chunk;
      },
      close: () => source.close(),
    };
  }
}
