/**
 * Updates metrics lazily. Many modules keep plain counters, and register an *update*: a function that copies them to
 * the `Metrics`. The node's built-in metrics run the updates just before they are read. An implementation that a
 * program has supplied gives no such signal, so a timer runs its updates.
 */
import type { Clock } from '../../base/clock.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { onGrid } from '../../base/time/grid.ts';
import { visitInTurns } from '../../base/time/turns.ts';
import type { Metrics } from './api.ts';
import { noMetrics } from './no-metrics.ts';

const updates = new WeakMap<Metrics, Set<() => void>>();

/** Declares that these metrics run the functions of `updatesOf` before they are read. */
export function updateOnRead(metrics: Metrics): void {
  updates.set(metrics, new Set());
}

/** The functions that bring the metrics up to date. */
export function updatesOf(metrics: Metrics): Iterable<() => void> {
  return updates.get(metrics) ?? [];
}

/**
 * Brings the metrics up to date over several turns of the event loop. Each bridge and rule has its own update, so
 * together they take too long for one turn.
 */
export function updateInTurns({ metrics, clock }: { readonly metrics: Metrics; readonly clock: Clock }): Promise<void> {
  return visitInTurns(clock, updatesOf(metrics), (update) => update());
}

/**
 * Calls `update` just often enough that no reader sees numbers older than `ageMaxMs`. The node's own metrics call it
 * when they are read, so they cost nothing while nobody reads them. For a program's metrics, a timer calls it.
 */
export function keepUpdated(
  { metrics, clock }: { readonly metrics: Metrics; readonly clock: Clock },
  ageMaxMs: number,
  update: () => void,
): Unlisten {
  if (metrics === noMetrics) return () => undefined;
  const registered = updates.get(metrics);
  if (registered === undefined) return onGrid(clock, ageMaxMs, update);
  let updatedAt = -Infinity;
  const updateIfOld = (): void => {
    const now = clock.now();
    if (now - updatedAt < ageMaxMs) return;
    updatedAt = now;
    update();
  };
  registered.add(updateIfOld);
  return () => void registered.delete(updateIfOld);
}
