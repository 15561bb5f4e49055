import type { Clock } from '../../../base/clock.js';
import { perClock } from '../../../base/time/per-clock.js';
import { TurnBudget } from '../../../base/time/turn-budget.js';

/** A stream, bridge or server that takes nothing for this long does not wait for a failover. */
export const stuckAfterMs = 10_000;

/** Each makes an error, and its rule reports a failure. */
const endsPerTurn = 128;

const budgetOf = perClock((clock) => new TurnBudget(clock, endsPerTurn));

/** Resolves when a step may give up its wait. Thousands do that together, and must neither hold the node nor use the time slices of their tenant. */
export async function awaitTurnToGiveUp(clock: Clock): Promise<void> {
  const budget = budgetOf(clock);
  if (!budget.take(1)) await budget.runLater(1, () => undefined);
}
