import type { StreamGap } from '../api.ts';
import { findGenerationFork, type LogGeneration } from '../generations/log-generations.ts';
import type { ChunkSource, ReadRequest, StreamHost } from '../stream-host.ts';

/** The range of sequences that one reading has returned, and the generations of the log from which they came. */
interface PastReading {
  readonly generations: readonly LogGeneration[];
  readonly first: number;
  next: number;
}

const readingsMax = 64;

/**
 * Detects that a reader would silently skip records after a network partition. A stream that is not strict can have a
 * leader on each side, and the two use the same sequences for different records. A reader that continues from its next
 * sequence may now reach the other leader.
 *
 * So this class remembers the recent _readings_ (calls of `read`) on this node, each with the generations of the log
 * that it read. A generation identifies the records of one opening of a log, so comparing them shows where two logs
 * diverge.
 */
export class PastReadings {
  readonly #readings: PastReading[] = [];

  /**
   * Opens a reading. One that starts within or at the end of a remembered reading is taken to continue it. If the two
   * logs diverge before that start, the reader has never seen the current log's records between those two points, so
   * they are reported as a `merged` gap.
   */
  async open(host: StreamHost, request: ReadRequest, onGap?: (gap: StreamGap) => void): Promise<ChunkSource> {
    const { lives: generations } = await host.sourceInfo(request.stream);
    // 0 stands for a start that is not a sequence, which continues no earlier reading.
    const first = request.from.kind === 'sequence' ? request.from.sequence : 0;
    const continued =
      this.#readings.findLast(({ next }) => next === first) ??
      this.#readings.findLast((one) => one.first < first && first < one.next);
    const firstDivergent = continued === undefined ? first : findGenerationFork(continued.generations, generations);
    if (firstDivergent < first) onGap?.({ from: firstDivergent, to: first, reason: 'merged' });
    const source = await host.read(request);
    const reading = { generations, first, next: first };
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
