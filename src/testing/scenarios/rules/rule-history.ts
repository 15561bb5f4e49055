/** One run of an action. All times of a history are by the wall clock of the simulator. */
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
  /** The node that its publisher chose. */
  readonly to: string | undefined;
}

/** An owner of the key took an event. */
export interface TakenEvent {
  readonly event: SentEvent;
  readonly owner: string;
  /** When the event reached the rule on the first node. It keeps this time. */
  readonly arrivedMs: number;
  readonly takenMs: number;
}

/** A time in which something was wrong. Outputs that are due in it may wait until its end. */
export interface Outage {
  readonly fromMs: number;
  readonly untilMs: number;
  /** Nodes that died, or counted as dead. */
  readonly dead: readonly string[];
  /** Nodes at which events wait, as in a stall. An event that was sent to one of them may come after a timer. */
  readonly slow: readonly string[];
  /** The node that went on alone, as one half of a partition. */
  readonly apart: string | undefined;
}

/** All that happened to a rule in a cluster. Each list is in the order of time. */
export interface RuleHistory {
  readonly startMs: number;
  readonly endMs: number;
  readonly sent: readonly SentEvent[];
  readonly taken: readonly TakenEvent[];
  readonly runs: readonly ActionRun[];
  readonly outages: readonly Outage[];
}

/** The accuracy of timers, their rest after a move, and the confirmation. */
export const slackMs = 300;

/** The order of a timer and an event is open if they are this close: nodes know each other's clocks no better. */
export const tieMs = 30;

/** The follower gets each change within this time. */
export const copiedMs = 200;

/** True if a node lost what it got at this time: it was dead, or died before its follower had the change. */
export function isLostWith(outages: readonly Outage[], node: string | undefined, atMs: number): boolean {
  return outages.some(
    ({ fromMs, untilMs, dead }) => dead.includes(node ?? '') && atMs >= fromMs - copiedMs && atMs <= untilMs,
  );
}

/** True if the event was on its way while the node that it was sent to was slow. */
export function hasWaited(outages: readonly Outage[], { event, takenMs }: TakenEvent): boolean {
  return outages.some(
    ({ slow, fromMs, untilMs }) => slow.includes(event.to ?? '') && takenMs >= fromMs && event.sentMs <= untilMs,
  );
}

/** The latest time for something that is due at `dueMs`. */
export function latestMs(outages: readonly Outage[], dueMs: number): number {
  const ends = outages.filter(({ fromMs }) => dueMs >= fromMs - slackMs).map(({ untilMs }) => untilMs);
  return Math.max(dueMs, ...ends) + slackMs;
}
