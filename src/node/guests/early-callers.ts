import type { Connection } from '../../io/transport/connections.js';

/** Connections that are kept while the node starts. Further ones are closed, and their nodes dial again. */
const earlyMax = 64;

/**
 * Keeps connections that arrive while a node starts. Its first gossip makes other nodes dial at once, a moment before its links are ready. If these
 * connections were refused, the others would wait before they try again, and the start would take that long.
 */
export class EarlyCallers {
  readonly #held: Connection[] = [];

  /** Keeps a connection unread until `release`. Closes it when too many wait. */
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
