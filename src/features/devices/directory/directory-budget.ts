import type { Clock } from '../../../base/clock.js';
import { TurnBudget } from '../../../base/time/turn-budget.js';

/** Devices that one turn of the event loop works on. */
export const devicesPerTurn = 32;

/** Bytes that take as long to decode as the work on one device, if they are all small objects. */
export const bytesPerDevice = 2000;

/**
 * The budget of the directory, counted in the work on one usual device. Other work can make turns long. With a fixed count, the directory would then
 * fall behind the logins and reports that need it, until its calls time out.
 */
export function createDirectoryBudget(clock: Clock): TurnBudget {
  const background = { pauseMs: 0.25, costPerMs: 4, costMax: 8 * devicesPerTurn };
  return new TurnBudget(clock, devicesPerTurn, { background });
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
