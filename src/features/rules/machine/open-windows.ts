/**
 * Assigns the events of one key of a rule to its open windows. With a `calendar`, windows have fixed bounds on the
 * clock, and may overlap. Without one, a window begins with its first event, and each event extends it by `idleMs`, up
 * to `maxMs`.
 */
import { addInputs } from './aggregates.ts';
import { type KeyState, OpenWindow } from './key-state.ts';
import { toIncreases } from './meters.ts';
import type { WindowPlan } from './rule-plan.ts';

/**
 * Adds an event to each window that contains its time, and opens missing windows. `inputs` has the event's value for
 * each aggregate, and is modified. Returns false if the list of a `collect` or `distinct` aggregate is full.
 */
export function addToWindows(plan: WindowPlan, state: KeyState, timeMs: number, inputs: unknown[]): boolean {
  const { calendar, aggregates } = plan;
  const { windows } = state;
  // Events can be out of order only in a rule with `time`. Only such a rule has `skewMs`, and tracks the time of its
  // newest event in `eventMs`.
  const newestMs = state.skewMs === undefined ? timeMs : (state.eventMs = Math.max(state.eventMs ?? timeMs, timeMs));
  const isOutOfOrder = timeMs < newestMs;
  // Replaces each meter reading of a `delta` aggregate in `inputs` with its increase.
  toIncreases(aggregates, state, inputs, { timeMs, isBehind: isOutOfOrder });
  if (calendar === undefined) {
    const window = extendWindow(plan, windows, timeMs);
    return addInputs(aggregates, window, inputs, isOutOfOrder && newestMs < window.endMs);
  }
  let fits = true;
  let index = 0;
  for (const { startMs, endMs } of calendar.spansAt(timeMs)) {
    while (index < windows.length && (windows[index]?.endMs ?? 0) < endMs) index += 1;
    let window = windows.at(index);
    if (window?.endMs !== endMs) {
      window = createWindow(plan, startMs, endMs);
      windows.splice(index, 0, window);
    }
    fits = addInputs(aggregates, window, inputs, isOutOfOrder && newestMs < endMs) && fits;
  }
  return fits;
}

/**
 * Returns the end of the empty window that follows the last closed one if no event arrives, or `Infinity` if there is
 * none.
 */
export function findEmptyEnd({ calendar, idleMs }: WindowPlan, { windows, closedMs }: KeyState): number {
  if (closedMs === undefined) return Infinity;
  if (calendar !== undefined) return calendar.spansAt(closedMs)[0]?.endMs ?? Infinity;
  return windows.length === 0 ? closedMs + idleMs : Infinity;
}

function extendWindow(plan: WindowPlan, windows: OpenWindow[], timeMs: number): OpenWindow {
  let window = windows.find(({ endMs }) => timeMs < endMs);
  if (window === undefined) {
    window = createWindow(plan, timeMs, timeMs);
    windows.push(window);
  }
  window.startMs = Math.min(window.startMs, timeMs);
  window.endMs = Math.max(window.endMs, Math.min(timeMs + plan.idleMs, window.startMs + plan.maxMs));
  return window;
}

/** Creates an empty window. */
export function createWindow({ aggregates }: WindowPlan, startMs: number, endMs: number): OpenWindow {
  return new OpenWindow(startMs, endMs, 2 * aggregates.length);
}
