/**
 * The reorder buffer of one key of a rule (`KeyState.held`). In a rule with `time`, events can arrive out of order, so
 * each is held for the time `late` and then passed to its windows in order of event time. An entry is
 * `[timeMs, bytes, inputs, message]`, where `inputs` are the values for the window's aggregates.
 */
import { type HeldEvent, KeyState, OpenWindow, estimateStoredBytes } from './key-state.ts';
import { addToWindows } from './open-windows.ts';
import type { WindowPlan } from './rule-plan.ts';

/**
 * Limits of the buffer. It is part of the key's record, which is rewritten often. Beyond a limit, the oldest event is
 * released to its windows early.
 */
const heldMax = 1000;
const heldBytesMax = 131_072;

/** Inserts an event in order of time. Events with the same time stay in order of arrival. */
export function hold(state: KeyState, timeMs: number, inputs: HeldEvent[2], message: HeldEvent[3]): void {
  let bytes = message === undefined ? 0 : estimateStoredBytes(message);
  for (const input of inputs ?? []) bytes += typeof input === 'number' ? 8 : estimateStoredBytes(input);
  // A value that cannot be stored weighs `Infinity`. Capped, it still exceeds the limit and is released immediately.
  bytes = Math.min(bytes, heldBytesMax + 1);
  const held = (state.held ??= []);
  let index = held.length;
  while (index > 0 && (held[index - 1]?.[0] ?? 0) > timeMs) index -= 1;
  held.splice(index, 0, [timeMs, bytes, inputs, message]);
  state.heldBytes += bytes;
}

/** Returns the time of the oldest held event, or `Infinity` if there is none. */
export function oldestHeldMs({ held }: KeyState): number {
  return held?.[0]?.[0] ?? Infinity;
}

/** Removes and returns the oldest event, if its time is at most `untilMs` or the buffer exceeds a limit. */
export function takeHeld(state: KeyState, untilMs: number): HeldEvent | undefined {
  const { held } = state;
  if (held === undefined) return undefined;
  if (oldestHeldMs(state) > untilMs && held.length <= heldMax && state.heldBytes <= heldBytesMax) return undefined;
  const event = held.shift();
  state.heldBytes -= event?.[1] ?? 0;
  if (held.length === 0) state.held = undefined;
  return event;
}

/** Returns the open windows as they will be once the held events are added. Does not modify `state`. */
export function previewWindows(plan: WindowPlan, state: KeyState): readonly OpenWindow[] {
  const { key, held = [], windows, readings, eventMs, skewMs } = state;
  const copy = Object.assign(new KeyState(key), { eventMs, skewMs, readings: readings && [...readings] });
  for (const window of windows) {
    const values = window.values?.map((value) => (Array.isArray(value) ? value.slice() : value));
    const windowCopy = new OpenWindow(window.startMs, window.endMs, 0);
    copy.windows.push(Object.assign(windowCopy, { count: window.count, numbers: [...window.numbers], values }));
  }
  for (const [timeMs, , inputs] of held) if (inputs !== undefined) addToWindows(plan, copy, timeMs, [...inputs]);
  return copy.windows;
}
