import type { SubscriptionStats } from '../../cluster/bus/api.ts';
import type { ProcessUsage } from '../../io/metrics/process-usage.ts';

/** Input of a node's built-in `stats` method that requests a `NodeSummary`. */
export interface SummaryQuery {
  /** Maximum number of rows in each list of the summary. The rows that lose or queue the most events come first. */
  readonly rowsMax: number;
  /** Names of counters and gauges. */
  readonly metrics: readonly string[];
}

/** A subscription with its counters. */
export interface SubscriptionSummary extends SubscriptionStats {
  readonly id: string;
  readonly patterns: readonly string[];
}

/**
 * Counters of a lane, which carries the events from this node to the peer `node`. `inFlight` events are not
 * acknowledged yet, and take `heldBytes` of memory.
 */
export interface LaneSummary {
  readonly node: string;
  readonly linked: boolean;
  readonly suspect: boolean;
  readonly sent: number;
  readonly dropped: number;
  readonly resent: number;
  readonly inFlight: number;
  readonly heldBytes: number;
}

/** Sums over all rows of a node. */
export interface NodeTotals {
  /** The monotonic clock of the node, for rates. */
  readonly nowMs: number;
  readonly version: string;
  readonly subscriptions: number;
  readonly publishedPerSecond: number;
  /** Each metric summed over its labels, and as `name:value` for each value of its label `event`. */
  readonly metrics: Readonly<Record<string, number>>;
  readonly process?: ProcessUsage;
}

/** The state of one node. Its size does not depend on the number of topics, subscriptions or devices. */
export interface NodeSummary {
  readonly name: string;
  readonly members: readonly { readonly name: string; readonly status: string }[];
  readonly links: readonly { readonly peer: string; readonly role: string; readonly bufferedBytes: number }[];
  readonly lanes: readonly LaneSummary[];
  readonly subscriptions: readonly SubscriptionSummary[];
  readonly topics: readonly { readonly topic: string; readonly count: number; readonly perSecond?: number }[];
  readonly totals: NodeTotals;
}

/** A subscription whose pattern matches a topic, or nearly. */
export interface SimilarSubscription extends SubscriptionSummary {
  /** Why the pattern does not match. Absent if it does. */
  readonly difference?: string;
}
