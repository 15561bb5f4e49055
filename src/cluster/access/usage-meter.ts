import type { Clock } from '../../base/clock.ts';

/** Traffic counters for the clients of a tenant. Counters from several nodes or periods can be summed. */
export interface Traffic {
  messagesIn: number;
  bytesIn: number;
  messagesOut: number;
  bytesOut: number;
  /** Connections that were opened. */
  connections: number;
  /** Total time for which the connections were open. */
  connectedSeconds: number;
}

export function createTraffic(): Traffic {
  return { messagesIn: 0, bytesIn: 0, messagesOut: 0, bytesOut: 0, connections: 0, connectedSeconds: 0 };
}

/**
 * Counts the traffic of one tenant's clients on one node. The usage ledger collects the counts with `take`, to record
 * how much each tenant has used. A message costs two additions.
 */
export class UsageMeter {
  readonly #clock: Clock;
  #traffic = createTraffic();
  /** Number of connections that are open now. */
  #openConnectionCount = 0;
  /** The time up to which `connectedSeconds` is counted. */
  #countedUntilMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  countIn(bytes: number): void {
    this.#traffic.messagesIn += 1;
    this.#traffic.bytesIn += bytes;
  }

  countOut(bytes: number): void {
    this.#traffic.messagesOut += 1;
    this.#traffic.bytesOut += bytes;
  }

  /** Counts opened connections, or closed ones if `change` is negative. */
  countConnections(change: number): void {
    if (change === 0) return;
    this.#countTime();
    this.#openConnectionCount += change;
    this.#traffic.connections += Math.max(0, change);
  }

  /** Returns the traffic since the last call, and resets the counters. */
  take(): Traffic {
    this.#countTime();
    const traffic = this.#traffic;
    this.#traffic = createTraffic();
    return traffic;
  }

  #countTime(): void {
    const now = this.#clock.now();
    this.#traffic.connectedSeconds += (this.#openConnectionCount * (now - this.#countedUntilMs)) / 1000;
    this.#countedUntilMs = now;
  }
}
