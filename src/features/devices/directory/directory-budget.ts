/**
 * The CPU budget that keeps the device directory from blocking the event loop. Its code states the cost of each piece
 * of work before doing it, and waits for a later turn of the event loop when the current turn's budget is used up.
 */
import type { Clock } from '../../../base/clock.ts';
import { TurnBudget } from '../../../base/time/turn-budget.ts';

/** Number of devices that are processed in one turn of the event loop. */
export const devicesPerTurn = 32;

/** Number of bytes that cost as much to decode as the work on one device, if they consist of small objects. */
export const bytesPerDevice = 2000;

/**
 * Creates the directory's CPU budget, in units of the work on one typical device. The budget per turn grows when other
 * work makes the turns long, by `costPerMs` up to `costMax`. With a fixed budget the directory would fall behind the
 * logins and reports that depend on it, until its calls time out.
 */
export function createDirectoryBudget(clock: Clock): TurnBudget {
  const background = { pauseMs: 0.25, costPerMs: 4, costMax: 8 * devicesPerTurn };
  return new TurnBudget(clock, devicesPerTurn, { background });
}

/**
 * Processes all items with a concurrency of `concurrency`. Rejects with the first error, after all items were tried.
 */
export async function forEachConcurrently<T>(
  items: readonly T[],
  concurrency: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const sharedIterator = items.values();
  const errors: unknown[] = [];
  const run = async (): Promise<void> => {
    for (const item of sharedIterator) await work(item).catch((error: unknown) => errors.push(error));
  };
  await Promise.all(Array.from({ length: Math.min(concurrency, items.length) }, run));
  if (errors.length > 0) throw errors[0];
}
