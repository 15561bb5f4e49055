import { after, type CancelTimer, type Clock } from '../../../../base/clock.js';
import type { Overlap } from '../../machine/secret-notes.js';

/** Overlaps that one node waits for. Above it the connections of the oldest one end early, and can log in again. */
const overlapsMax = 100_000;
/** The wall clock may be set meanwhile. */
const waitMsMax = 3_600_000;

/** The overlap of a rotated secret of one device. */
export interface DeviceOverlap extends Overlap {
  readonly device: string;
}

/** Ends the connections of old secrets at this node when their time is over. It needs no other node for that. */
export class OverlapEnds {
  /** Ends the logins of a device, except those with a secret from `sinceMs` on. */
  onEnd: (overlap: DeviceOverlap) => void = () => undefined;
  readonly #clock: Clock;
  readonly #waiting = new Map<string, { readonly overlap: DeviceOverlap; readonly cancel: CancelTimer }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(overlap: DeviceOverlap): void {
    const key = overlapToKey(overlap);
    if (this.#waiting.has(key)) return;
    this.#wait(key, overlap);
    if (this.#waiting.size <= overlapsMax) return;
    for (const [oldest, waiting] of this.#waiting) {
      waiting.cancel();
      return this.#end(oldest, waiting.overlap);
    }
  }

  stop(): void {
    for (const { cancel } of this.#waiting.values()) cancel();
    this.#waiting.clear();
  }

  #wait(key: string, overlap: DeviceOverlap): void {
    const clock = this.#clock;
    const leftMs = overlap.untilMs - clock.wallMs();
    if (leftMs <= 0) return this.#end(key, overlap);
    const cancel = clock.setTimer(after(clock.now(), Math.min(Math.ceil(leftMs), waitMsMax)), () =>
      this.#wait(key, overlap),
    );
    this.#waiting.set(key, { overlap, cancel });
  }

  #end(key: string, overlap: DeviceOverlap): void {
    this.#waiting.delete(key);
    this.onEnd(overlap);
  }
}

/** It is the name of no device, so an older node that takes it for one ends no login. */
export function overlapToKey({ device, sinceMs }: DeviceOverlap): string {
  return `\0${sinceMs} ${device}`;
}
