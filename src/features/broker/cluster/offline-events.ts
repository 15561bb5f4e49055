import type { Clock } from '../../../base/clock.js';
import { BoundedMap } from '../../../base/collections/bounded-map.js';
import { nextTurn } from '../../../base/time/waiting.js';
import type { BrokerPeers } from './broker-peers.js';

/**
 * The event `offline` comes from the node of the old connection, and `online` from the node of the new one. So the owner of the client id asks the first node
 * whether its events have arrived. It asks only if the client comes back at once, so an end alone costs no question.
 */
export class OfflineEvents {
  readonly #clock: Clock;
  readonly #peers: BrokerPeers;
  /** By client id. */
  readonly #closed = new BoundedMap<string, { readonly node: string; readonly at: number }>(closedMax);
  /** The next question to each node. All clients of a turn share it. */
  readonly #next = new Map<string, Promise<unknown>>();

  constructor(clock: Clock, peers: BrokerPeers) {
    this.#clock = clock;
    this.#peers = peers;
  }

  /** A node has reported the end of a connection. */
  onClose(clientId: string, node: string): void {
    if (this.#peers.others.size > 0) this.#closed.set(clientId, { node, at: this.#clock.now() });
  }

  /** A node opens a connection. Returns what it must wait for. The events of one node keep their order anyway. */
  onOpen(clientId: string, node: string): Promise<unknown> | undefined {
    const closed = this.#closed.get(clientId);
    if (closed === undefined || closed.node === node || this.#clock.now() - closed.at >= offlineMsMax) return undefined;
    return this.whenArrived(closed.node);
  }

  /** Resolves when the events that a node has published so far have arrived, or when it gives no answer. */
  whenArrived(node: string): Promise<unknown> | undefined {
    if (this.#peers.others.size === 0) return undefined;
    const next = this.#next.get(node) ?? nextTurn(this.#clock).then(() => this.#ask(node));
    this.#next.set(node, next);
    return next;
  }

  #ask(node: string): Promise<unknown> {
    this.#next.delete(node);
    return this.#peers.ask(node, { kind: 'offline' });
  }
}

/** How long a new connection waits until the old one is closed and announced. Short, because clients often move away from a node that has just died. */
export const offlineMsMax = 1000;

/** More connections than the slots of one node close in `offlineMsMax`. */
const closedMax = 20_000;
