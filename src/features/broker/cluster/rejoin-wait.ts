import type { Clock } from '../../../base/clock.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { endsInTime, sleep } from '../../../base/time/waiting.ts';
import type { Link, LinkEvent } from '../../../cluster/link/api.ts';
import type { BrokerLinks, BrokerPeers } from './broker-peers.ts';

/**
 * Delays new MQTT connections while this node rejoins the cluster after a pause or a partition. Its links return one by
 * one, and the first may be enough to open a session. What the client publishes next, typically that it is online,
 * would then never reach the subscribers on the other nodes.
 */
export class RejoinWait {
  /** Set during a rejoin. Resolves when the other brokers have responded, or after `waitMsMax`. */
  pending: Promise<void> | undefined;
  readonly stop: Unlisten;
  readonly #clock: Clock;
  readonly #peers: BrokerPeers;
  readonly #links: BrokerLinks;
  /** The brokers whose links broke. Only those that did so shortly before the latest one are remembered. */
  readonly #lost = new Map<string, { readonly epoch: number; readonly at: number }>();
  /** The links whose peer has been a broker. */
  readonly #brokerLinks = new WeakSet<Link>();
  /** True from the loss of the last link to a peer until a lost broker returns. */
  #wasIsolated = false;

  constructor(clock: Clock, peers: BrokerPeers, links: BrokerLinks) {
    this.#clock = clock;
    this.#peers = peers;
    this.#links = links;
    this.stop = links.listen((event) => this.#onLink(event));
  }

  /** Call this before the list of brokers changes, because a failed broker may leave it before its link goes down. */
  rememberBrokers(): void {
    for (const node of this.#peers.others.keys()) {
      const link = this.#links.findLink(node);
      if (link !== undefined) this.#brokerLinks.add(link);
    }
  }

  #onLink(event: LinkEvent): void {
    const { role, name, epoch } = event.link.peer;
    if (role !== 'peer') return;
    if (event.kind === 'down') {
      const now = this.#clock.now();
      for (const [node, { at }] of this.#lost) if (now - at > sameOutageMs) this.#lost.delete(node);
      const wasBroker = this.#peers.isBroker(name) || this.#brokerLinks.has(event.link);
      if (wasBroker && event.reason !== 'left') this.#lost.set(name, { epoch, at: now });
      this.#wasIsolated = this.#links.links().every((other) => other.peer.role !== 'peer');
      return;
    }
    // Only the return of the same process shows that this node may have been cut off. A new or restarted node does not.
    if (this.#lost.get(name)?.epoch === epoch) {
      // The others may have removed this node before it noticed the partition. Its remaining links then look healthy,
      // but are closed at the other end, so the brokers that it has not lost must respond too.
      const lost = this.#wasIsolated ? this.#lost.keys() : [];
      this.pending ??= this.#awaitNodes([...new Set([...lost, ...this.#peers.others.keys()])]);
      if (this.#wasIsolated) this.#lost.clear();
      this.#wasIsolated = false;
    }
    this.#lost.delete(name);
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

/** After a long partition, links can return seconds apart. The wait is limited because a lost node may be dead. */
const waitMsMax = 3000;
const pollIntervalMs = 10;
/** The links of a node that is cut off time out within this time of each other. */
const sameOutageMs = 30_000;
