/** Public types that the state machines also use, and that therefore must not depend on Node.js. */

/**
 * How the readings of a period are combined. `increase` is the consumption that a meter has counted, like `delta` in a
 * rule. For `timeMean`, `integral` (value times hours), `hoursInState` and `sumOfLast` (over the devices of a group), a
 * reading holds until the next one. `median` and `p90` to `p99` are percentiles of the readings.
 */
export type HistoryAggregate =
  | 'min'
  | 'max'
  | 'sum'
  | 'mean'
  | 'count'
  | 'first'
  | 'last'
  | 'increase'
  | 'timeMean'
  | 'integral'
  | 'hoursInState'
  | 'sumOfLast'
  | 'median'
  | 'p90'
  | 'p95'
  | 'p99';

/** How a period without readings is filled. */
export type HistoryFill = 'empty' | 'previous' | 'linear' | 'zero';

/** The value of one reading. */
export type HistoryValue = number | bigint | string | boolean;

/** How complete a query result is. */
export interface HistoryCompleteness {
  /** The result includes all reports that the cluster received before this time. */
  readonly completeUntilMs: number;
  /** Notes on anything else that is missing from the result, such as reports that were not recorded. */
  readonly notes?: readonly string[];
}

/** One property of one group of devices. */
export interface HistorySeries {
  /** `product/id`, the value of the label, or `all`. Empty for the devices without that label. */
  readonly group: string;
  readonly property: string;
  readonly values: Readonly<Partial<Record<HistoryAggregate, readonly (HistoryValue | null)[]>>>;
}

/** The readings of a device at one time, keyed by property path. */
export interface HistoryPoint {
  /** `product/id`. */
  readonly device: string;
  readonly timeMs: number;
  readonly properties: Readonly<Record<string, HistoryValue>>;
}

/** The kinds of entries in a device's timeline. */
export type HistoryEntryKind = 'event' | 'command' | 'connection' | 'alarm';

/** An entry in the timeline: an event, a command, a connection change or an alarm change. */
export interface HistoryEntry {
  /** `product/id`. Empty for an alarm that belongs to no device. */
  readonly device: string;
  readonly timeMs: number;
  readonly kind: HistoryEntryKind;
  /** The name of the event, the command or the rule; `online` or `offline`. */
  readonly name: string;
  /**
   * The data of an event, the input and outcome of a command, the reason of a disconnect, or the change of an alarm.
   */
  readonly value: unknown;
}

/** Maximum number of characters in a path, and in the name of an entry. */
export const pathLengthMax = 256;
