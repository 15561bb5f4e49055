import { BoundedMap } from '../../../base/collections/bounded-map.js';
import { findTimesInZone, type Offsets, toTimeInZone } from '../../../base/time/zone-offsets.js';

/** The last reading of a device, and its distance from the one before. */
interface LastReading {
  readonly timeMs: number;
  readonly stepMs: number;
  readonly arrivedMs: number;
}

const hourMs = 3_600_000;
/** Readings are remembered only this close to a change of the clocks. */
const nearMs = 4 * hourMs;
/** A reading this close to its arrival was measured just now. */
const liveMs = 300_000;
/** Readings that arrive faster than this are a backlog. */
const burstMs = 5000;
/** For a device that was forgotten, only the arrival decides. */
const devicesMax = 100_000;

/** Converts the local times of devices. In the hour that occurs twice, the arrival or the earlier readings of the device tell which one is meant. */
export class LocalTimes {
  readonly #last = new BoundedMap<string, LastReading>(devicesMax);
  /** For the last hour that was seen in each zone, because finding an offset is slow. */
  readonly #hours = new WeakMap<Offsets, { readonly hour: number; readonly isNear: boolean }>();

  /** `clockMs` is what the clock of the device shows, read as UTC. */
  take(device: string, clockMs: number, offsetAt: Offsets, nowMs: number): number {
    const firstMs = toTimeInZone(clockMs, offsetAt);
    if (!this.#isNearChange(firstMs, offsetAt)) return firstMs;
    const known = this.#last.get(device);
    const last = known !== undefined && Math.abs(known.timeMs - firstMs) < nearMs ? known : undefined;
    const [, secondMs = firstMs] = findTimesInZone(clockMs, offsetAt);
    const timeMs = isSecond(firstMs, secondMs, last, nowMs) ? secondMs : firstMs;
    const stepMs = timeMs - (last?.timeMs ?? timeMs);
    this.#last.set(device, { timeMs, stepMs: Math.abs(stepMs) > hourMs + liveMs ? 0 : stepMs, arrivedMs: nowMs });
    return timeMs;
  }

  #isNearChange(timeMs: number, offsetAt: Offsets): boolean {
    const hour = Math.floor(timeMs / hourMs);
    const known = this.#hours.get(offsetAt);
    if (known?.hour === hour) return known.isNear;
    const isNear = offsetAt(timeMs - nearMs) > offsetAt(timeMs + nearMs);
    this.#hours.set(offsetAt, { hour, isNear });
    return isNear;
  }
}

function isSecond(firstMs: number, secondMs: number, last: LastReading | undefined, nowMs: number): boolean {
  const middleMs = (firstMs + secondMs) / 2;
  if (nowMs < middleMs) return false;
  const isBacklog = last !== undefined && nowMs - last.arrivedMs < burstMs;
  if (!isBacklog && Math.abs(nowMs - secondMs) <= liveMs) return true;
  return last !== undefined && last.timeMs + last.stepMs >= middleMs;
}
