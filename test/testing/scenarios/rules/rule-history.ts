/**
 * The record of what happened to a rule in the `rules` simulation scenario, and the timing tolerances with which it is
 * checked. A rule turns events into outputs, and runs an action for each output. It keeps separate state for each key,
 * such as a device. One node owns that state, and replicates its changes to a follower.
 */

/** One run of an action. All times in a history are on the simulator's wall clock. */
export interface ActionRun {
  readonly id: string;
  readonly key: string;
  readonly output: unknown;
  readonly atMs: number;
}

/** An event that a device sent. */
export interface SentEvent {
  readonly key: string;
  readonly value: unknown;
  readonly sentMs: number;
  /** The node to which the bus sent the event. That node forwards it if another one owns the key. */
  readonly to: string | undefined;
}

/** An event that an owner of its key has processed. */
export interface ProcessedEvent {
  readonly event: SentEvent;
  readonly owner: string;
  /** When the event first reached the rule on any node. The event retains this time when it is forwarded. */
  readonly arrivedMs: number;
  readonly processedMs: number;
}

/** A period with an injected fault. Outputs that are due during it may be delayed until its end. */
export interface Outage {
  readonly fromMs: number;
  readonly untilMs: number;
  /** Nodes that died, or were declared dead. */
  readonly dead: readonly string[];
  /**
   * Nodes at which events are delayed, as in a stall. An event sent to one of them may be processed after a later
   * timer.
   */
  readonly slow: readonly string[];
  /** The node that continued alone, as one side of a partition. */
  readonly isolatedNode: string | undefined;
  /** How long outputs may still wait after `untilMs`. It excuses no lost event. @defaultValue 0 */
  readonly resumeMs?: number;
}

/** Everything that happened to a rule in a cluster. Each list is in chronological order. */
export interface RuleHistory {
  readonly startMs: number;
  readonly endMs: number;
  readonly sent: readonly SentEvent[];
  readonly processed: readonly ProcessedEvent[];
  readonly runs: readonly ActionRun[];
  readonly outages: readonly Outage[];
}

/**
 * Tolerated delay of an output. Timers are not exact, and they pause briefly after their key has moved to another node.
 * An action also waits until the change of state that caused it is confirmed.
 */
export const slackMs = 300;

/**
 * A timer and an event that are this close may come in either order, because nodes know each other's clocks no more
 * precisely.
 */
export const tieMs = 30;

/** Longest time for a change to reach the follower. */
export const replicationMaxMs = 200;

/**
 * True if `node` may have lost an event that it received at `atMs`: it was dead, or died before its follower had the
 * change.
 */
export function mayHaveLostEvent(outages: readonly Outage[], node: string | undefined, atMs: number): boolean {
  return outages.some(
    ({ fromMs, untilMs, dead }) => dead.includes(node ?? '') && atMs >= fromMs - replicationMaxMs && atMs <= untilMs,
  );
}

/** True if the event was in flight while the node to which it was sent was slow. */
export function wasDelayed(outages: readonly Outage[], { event, processedMs: takenMs }: ProcessedEvent): boolean {
  return outages.some(
    ({ slow, fromMs, untilMs }) => slow.includes(event.to ?? '') && takenMs >= fromMs && event.sentMs <= untilMs,
  );
}

/** Returns the latest acceptable time for something that is due at `dueMs`, given the outages. */
export function latestAcceptableMs(outages: readonly Outage[], dueMs: number): number {
  const ends = outages
    .filter(({ fromMs }) => dueMs >= fromMs - slackMs)
    .map(({ untilMs, resumeMs = 0 }) => untilMs + resumeMs);
  return Math.max(dueMs, ...ends) + slackMs;
}
