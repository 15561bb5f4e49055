/**
 * Merges the state of one key of a rule, such as one device, when a network partition heals. Unless the rule is strict,
 * both sides have kept running it, so each may have its own windows and alarm for the key. One state wins, and the
 * alarms of the others are merged into it. People may have been notified of an active alarm that loses, so it is added
 * to the winner's list of ended alarms, and is later announced as cleared. That is not needed if only one side has
 * changed the alarm, as when the other one was stalled: the changes of that side stand, and it has announced them.
 *
 * Two times of a state matter here. `usedMs` is when its last event arrived. `heardMs` is set only if the rule has a
 * `silent` alarm, which is raised when a device stops sending.
 */
import type { Alarm } from '../api/rule-state.ts';
import { isOlderPosition } from './device-clock.ts';
import type { KeyState } from './key-state.ts';
import type { RulePlan } from './rule-plan.ts';
import { hasSuperseded, mergeSuperseded } from './superseded-changes.ts';

/**
 * How much the times of one event can differ between two sides. Each state is converted from the clock of another node
 * with a measured offset, whose error is up to half of the 500 ms that `PeerClocks` allows for a measurement.
 */
const clockErrorMsMax = 500;

/** The state of a key on one side of a network partition. */
export interface StateSide {
  readonly state: KeyState;
  /** True if this side started without the earlier state of the key. */
  readonly isPartial: boolean;
}

/** The result of a merge. `hasDropped` is true if `state` is missing events that another side has counted. */
export interface MergedState {
  readonly state: KeyState;
  readonly hasDropped: boolean;
}

/**
 * Merges the states of a key after a partition. A complete side wins over a partial one, and among equals the side with
 * the newest event wins. Alarms are merged from all sides.
 */
export function mergeSides(plan: RulePlan, sides: readonly StateSide[]): MergedState | undefined {
  const partialRank = ({ isPartial }: StateSide): number => Number(isPartial && needsHistory(plan));
  const compareAge = ({ state: left }: StateSide, { state: right }: StateSide): number =>
    comparePositions(left, right) || right.usedMs - left.usedMs;
  const ranked = sides.toSorted((left, right) => partialRank(left) - partialRank(right) || compareAge(left, right));
  const [state, ...others] = ranked.map((side) => side.state);
  if (state === undefined) return undefined;
  const hasDropped = others.some(
    (other) => (other.usedMs > state.usedMs && needsHistory(plan)) || hasAccumulatedData(other),
  );
  for (const other of others) mergeAlarms(state, other);
  return { state, hasDropped };
}

/**
 * Compares the last device messages that two states have evaluated. Returns a positive number if that of `left` is
 * older, and 0 if they cannot be compared.
 */
function comparePositions({ reading: left }: KeyState, { reading: right }: KeyState): number {
  return Number(isOlderPosition(left, right)) - Number(isOlderPosition(right, left));
}

/**
 * True if the state depends on earlier events. A `silent` alarm and a schedule depend only on their last event, so a
 * side that started later misses nothing.
 */
export function needsHistory({ alarm, nextAt }: RulePlan): boolean {
  return alarm?.silentMs === undefined && nextAt === undefined;
}

/**
 * True if a state has data that a later event would not replace: open windows, buffered events, or the count or the
 * timer of an alarm condition.
 */
function hasAccumulatedData({ windows, held, hits, holdsMs }: KeyState): boolean {
  return windows.length > 0 || (held ?? hits ?? holdsMs) !== undefined;
}

/** Merges the alarm of `other` into `winner`, the winning state, after both sides of a partition changed a key. */
export function mergeAlarms(winner: KeyState, other: KeyState): void {
  const { alarm, superseded } = winner;
  chooseAlarm(winner, other);
  winner.superseded = mergeSuperseded(winner.alarm, [other, { alarm, superseded }]);
  const isActive = winner.alarm?.active === true;
  // An active alarm with `times` lasts for `within` after the last hit, whichever side has seen that. The lists are not
  // united, because a hit from before the partition is in both, with times that differ by the error of the clocks.
  if (isActive && findLastHitMs(other) > findLastHitMs(winner)) winner.hits = other.hits;
  // While an alarm is active, `holdsMs` is the start of the delay before it clears. Otherwise it is the start of the
  // delay before a raise. So it is reset if the merge switches between the two.
  if (isActive !== (alarm?.active === true)) winner.holdsMs = undefined;
  if (!isActive) winner.trend = undefined;
}

