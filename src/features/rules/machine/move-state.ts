/**
 * Converts the stored state of one key of a rule when its context changes: to the clock of another node, or to a new
 * version of the rule.
 */
import { KeyState } from './key-state.js';
import type { RulePlan } from './rule-plan.js';

/**
 * Converts a state to a clock that is `shiftMs` ahead. Each timer keeps its remaining time, and calendar-aligned times
 * stay aligned. If `skewMs` is set, the times of events and windows follow the device's clock, so only that offset
 * changes for them.
 */
export function shiftState(plan: RulePlan, state: KeyState, shiftMs: number): void {
  // These times are on the node's clock: the last event, the start of the silence, the last notification, the base of
  // the escalations, and the arrival time in `lateRun`.
  state.usedMs += shiftMs;
  if (state.heardMs !== undefined) state.heardMs += shiftMs;
  if (state.toldMs !== undefined) state.toldMs += shiftMs;
  if (state.unseenMs !== undefined) state.unseenMs += shiftMs;
  state.lateRun &&= [state.lateRun[0] + shiftMs, state.lateRun[1], state.lateRun[2]];
  if (state.skewMs !== undefined) {
    state.skewMs -= shiftMs;
    return;
  }
  if (state.eventMs !== undefined) state.eventMs += shiftMs;
  if (state.holdsMs !== undefined) state.holdsMs += shiftMs;
  state.hits &&= state.hits.map((hitMs) => hitMs + shiftMs);
  const isAligned = plan.nextAt !== undefined || plan.window?.calendar !== undefined;
  // Aligned times are shifted only for a large step back. Otherwise a clock that was far ahead would stall the key
  // until the correct clock catches up.
  if (isAligned && shiftMs > -backwardShiftMsMax) return;
  if (state.closedMs !== undefined) state.closedMs += shiftMs;
  for (const window of state.windows) {
    window.startMs += shiftMs;
    window.endMs += shiftMs;
  }
}

const backwardShiftMsMax = 60_000;

/**
 * Adapts the state of a key to another version of its rule. `shape` is a hash of the fields that determine what the
 * state means, from the version that wrote it. If it differs from the plan's, the state is reset, and an active alarm
 * is queued to be announced as cleared.
 */
export function adaptState(plan: RulePlan, state: KeyState, shape: number): KeyState {
  const { alarm, keeps } = plan;
  if (shape !== plan.shape) {
    const fresh = new KeyState(state.key);
    fresh.isStored = state.isStored;
    if (state.alarm?.active === true && alarm !== undefined) fresh.ended = [state.alarm];
    return fresh;
  }
  // Drop the values that the new version does not use.
  if (!keeps.previous) state.previous = undefined;
  if (!keeps.published) state.published = undefined;
  if (!plan.ordersReadings) state.reading = undefined;
  adaptAlarm(plan, state);
  return state;
}

/**
 * Drops the parts of the alarm state that the new version has no use for. `holdsMs` is the start of a `for` or
 * `clearFor` wait, `heardMs` that of a `silent` wait, and `hits` are the times counted for `times`.
 */
function adaptAlarm({ alarm }: RulePlan, state: KeyState): void {
  if (alarm === undefined) {
    state.waitMs = undefined;
    state.alarm = undefined;
    state.ended = undefined;
    state.cause = undefined;
    state.unseenMs = undefined;
  }
  state.isQuiet = false;
  if ((state.alarm?.active === true ? alarm?.clearForMs : alarm?.forMs) === undefined) state.holdsMs = undefined;
  if (alarm?.silentMs === undefined) state.heardMs = undefined;
  if (alarm?.times === undefined) state.hits = undefined;
  else if (state.alarm?.active === true) state.hits ??= [state.eventMs ?? state.usedMs];
}
