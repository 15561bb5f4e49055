/**
 * The inputs and results of the calls that administer the MQTT broker, for commands such as `scalebus client` and
 * `scalebus retained`, and between the brokers of different nodes.
 */

/**
 * A session, as `scalebus client` shows it. For an offline client, the connection fields describe its last connection.
 */
export interface ShownClient {
  readonly clientId: string;
  readonly connected: boolean;
  readonly persistent: boolean;
  readonly node: string;
  readonly user?: string;
  readonly remote: string;
  readonly version: string;
  readonly connectedAt: number;
  readonly subscriptions: readonly string[];
  readonly queued: number;
  readonly inFlight: number;
  /** Drops and refusals for this client. Omitted when several clients are listed. */
  readonly reports?: readonly ShownReport[];
}

/**
 * One kind of drop or refusal on one node. `kind` is the name of its counter. Time, reason and topic are those of the
 * last occurrence.
 */
export interface ShownReport {
  readonly kind: string;
  readonly node: string;
  readonly count: number;
  readonly lastAt: number;
  readonly why: string;
  readonly topic?: string;
}

/** A retained message, as `scalebus retained` shows it. */
export interface ShownRetained {
  readonly topic: string;
  readonly qos: number;
  readonly payload: Uint8Array;
}

/** The result of a change to the deny list. */
export interface DenyReport {
  /** Broker nodes that did not confirm the change. They get it when they are reachable again. */
  readonly missing: readonly string[];
}

/** The load of a broker, as reported to nodes that evacuate or rebalance clients. */
export interface BrokerLoad {
  readonly clients: number;
  /** Number of clients with a will. */
  readonly wills: number;
  /** Approximate current duration of the slowest logins. */
  readonly loginMs: number;
  readonly isLeaving: boolean;
}

/** A request to a broker to disconnect some clients. */
export interface MoveOrder {
  readonly count: number;
  /** The nodes to which MQTT 5 clients are redirected. */
  readonly to: readonly string[];
  /** Whether to also disconnect clients that have a will, which is then published. */
  readonly withWills: boolean;
}

/** The input of `client rebalance`. */
export interface RebalanceRequest {
  readonly waitMs: number;
  readonly withWills: boolean;
}

/** The result of `client rebalance`. */
export interface RebalanceReport {
  /**
   * Why the rebalance ended. `sticky`: too few of the disconnected clients arrived at the less loaded brokers.
   * `unmovable`: no further client could be disconnected. `not-reconnected`: most of them have not come back yet.
   */
  readonly outcome: 'balanced' | 'sticky' | 'unmovable' | 'not-reconnected' | 'timeout' | 'interrupted';
  readonly disconnected: number;
  /** The number of connected clients at each broker. */
  readonly nodes: readonly { readonly node: string; readonly before: number; readonly after: number }[];
}
