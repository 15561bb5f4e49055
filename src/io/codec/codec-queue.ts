/**
 * Keeps the encoding and decoding of long values from blocking the event loop. Such a task is a generator that yields
 * after every few milliseconds of work (a slice), and other events run between its slices.
 */
import type { Clock } from '../../base/clock.ts';
import { perClock } from '../../base/time/per-clock.ts';
import { type Sliced, SliceQueue } from '../../base/time/slices.ts';
import type { Codec } from './api.ts';
import { isHeavy } from './known-bytes.ts';

/**
 * Returns the queue in which a node encodes and decodes its long values one at a time, so that only one has a partial
 * result in memory.
 */
export const findCodecQueue: (clock: Clock) => SliceQueue = perClock((clock) => new SliceQueue(clock));

/**
 * Runs the first slice of a task synchronously, and the rest in the codec queue. A short task thus needs no promise.
 */
export function finishSoon<Result>(clock: Clock, work: Sliced<Result>): Result | Promise<Result> {
  const first = work.next();
  return first.done === true ? first.value : findCodecQueue(clock).run(work);
}

/**
 * Encodes a heavy value, which is one that takes more than 2 MiB of heap, in slices. The value MUST NOT change
 * meanwhile. Returns `undefined` if the value is not heavy, or if the codec has no `encodeInSlices`.
 */
export function encodeLater(clock: Clock, codec: Codec, value: unknown): Promise<Uint8Array> | undefined {
  const work = isHeavy(value) ? codec.encodeInSlices?.(value) : undefined;
  return work && findCodecQueue(clock).run(work);
}
