import type { Connection } from '../../io/transport/connections.ts';

/** Maximum number of connections held while the node starts. Further ones are closed, and their nodes dial again. */
const earlyMax = 64;

/**
 * Holds the connections that arrive while a node starts. Its first gossip makes other nodes dial immediately, just
 * before this node is ready to accept them. If these connections were refused, the other nodes would back off before
 * retrying, which would delay the start.
 */
export class EarlyConnections {
  readonly #held: Connection[] = [];

  /** Holds a connection unread until `release`, or closes it if too many are held. */
  hold(connection: Connection): void {
    if (this.#held.length >= earlyMax) connection.destroy();
    else this.#held.push(connection);
  }

  /** Passes on the connections in the order in which they arrived. */
  release(accept: (connection: Connection) => void): void {
    for (const connection of this.#held.splice(0)) accept(connection);
  }

  /** Closes the connections, because the start has failed. */
  destroy(): void {
    for (const connection of this.#held.splice(0)) connection.destroy();
  }
}
