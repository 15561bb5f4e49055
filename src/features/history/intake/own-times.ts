import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { hashText } from '../../../base/hash.ts';

/**
 * The last time assigned to each series, in the form in which it is saved. Series are identified by the hash of their
 * name, because the name of a removed device must not stay on disk. A hash collision is harmless: it only makes an
 * assigned time slightly later.
 */
export type LastTimes = readonly (readonly [hash: number, timeMs: number])[];

/** How far the times assigned in a burst may run ahead of the time at which the events were recorded. */
const aheadMaxMs = 10_000;
const seriesMax = 100_000;
/** Maximum number of series that `save` returns. It is small because the result is written to disk often. */
const savedMax = 1000;
/**
 * Number of record ids that are remembered. A bridge that writes to a database converts a record again when it retries,
 * and the record must then get the same time. This is more than a bridge has in flight.
 */
const idsMax = 100_000;

/** The time assigned to an event that has none. */
export interface AssignedTime {
  readonly timeMs: number;
  /** False if the burst is too long, so that the event overwrites an earlier one. */
  readonly isUnique: boolean;
}

/**
 * Assigns timestamps to device events that have none, before a history stores them. A reading overwrites one with the
 * same time, so each event of a burst gets its own millisecond: three reports recorded at time t get t, t + 1 and t +
 * 2.
 *
 * The times are deterministic given the sequence of records. The embedded store writes the result of `save` with each
 * commit of its files, so a reader that resumes from there assigns the same times again.
 */
export class TimestampAssigner {
  /** The last time assigned to each series, by the hash of its name. */
  readonly #lastTimeBySeries = new BoundedMap<number, number>(seriesMax);
  /** The time assigned to each recent record, by its id. */
  readonly #timeByRecordId = new BoundedMap<string, number>(idsMax);
  /** Recording time of the last event that was given a time. */
  #recordedMs = -Infinity;

  constructor(saved: LastTimes = []) {
    for (const [hash, timeMs] of saved) this.#lastTimeBySeries.set(hash, timeMs);
  }

  /**
   * Assigns a time. A `series` is the unit in which a later event would overwrite this one, such as a property of a
   * device. An event with a known `id` gets the same time as before.
   */
  assign(series: readonly string[], recordedMs: number, id?: string): AssignedTime {
    const knownMs = id === undefined ? undefined : this.#timeByRecordId.get(id);
    if (knownMs !== undefined) return { timeMs: knownMs, isUnique: true };
    const endMs = recordedMs + aheadMaxMs;
    const hashes = series.map((one) => hashText(one));
    let firstUnusedMs = recordedMs;
    for (const hash of hashes) {
      const lastMs = this.#lastTimeBySeries.get(hash) ?? -Infinity;
      // A last time beyond `endMs` is not part of this burst, so ignore it. That happens after the clock was set back,
      // or when an old record arrives late from an edge.
      if (lastMs <= endMs) firstUnusedMs = Math.max(firstUnusedMs, lastMs + 1);
    }
    const timeMs = Math.min(firstUnusedMs, endMs);
    for (const hash of hashes) this.#lastTimeBySeries.set(hash, timeMs);
    if (id !== undefined) this.#timeByRecordId.set(id, timeMs);
    this.#recordedMs = recordedMs;
    return { timeMs, isUnique: timeMs === firstUnusedMs };
  }

  /** Returns the series whose burst may continue. If there are too many, those that are furthest ahead are kept. */
  save(): LastTimes {
    const ongoing = [...this.#lastTimeBySeries].filter(([, timeMs]) => timeMs >= this.#recordedMs);
    return ongoing.length > savedMax
      ? ongoing.toSorted((left, right) => right[1] - left[1]).slice(0, savedMax)
      : ongoing;
  }
}
