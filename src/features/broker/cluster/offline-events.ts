import type { Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { nextTurn } from '../../../base/time/waiting.ts';
import type { BrokerPeers } from './broker-peers.ts';

/**
 * Orders a client's `offline` event on the bus before its next `online` event, so that subscribers do not end up seeing
 * a connected client as offline.
 *
 * If the client reconnects to another node, the two events come from different nodes, and could overtake each other.
 * This class runs on the node that stores the client's session, which sees both connections. Before the new one is
 * admitted, it asks the old node to confirm that the `offline` event has reached the subscribers, and that the retained
 * messages on the topics of wills are stored. It does so only if the client reconnects immediately, so a plain
 * disconnect costs no request.
 */
export class OfflineEvents {
  readonly #clock: Clock;
  readonly #peers: BrokerPeers;
  /** The node and the time of the last disconnect, by client id. */
  readonly #closed = new BoundedMap<string, { readonly node: string; readonly at: number }>(closedMax);
  /** The next request to each node. All clients in one turn of the event loop share it. */
  readonly #next = new Map<string, Promise<unknown>>();

  constructor(clock: Clock, peers: BrokerPeers) {
    this.#clock = clock;
    this.#peers = peers;
  }

  /** Records that a node has reported the end of a connection. */
  onClose(clientId: string, node: string): void {
    if (this.#peers.others.size > 0) this.#closed.set(clientId, { node, at: this.#clock.now() });
  }

  /**
   * Returns what a new connection on `node` must wait for, if anything. The events of a single node are already
   * ordered.
   */
  onOpen(clientId: string, node: string): Promise<unknown> | undefined {
    const closed = this.#closed.get(clientId);
    if (closed === undefined || closed.node === node || this.#clock.now() - closed.at >= offlineMsMax) return undefined;
    return this.whenArrived(closed.node);
  }

  /** Resolves when the events that a node has published so far have arrived, or when it fails to respond. */
  whenArrived(node: string): Promise<unknown> | undefined {
    if (this.#peers.others.size === 0) return undefined;
    const next = this.#next.get(node) ?? nextTurn(this.#clock).then(() => this.#sendRequest(node));
    this.#next.set(node, next);
    return next;
  }

  #sendRequest(node: string): Promise<unknown> {
    this.#next.delete(node);
    return this.#peers.request(node, { kind: 'offline' });
  }
}

/**
 * Maximum time that a new connection waits for the old one to be closed and announced. It is short because clients
 * often move away from a node that has just died.
 */
export const offlineMsMax = 1000;

/** Number of disconnects to remember. It is more than one node records in `offlineMsMax`. */
const closedMax = 20_000;
