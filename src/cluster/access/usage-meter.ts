import type { Clock } from '../../base/clock.js';

/** What the clients of a tenant have done. The figures of several nodes or times add up. */
export interface Traffic {
  messagesIn: number;
  bytesIn: number;
  messagesOut: number;
  bytesOut: number;
  /** Connections that were opened. */
  connections: number;
  /** The time that they were open, all together. */
  connectedSeconds: number;
}

/** A new count. */
export function createTraffic(): Traffic {
  return { messagesIn: 0, bytesIn: 0, messagesOut: 0, bytesOut: 0, connections: 0, connectedSeconds: 0 };
}

/** Counts the traffic of one tenant on one node. A message costs two additions. */
export class UsageMeter {
  readonly #clock: Clock;
  #traffic = createTraffic();
  #open = 0;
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

  /** A negative number says that connections have ended. */
  countConnections(change: number): void {
    if (change === 0) return;
    this.#countTime();
    this.#open += change;
    this.#traffic.connections += Math.max(0, change);
  }

  /** The traffic since the last call. */
  take(): Traffic {
    this.#countTime();
    const taken = this.#traffic;
    this.#traffic = createTraffic();
    return taken;
  }

  #countTime(): void {
    const now = this.#clock.now();
    this.#traffic.connectedSeconds += (this.#open * (now - this.#countedUntilMs)) / 1000;
    this.#countedUntilMs = now;
  }
}
