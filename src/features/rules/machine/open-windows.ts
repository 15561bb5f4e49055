import { addInputs } from './aggregates.js';
import type { OpenWindow } from './key-state.js';
import type { WindowPlan } from './rule-plan.js';

/** Adds an event to each window that contains its time, and opens the missing ones. Returns false if a list is full. */
export function addToWindows(
  plan: WindowPlan,
  windows: OpenWindow[],
  timeMs: number,
  inputs: readonly unknown[],
): boolean {
  const { calendar, aggregates } = plan;
  if (calendar === undefined) return addInputs(aggregates, extendWindow(plan, windows, timeMs), inputs);
  let fits = true;
  let index = 0;
  for (const { startMs, endMs } of calendar.spansAt(timeMs)) {
    while (index < windows.length && (windows[index]?.endMs ?? 0) < endMs) index += 1;
    let window = windows.at(index);
    if (window?.endMs !== endMs) {
      window = createWindow(plan, startMs, endMs);
      windows.splice(index, 0, window);
    }
    fits = addInputs(aggregates, window, inputs) && fits;
  }
  return fits;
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

function createWindow({ aggregates }: WindowPlan, startMs: number, endMs: number): OpenWindow {
  const numbers: number[] = [];
  while (numbers.length < 2 * aggregates.length) numbers.push(0);
  return { startMs, endMs, count: 0, numbers, values: undefined };
}