function findLastHitMs({ hits }: KeyState): number {
  return hits?.at(-1) ?? -Infinity;
}

/** Sets the alarm with which `winner` continues. A side that is merely behind follows the other one. */
function chooseAlarm(winner: KeyState, other: KeyState): void {
  const { alarm: winnerAlarm } = winner;
  const { alarm: otherAlarm } = other;
  if (otherAlarm === undefined || hasSuperseded(winner, otherAlarm)) return;
  // A winner whose alarm has cleared needs the checks for diverged sides, because its events may end the other's alarm.
  if (winnerAlarm?.active !== true || !hasSuperseded(other, winnerAlarm)) mergeDiverged(winner, other, otherAlarm);
  else if (winnerAlarm.id === otherAlarm.id) winner.alarm = otherAlarm;
  else adoptAlarm(winner, other);
}

/** Merges `otherAlarm`, whose latest change the winner does not know, and queues the ends that must be announced. */
function mergeDiverged(winner: KeyState, other: KeyState, otherAlarm: Alarm): void {
  const { alarm: winnerAlarm } = winner;
  const isWinnerOlder = winner.usedMs < other.usedMs;
  if (winnerAlarm?.id === otherAlarm.id) {
    winner.alarm = mergeSameAlarm(winnerAlarm, otherAlarm);
    // Only one side knows that the alarm has cleared.
    if (winnerAlarm.active !== otherAlarm.active) queueEndAnnouncement(winner, winner.alarm);
    return;
  }
  if (!otherAlarm.active) {
    if (isWinnerOlder && otherAlarm.atMs > winner.usedMs) clearWinnerAlarm(winner);
    return;
  }
  const hasSilenceEnded = winner.heardMs !== undefined && winner.usedMs > other.usedMs + clockErrorMsMax;
  // The other side has an active alarm that the winner does not know. It is adopted, except in three cases:
  // - It is a `silent` alarm, and the winner has seen the device since.
  // - The winner has an active alarm of its own.
  // - The winner's last event is at least as recent, and its own alarm cleared after the other one was raised.
  if (
    hasSilenceEnded ||
    (winnerAlarm !== undefined && (winnerAlarm.active || (!isWinnerOlder && winnerAlarm.atMs > otherAlarm.raisedMs)))
  ) {
    queueEndAnnouncement(winner, otherAlarm);
    return;
  }
  adoptAlarm(winner, other);
}

function adoptAlarm(winner: KeyState, { alarm, trend, cause, toldMs, unseenMs }: KeyState): void {
  Object.assign(winner, { alarm, trend, cause, toldMs, unseenMs });
}

/**
 * Clears the alarm of the winning side. The other side saw the cause end after this side's last event, and the device
 * may never report that again.
 */
function clearWinnerAlarm(state: KeyState): void {
  const { alarm } = state;
  if (alarm?.active !== true) return;
  state.alarm = { ...alarm, change: 'cleared', active: false };
  queueEndAnnouncement(state, alarm);
}

function queueEndAnnouncement(state: KeyState, alarm: Alarm): void {
  state.ended = [...(state.ended ?? []), alarm];
}

/**
 * Merges two versions of one alarm. It is acknowledged (`seen`) or cleared if either side says so, and `unannounced`
 * (raised during a mute) only if both do.
 */
function mergeSameAlarm(ours: Alarm, theirs: Alarm): Alarm {
  const active = ours.active && theirs.active;
  const atMs = Math.max(ours.atMs, theirs.atMs);
  const escalation = Math.max(ours.escalation ?? 0, theirs.escalation ?? 0);
  const { unannounced: _either, ...both } = { ...theirs, ...ours, ...(escalation > 0 && { escalation }) };
  const merged = { ...both, seen: ours.seen || theirs.seen, active, change: active ? ours.change : 'cleared', atMs };
  return ours.unannounced === true && theirs.unannounced === true ? { ...merged, unannounced: true } : merged;
}
