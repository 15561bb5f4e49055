/** A session, as `scalebus client` shows it. The facts of the connection are those of the last one if the client is away. */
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
  /** What was dropped or refused for it. Lists of many clients leave it out. */
  readonly reports?: readonly ShownReport[];
}

/** One kind of drop or refusal on one node. `kind` is the name of its counter; time, reason and topic are the last ones. */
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

/** What became of a change of the deny list. */
export interface DenyReport {
  /** Nodes with a broker that did not confirm it. They get it when they can be reached again. */
  readonly missing: readonly string[];
}

/** What a broker tells those that move clients. */
export interface BrokerLoad {
  readonly clients: number;
  /** How many of them have a will. */
  readonly wills: number;
  /** About how long its slowest logins take now. */
  readonly loginMs: number;
  readonly isLeaving: boolean;
}

/** Asks a broker to disconnect some clients. */
export interface MoveOrder {
  readonly count: number;
  /** The nodes that clients of MQTT 5 are referred to. */
  readonly to: readonly string[];
  readonly withWills: boolean;
}

/** The input of `client rebalance`. */
export interface RebalanceRequest {
  readonly waitMs: number;
  readonly withWills: boolean;
}

/** What `client rebalance` has reached. */
export interface RebalanceReport {
  readonly outcome: 'balanced' | 'sticky' | 'unmovable' | 'not-reconnected' | 'timeout' | 'interrupted';
  readonly disconnected: number;
  /** The connected clients of each broker. */
  readonly nodes: readonly { readonly node: string; readonly before: number; readonly after: number }[];
}
