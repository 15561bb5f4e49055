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
