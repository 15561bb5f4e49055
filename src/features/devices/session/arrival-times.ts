import type { DeviceRef } from '../api/device.ts';
import type { HistoryNotes } from '../api/history-notes.ts';

export interface ArrivalDeps {
  /** Shows which products have a history. If undefined, none has. */
  readonly history?: Pick<HistoryNotes, 'isOn' | 'isRecorded'> | undefined;
  /** Counts and logs a part of a message that is dropped. */
  readonly reportDrop: (device: DeviceRef, why: string) => void;
}

/** Maximum time by which the timestamps of a burst may run ahead of the clock. */
const aheadMaxMs = 10_000;
const burstTooLongMessage =
  'a report or event in the history, if the next one replaces it: the device sends more than one in a millisecond for too long, so let it send its own times';

/**
 * Assigns timestamps to the reports and events of devices that send none. In the device history, a value replaces an
 * earlier one with the same time, so the messages of a burst are spaced one millisecond apart. Devices are tracked by
 * name, because not all of them have a session at this node.
 */
export class ArrivalTimes {
  readonly #deps: ArrivalDeps;
  /**
   * The last timestamp of each device, in two generations that bound the memory. After `aheadMaxMs`, the current map
   * becomes the previous one, and the previous one is discarded. Its timestamps are in the past by then, so they can no
   * longer collide with a new one.
   */
  #currentTimes = new Map<string, number>();
  #previousTimes = new Map<string, number>();
  #rotatedMs = -Infinity;
  #nowMs = -Infinity;
  #hasHistory = false;

  constructor(deps: ArrivalDeps) {
    this.#deps = deps;
  }

  /** Returns the timestamp for a message. `key` must be the same for all messages of the device. */
  nextTime(device: DeviceRef, key: string, nowMs: number): number {
    if (nowMs !== this.#nowMs) this.#advanceClock(nowMs);
    if (!this.#hasHistory) return nowMs;
    const timeMs = this.#nextTimestamp(
      device,
      this.#currentTimes.get(key) ?? this.#previousTimes.get(key) ?? -Infinity,
      nowMs,
    );
    this.#currentTimes.set(key, timeMs);
    return timeMs;
  }

  #nextTimestamp(device: DeviceRef, lastMs: number, nowMs: number): number {
    const aheadMs = lastMs - nowMs;
    // Use the real time if the last timestamp is in the past, or if the product has no history. Also use it if the last
    // timestamp is more than `aheadMaxMs` ahead, which means that the clock was set back.
    if (aheadMs < 0 || aheadMs > aheadMaxMs || this.#deps.history?.isRecorded(device.product) !== true) return nowMs;
    if (aheadMs < aheadMaxMs) return lastMs + 1;
    this.#deps.reportDrop(device, burstTooLongMessage);
    return lastMs;
  }

  #advanceClock(nowMs: number): void {
    this.#nowMs = nowMs;
    this.#hasHistory = this.#deps.history?.isOn === true;
    if (Math.abs(nowMs - this.#rotatedMs) <= aheadMaxMs) return;
    this.#rotatedMs = nowMs;
    this.#previousTimes = this.#currentTimes;
    this.#currentTimes = new Map();
  }
}
