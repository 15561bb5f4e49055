import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { findTimesInZone, type Offsets, toTimeInZone } from '../../../base/time/zone-offsets.ts';

/**
 * The last reading (timestamped message) of a device. `timeMs` is its UTC time, and `stepMs` is its distance from the
 * previous reading, which predicts the time of the next one.
 */
interface LastReading {
  readonly timeMs: number;
  readonly stepMs: number;
  readonly arrivedMs: number;
}

const hourMs = 3_600_000;
/** Readings are tracked only within this distance of the moment at which the clocks go back. */
const nearMs = 4 * hourMs;
/** A reading whose time is this close to its arrival counts as live. */
const liveMs = 300_000;
/** Readings that arrive less than this far apart count as a backlog that the device is uploading. */
const burstMs = 5000;
/** Max tracked devices. For an evicted device, only the time of arrival resolves the ambiguity. */
const devicesMax = 100_000;

/**
 * Converts the local times of devices to UTC. When daylight saving time ends, one hour occurs twice. The time of
 * arrival and the earlier readings of the device then decide which occurrence is meant.
 */
export class LocalTimes {
  readonly #lastReadings = new BoundedMap<string, LastReading>(devicesMax);
  /** Caches the result of `#isNearChange` for the last hour seen in each zone, because looking up an offset is slow. */
  readonly #hours = new WeakMap<Offsets, { readonly hour: number; readonly isNear: boolean }>();

  /** Returns the UTC time of a reading. `clockMs` is the time on the device's local clock, parsed as if it were UTC. */
  toUtc(device: string, clockMs: number, offsetAt: Offsets, nowMs: number): number {
    const firstMs = toTimeInZone(clockMs, offsetAt);
    if (!this.#isNearChange(firstMs, offsetAt)) return firstMs;
    const stored = this.#lastReadings.get(device);
    const last = stored !== undefined && Math.abs(stored.timeMs - firstMs) < nearMs ? stored : undefined;
    // An unambiguous local time has only one occurrence, so `secondMs` then equals `firstMs`.
    const [, secondMs = firstMs] = findTimesInZone(clockMs, offsetAt);
    const timeMs = isSecondOccurrence(firstMs, secondMs, last, nowMs) ? secondMs : firstMs;
    const stepMs = timeMs - (last?.timeMs ?? timeMs);
    // A step of more than about an hour is a gap in the readings, and predicts nothing.
    this.#lastReadings.set(device, {
      timeMs,
      stepMs: Math.abs(stepMs) > hourMs + liveMs ? 0 : stepMs,
      arrivedMs: nowMs,
    });
    return timeMs;
  }

  /** Whether the clocks go back within `nearMs` of this time. */
  #isNearChange(timeMs: number, offsetAt: Offsets): boolean {
    const hour = Math.floor(timeMs / hourMs);
    const cached = this.#hours.get(offsetAt);
    if (cached?.hour === hour) return cached.isNear;
    const isNear = offsetAt(timeMs - nearMs) > offsetAt(timeMs + nearMs);
    this.#hours.set(offsetAt, { hour, isNear });
    return isNear;
  }
}

/** Whether an ambiguous local time means its second occurrence. */
function isSecondOccurrence(firstMs: number, secondMs: number, last: LastReading | undefined, nowMs: number): boolean {
  const middleMs = (firstMs + secondMs) / 2;
  // The second occurrence would still lie in the future.
  if (nowMs < middleMs) return false;
  const isBacklog = last !== undefined && nowMs - last.arrivedMs < burstMs;
  // A single reading that arrives at about the time of the second occurrence is live.
  if (!isBacklog && Math.abs(nowMs - secondMs) <= liveMs) return true;
  // Otherwise choose the occurrence that is closer to the time predicted from the previous reading.
  return last !== undefined && last.timeMs + last.stepMs >= middleMs;
}
