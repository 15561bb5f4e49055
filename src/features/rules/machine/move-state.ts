/**
 * Converts the stored state of one key of a rule when its context changes: to the clock of another node, or to a new
 * version of the rule.
 */
import { findGraceMs } from './alarm-machine.ts';
import { KeyState } from './key-state.ts';
import type { RulePlan } from './rule-plan.ts';

/**
 * Converts a state to a clock that is `shiftMs` ahead of the one that wrote it, so that each timer keeps its remaining
 * time. There are two exceptions:
 * - A state with `skewMs` has the times of its events and windows on the device's clock. They stay, and only `skewMs`,
 *   the offset of that clock from the node's, changes.
 * - The times of calendar windows and of a cron schedule stay, so that a window still ends on the full hour.
 */
export function shiftState(plan: RulePlan, state: KeyState, shiftMs: number): void {
  // These times are always on the node's clock. Of the streak of late events, only the first entry is a node time.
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
  // Even aligned times are shifted if the new clock is far behind. Otherwise they would lie far in its future, and the
  // key would do nothing until the clock had caught up.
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
 * Drops the parts of the alarm state that the new version has no use for. `holdsMs` belongs to the option `for` or a
 * device's grace period, or to `clearFor` while the alarm is active. `heardMs` belongs to `silent`, and `hits` to
 * `times`.
 */
function adaptAlarm(plan: RulePlan, state: KeyState): void {
  const { alarm } = plan;
  if (alarm === undefined) {
    state.waitMs = undefined;
    state.alarm = undefined;
    state.superseded = undefined;
    state.trend = undefined;
    state.ended = undefined;
    state.cause = undefined;
    state.unseenMs = undefined;
  }
  state.isQuiet = false;
  if (!hasWait(plan, state)) state.holdsMs = undefined;
  if (alarm?.silentMs === undefined) state.heardMs = undefined;
  if (alarm?.times === undefined) state.hits = undefined;
  // An alarm with `times` can clear some time after its last counted event, so an active one needs such an event.
  else if (state.alarm?.active === true) state.hits ??= [state.eventMs ?? state.usedMs];
}

/** Whether the alarm waits before its next change, which is to clear if it is active, and otherwise to be raised. */
function hasWait(plan: RulePlan, { alarm, cause, holdsMs = Infinity }: KeyState): boolean {
  if (alarm?.active === true) return plan.alarm?.clearForMs !== undefined;
  return plan.alarm?.forMs !== undefined || findGraceMs(plan, cause, holdsMs) > 0;
}
