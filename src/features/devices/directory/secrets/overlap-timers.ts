import { after, type CancelTimer, type Clock } from '../../../../base/clock.ts';
import type { Overlap } from '../../machine/secret-notes.ts';

/**
 * Maximum number of overlaps that one node tracks. Beyond it, the connections of the oldest are closed early, and can
 * log in again.
 */
const overlapsMax = 100_000;
/** Maximum timer duration, because the wall clock may be adjusted in the meantime. */
const waitMsMax = 3_600_000;

/** The period during which the old secret of a device stays valid after a rotation. */
export interface DeviceOverlap extends Overlap {
  readonly device: string;
}

/** Closes this node's connections with old secrets when their overlap expires. It does not depend on other nodes. */
export class OverlapTimers {
  /** Called to revoke the logins of a device, except those with a secret issued at or after `sinceMs`. */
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
      this.#end(oldest, waiting.overlap);
      return;
    }
  }

  stop(): void {
    for (const { cancel } of this.#waiting.values()) cancel();
    this.#waiting.clear();
  }

  #wait(key: string, overlap: DeviceOverlap): void {
    const clock = this.#clock;
    const leftMs = overlap.untilMs - clock.wallMs();
    if (leftMs <= 0) {
      this.#end(key, overlap);
      return;
    }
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

/** Returns the key of an overlap. It is not a valid device name, so it never replaces the revocation of a device. */
export function overlapToKey({ device, sinceMs }: DeviceOverlap): string {
  return `\0${sinceMs} ${device}`;
}
