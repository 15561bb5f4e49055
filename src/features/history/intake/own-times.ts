import { BoundedMap } from '../../../base/collections/bounded-map.js';
import { hashText } from '../../../base/hash.js';

/** The last time of each series, by its hash: a commit must not keep the name of a removed device. A collision only makes a time later. */
export type LastTimes = readonly (readonly [hash: number, timeMs: number])[];

/** The times of a burst run ahead of those of its records by this much at most, as in a gateway. */
const aheadMaxMs = 10_000;
const seriesMax = 100_000;
/** Every commit has them. */
const savedMax = 1000;
/** More than a bridge has in flight. */
const idsMax = 100_000;

/** The time of an event that brings none. */
export interface OwnTime {
  readonly timeMs: number;
  /** False if the burst is too long, so that the event replaces an earlier one. */
  readonly isFree: boolean;
}

/**
 * The times of events that bring none. A reading replaces that of the same time, so the events of a burst get a millisecond each.
 * The times follow from the order of the records alone: a reader that begins with the result of `save` finds the same ones again.
 */
export class OwnTimes {
  readonly #last = new BoundedMap<number, number>(seriesMax);
  readonly #ofId = new BoundedMap<string, number>(idsMax);
  #recordedMs = -Infinity;

  constructor(saved: LastTimes = []) {
    for (const [hash, timeMs] of saved) this.#last.set(hash, timeMs);
  }

  /** A `series` is what a later event would replace, such as a property of a device. An event with a known `id` gets its time again. */
  take(series: readonly string[], recordedMs: number, id?: string): OwnTime {
    const knownMs = id === undefined ? undefined : this.#ofId.get(id);
    if (knownMs !== undefined) return { timeMs: knownMs, isFree: true };
    const endMs = recordedMs + aheadMaxMs;
    const hashes = series.map((one) => hashText(one));
    let freeMs = recordedMs;
    for (const hash of hashes) {
      const lastMs = this.#last.get(hash) ?? -Infinity;
      // Only a clock that was set back, or the late record of an edge, finds a time beyond the limit.
      if (lastMs <= endMs) freeMs = Math.max(freeMs, lastMs + 1);
    }
    const timeMs = Math.min(freeMs, endMs);
    for (const hash of hashes) this.#last.set(hash, timeMs);
    if (id !== undefined) this.#ofId.set(id, timeMs);
    this.#recordedMs = recordedMs;
    return { timeMs, isFree: timeMs === freeMs };
  }

  /** The series whose burst may go on. Of too many, those stay that are furthest ahead. */
  save(): LastTimes {
    const open = [...this.#last].filter(([, timeMs]) => timeMs >= this.#recordedMs);
    return open.length > savedMax ? open.toSorted((left, right) => right[1] - left[1]).slice(0, savedMax) : open;
  }
}
