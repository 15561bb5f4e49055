import { turnDeliveriesMax } from '../../../cluster/bus/tenant-turns.js';
import type { Clock } from '../../../core/clock.js';
import { perClock } from '../../../core/time/per-clock.js';
import { TurnBudget } from '../../../core/time/turn-budget.js';

/** A stream, bridge or server that takes nothing for this long does not wait for a failover. */
export const stuckAfterMs = 10_000;

/** A step that gives up makes an error, which takes as long as this number of deliveries. */
const giveUpWeight = 2;

/** By tenant. The one without a tenant is for all steps that give up. */
const budgetsOf = perClock(() => new Map<string | undefined, TurnBudget>());

/**
 * Resolves when a waiting step of a tenant may go on, which counts as this number of deliveries. Steps have a budget of their own in each turn. In that
 * of the deliveries they would wait behind thousands of reports, which are refused and repeated until these steps have ended.
 */
export async function awaitStepTurn(clock: Clock, tenant: string | undefined, weight: number): Promise<void> {
  const budgets = budgetsOf(clock);
  const budget = budgets.get(tenant) ?? new TurnBudget(clock, turnDeliveriesMax);
  budgets.set(tenant, budget);
  if (!budget.take(weight)) await budget.runLater(weight, () => undefined);
}

/** Resolves when a step may give up its wait. Thousands do that together, and must neither hold the node nor delay their tenant. */
export function awaitTurnToGiveUp(clock: Clock): Promise<void> {
  return awaitStepTurn(clock, undefined, giveUpWeight);
}
