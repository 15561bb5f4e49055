import type { DeviceRef } from '../api/device.js';
import type { HistoryNotes } from '../api/history-notes.js';

/** What `ArrivalTimes` needs. */
export interface ArrivalDeps {
  /** Without it no product has a history. */
  readonly notes?: Pick<HistoryNotes, 'isOn' | 'isRecorded'> | undefined;
  /** Counts and logs a part of a message that is not used. */
  readonly reportDrop: (device: DeviceRef, why: string) => void;
}

/** The times of a burst run ahead of the clock by this much at most. */
const aheadMaxMs = 10_000;
const beyondText =
  'a report or event in the history, if the next one replaces it: the device sends more than one in a millisecond for too long, so let it send its own times';

/**
 * The times of messages that bring none. In a history, a reading replaces that of the same time, so the messages of a burst get a
 * millisecond each. Devices are known by name, because not each one has a session here.
 */
export class ArrivalTimes {
  readonly #deps: ArrivalDeps;
  /** The last time of each device. It leaves with the older table, when the clock has passed it. */
  #young = new Map<string, number>();
  #old = new Map<string, number>();
  #turnedMs = -Infinity;
  #nowMs = -Infinity;
  #isOn = false;

  constructor(deps: ArrivalDeps) {
    this.#deps = deps;
  }

  /** `key` is the same for all messages of the device. */
  take(device: DeviceRef, key: string, nowMs: number): number {
    if (nowMs !== this.#nowMs) this.#moveTo(nowMs);
    if (!this.#isOn) return nowMs;
    const timeMs = this.#follow(device, this.#young.get(key) ?? this.#old.get(key) ?? -Infinity, nowMs);
    this.#young.set(key, timeMs);
    return timeMs;
  }

  #follow(device: DeviceRef, lastMs: number, nowMs: number): number {
    const aheadMs = lastMs - nowMs;
    // Only a clock that was set back leaves a time beyond the limit.
    if (aheadMs < 0 || aheadMs > aheadMaxMs || this.#deps.notes?.isRecorded(device.product) !== true) return nowMs;
    if (aheadMs < aheadMaxMs) return lastMs + 1;
    this.#deps.reportDrop(device, beyondText);
    return lastMs;
  }

  #moveTo(nowMs: number): void {
    this.#nowMs = nowMs;
    this.#isOn = this.#deps.notes?.isOn === true;
    if (Math.abs(nowMs - this.#turnedMs) <= aheadMaxMs) return;
    this.#turnedMs = nowMs;
    this.#old = this.#young;
    this.#young = new Map();
  }
}
