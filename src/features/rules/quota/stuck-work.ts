import type { Clock } from '../../../base/clock.ts';
import { perClock } from '../../../base/time/per-clock.ts';
import { TurnBudget } from '../../../base/time/turn-budget.ts';

/** A stream, bridge or server that accepts nothing for this long is stuck, and not just waiting for a failover. */
export const stuckAfterMs = 10_000;

/**
 * Maximum number of waits that are aborted per event loop turn. Each creates an error, and its rule reports a failure.
 */
const abortsPerTurn = 128;

const budgetOf = perClock((clock) => new TurnBudget(clock, abortsPerTurn));

/**
 * Resolves when a step may abort its wait. Thousands can time out together, and must neither block the event loop nor
 * use the time slices of their tenant.
 */
export async function awaitTurnToAbort(clock: Clock): Promise<void> {
  const budget = budgetOf(clock);
  if (!budget.take(1)) await budget.runLater(1, () => undefined);
}
