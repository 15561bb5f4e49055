import type { Clock } from '../../../base/clock.js';
import type { Unlisten } from '../../../base/listeners.js';
import { endsInTime, sleep } from '../../../base/time/waiting.js';
import type { LinkEvent } from '../../../cluster/link/api.js';
import type { BrokerLinks, BrokerPeers } from './broker-peers.js';

/**
 * Delays new MQTT connections while this node rejoins the cluster after a pause or a partition. Its links return one by
 * one, and the first may be enough to open a session. What the client publishes next, typically that it is online,
 * would then never reach the subscribers on the other nodes.
 */
export class RejoinWait {
  /** Set during a rejoin. Resolves when the nodes that this one had lost are back, or after `waitMsMax`. */
  pending: Promise<void> | undefined;
  readonly stop: Unlisten;
  readonly #clock: Clock;
  readonly #peers: BrokerPeers;
  /** When each peer lost its link. Only those that did so shortly before the latest one are remembered. */
  readonly #lostAt = new Map<string, number>();
  /** True while this node has no link to any peer, after having had some. */
  #isIsolated = false;

  constructor(clock: Clock, peers: BrokerPeers, links: BrokerLinks) {
    this.#clock = clock;
    this.#peers = peers;
    this.stop = links.listen((event) => this.#onLink(event, links));
  }

  #onLink({ kind, link: { peer } }: LinkEvent, links: BrokerLinks): void {
    if (peer.role !== 'peer') return;
    if (kind === 'down') {
      const now = this.#clock.now();
      for (const [node, lostAt] of this.#lostAt) if (now - lostAt > sameOutageMs) this.#lostAt.delete(node);
      this.#lostAt.set(peer.name, now);
      this.#isIsolated = links.links().every((other) => other.peer.role !== 'peer');
    } else if (this.#isIsolated) {
      this.#isIsolated = false;
      this.pending ??= this.#awaitNodes([...this.#lostAt.keys()]);
    }
  }

  async #awaitNodes(nodes: readonly string[]): Promise<void> {
    const untilMs = this.#clock.now() + waitMsMax;
    await endsInTime(this.#clock, waitMsMax, Promise.all(nodes.map((node) => this.#awaitBroker(node, untilMs))));
    this.pending = undefined;
  }

  /** This node requests a peer's subscriptions when their link comes up, so those precede a later response. */
  async #awaitBroker(node: string, untilMs: number): Promise<void> {
    while (this.#clock.now() < untilMs) {
      // A query about no slots serves as a ping. It fails immediately while the node has no link.
      if ((await this.#peers.request(node, { kind: 'retained', slots: [] })) !== undefined) return;
      await sleep(this.#clock, pollIntervalMs);
    }
  }
}

/** The links of a rejoining node are normally up within a few hundred milliseconds of each other. */
const waitMsMax = 1000;
const pollIntervalMs = 10;
/** The links of a node that is cut off time out within this time of each other. */
const sameOutageMs = 30_000;
