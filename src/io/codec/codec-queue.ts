import type { Clock } from '../../base/clock.js';
import { perClock } from '../../base/time/per-clock.js';
import { type Sliced, SliceQueue } from '../../base/time/slices.js';
import type { Codec } from './api.js';
import { isHeavy } from './known-bytes.js';

/** The long values of one node are written and read one after the other, so only one has an unfinished result in memory. */
export const findCodecQueue: (clock: Clock) => SliceQueue = perClock((clock) => new SliceQueue(clock));

/** Runs the first slice of a work now, and the others in that queue. So a short work needs no promise. */
export function finishSoon<Result>(clock: Clock, work: Sliced<Result>): Result | Promise<Result> {
  const first = work.next();
  return first.done === true ? first.value : findCodecQueue(clock).run(work);
}

/** Encodes a heavy value in slices; it MUST NOT change meanwhile. Returns `undefined` if the value is light, or if the codec cannot pause. */
export function encodeLater(clock: Clock, codec: Codec, value: unknown): Promise<Uint8Array> | undefined {
  const work = isHeavy(value) ? codec.encodeInSlices?.(value) : undefined;
  return work && findCodecQueue(clock).run(work);
}
