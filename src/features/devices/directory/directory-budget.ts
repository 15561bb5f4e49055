import { after, type Clock } from '../../../base/clock.js';

/** Devices that one turn of the event loop works on. */
export const devicesPerTurn = 32;

/** Bytes that take as long to decode as the work on one device, if they are all small objects. */
export const bytesPerDevice = 2000;

/**
 * Other work can make turns long. With a fixed count, the directory would then fall behind the logins and reports that need it, until its calls time
 * out. So its budget grows with the time since its last one.
 */
const devicesPerMs = 4;
const devicesPerTurnMax = 8 * devicesPerTurn;

const hasCapacity = Promise.resolve();

/** Spreads work on many devices over turns of the event loop, so that other work never waits long. */
export class WorkThrottle {
  readonly #clock: Clock;
  readonly #waiting = new Set<{ readonly devices: number; readonly resolve: () => void }>();
  #left = devicesPerTurn;
  #isScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves when there is capacity for the work on this many devices, in the order of the calls. */
  take(devices: number): Promise<void> {
    if (this.#waiting.size === 0 && this.#left > 0) {
      this.#left -= devices;
      return hasCapacity;
    }
    return new Promise((resolve) => {
      this.#waiting.add({ devices, resolve });
      this.#proceed();
    });
  }

  /** Counts work that is done already. */
  spend(devices: number): void {
    this.#left -= devices;
  }

  #proceed(): void {
    for (const work of this.#waiting) {
      if (this.#left <= 0) return this.#schedule();
      this.#left -= work.devices;
      this.#waiting.delete(work);
      work.resolve();
    }
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    const spentAt = this.#clock.now();
    this.#clock.setTimer(after(spentAt, 0.25), () => {
      this.#isScheduled = false;
      const earned = (this.#clock.now() - spentAt) * devicesPerMs;
      this.#left = Math.min(Math.max(earned, devicesPerTurn), devicesPerTurnMax);
      this.#proceed();
    });
  }
}

/** Works on all items, on `width` of them at a time. Rejects with the first error, after all others were tried. */
export async function forEachAtOnce<T>(
  items: readonly T[],
  width: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const rest = items.values();
  const errors: unknown[] = [];
  const run = async (): Promise<void> => {
    for (const item of rest) await work(item).catch((error: unknown) => errors.push(error));
  };
  await Promise.all(Array.from({ length: Math.min(width, items.length) }, run));
  if (errors.length > 0) throw errors[0];
}
