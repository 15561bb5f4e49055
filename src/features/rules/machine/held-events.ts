import { type HeldEvent, KeyState, OpenWindow, weigh } from './key-state.js';
import { addToWindows } from './open-windows.js';
import type { WindowPlan } from './rule-plan.js';

/** They are part of the record of their key, which is written again and again. Beyond a limit the oldest one goes into its windows early. */
const heldMax = 1000;
const heldBytesMax = 131_072;

/** Events with the same time keep the order of their arrival. */
export function hold(state: KeyState, timeMs: number, inputs: HeldEvent[2], message: HeldEvent[3]): void {
  let bytes = message === undefined ? 0 : weigh(message);
  for (const input of inputs ?? []) bytes += typeof input === 'number' ? 8 : weigh(input);
  // What a record cannot hold weighs `Infinity`, and leaves at once.
  bytes = Math.min(bytes, heldBytesMax + 1);
  const held = (state.held ??= []);
  let index = held.length;
  while (index > 0 && (held[index - 1]?.[0] ?? 0) > timeMs) index -= 1;
  held.splice(index, 0, [timeMs, bytes, inputs, message]);
  state.heldBytes += bytes;
}

/** The time of the oldest held event; `Infinity` without one. */
export function oldestHeldMs({ held }: KeyState): number {
  return held?.[0]?.[0] ?? Infinity;
}

/** Removes the oldest event, if its time is at most `untilMs` or too many are held. */
export function takeHeld(state: KeyState, untilMs: number): HeldEvent | undefined {
  const { held } = state;
  if (held === undefined) return undefined;
  if (oldestHeldMs(state) > untilMs && held.length <= heldMax && state.heldBytes <= heldBytesMax) return undefined;
  const event = held.shift();
  state.heldBytes -= event?.[1] ?? 0;
  if (held.length === 0) state.held = undefined;
  return event;
}

/** The open windows as they will be with the held events. The state is not changed. */
export function previewWindows(plan: WindowPlan, state: KeyState): readonly OpenWindow[] {
  const { key, held = [], windows, readings, eventMs, skewMs } = state;
  const copy = Object.assign(new KeyState(key), { eventMs, skewMs, readings: readings && [...readings] });
  for (const window of windows) {
    const values = window.values?.map((value) => (Array.isArray(value) ? value.slice() : value));
    const own = new OpenWindow(window.startMs, window.endMs, 0);
    copy.windows.push(Object.assign(own, { count: window.count, numbers: [...window.numbers], values }));
  }
  for (const [timeMs, , inputs] of held) if (inputs !== undefined) addToWindows(plan, copy, timeMs, [...inputs]);
  return copy.windows;
}
