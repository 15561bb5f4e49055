import type { Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import type { LimitedLog } from '../../../base/limited-log.ts';
import { Listeners, type Unlisten } from '../../../base/listeners.ts';
import { waitFor } from '../../../base/time/waiting.ts';
import type { Link, LinkEvent } from '../../../cluster/link/api.ts';
import type { Message } from '../../../io/mqtt/machine/message.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { BrokerLinks, BrokerPeers } from './broker-peers.ts';
import { RecentChanges } from './recent-changes.ts';
import { responseToCode } from './slot-outbox.ts';

interface RetainedAnnouncerDeps {
  readonly clock: Clock;
  readonly log: LimitedLog;
  readonly links: BrokerLinks;
  readonly peers: BrokerPeers;
}

/** The time from which a process may have missed the messages of this node, because their link broke. */
interface Outage {
  readonly epoch: number;
  readonly downAt: number;
}

/**
 * Sends a broker whose link has returned the list of retained topics that this node has changed meanwhile. The bus
 * keeps no events for a node that was removed from the cluster, so its subscribers may have missed these changes.
 * `RetainedCatchUp` on that node delivers them.
 *
 * Either end may have removed the other without being noticed, so every broken link counts as an outage.
 */
export class RetainedAnnouncer {
  readonly #deps: RetainedAnnouncerDeps;
  readonly #published = new RecentChanges();
  /** By node name. An outage stays until its changes are announced, so it also covers a link that breaks again. */
  readonly #outages = new BoundedMap<string, Outage>(outagesMax);
  readonly #onStop = new Listeners<void>();
  readonly #unlisten: Unlisten;

  constructor(deps: RetainedAnnouncerDeps) {
    this.#deps = deps;
    this.#unlisten = deps.links.listen((event) => this.#onLink(event));
  }

  /** False if there is no other broker, and none that may return. */
  get hasPeers(): boolean {
    return this.#deps.peers.others.size + this.#outages.size > 0;
  }

  /** Records a retained message that this node has published. */
  add(message: Message): void {
    if (this.hasPeers) this.#published.add(message, this.#deps.clock.now());
  }

  stop(): void {
    this.#unlisten();
    this.#onStop.tell();
  }

  #onLink(event: LinkEvent): void {
    const { role, name, epoch } = event.link.peer;
    if (role !== 'peer') return;
    const outage = this.#outages.get(name);
    if (event.kind === 'up') {
      // The subscribers of a restarted node are new, and read the retained messages themselves.
      if (outage?.epoch === epoch) void this.#announce(event.link, outage.downAt);
      else this.#outages.delete(name);
    } else if (event.reason === 'left') this.#outages.delete(name);
    else if (outage?.epoch !== epoch) {
      const downAt = this.#deps.clock.now();
      this.#outages.set(name, { epoch, downAt });
      // A link that was replaced can end after its successor has come up.
      const successor = this.#deps.links.findLink(name);
      if (successor?.up === true && successor.peer.epoch === epoch) void this.#announce(successor, downAt);
    }
  }

  async #announce(link: Link, downAt: number): Promise<void> {
    const { clock, peers } = this.#deps;
    const { name } = link.peer;
    const upAt = clock.now();
    for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
      const isStopped = await waitFor(clock, attemptPauseMs, (listener) => this.#onStop.add(listener));
      if (isStopped || !link.up) return;
      if (peers.isBroker(name) && (await this.#send(name, downAt, upAt))) break;
    }
    if (link.up) this.#outages.delete(name);
  }

  /** Returns false if the broker has not accepted all changes. */
  async #send(node: string, downAt: number, upAt: number): Promise<boolean> {
    const { clock, peers, log } = this.#deps;
    // A query about no slots serves as a ping. The subscriptions of that node precede its response, so the bus delivers
    // every message that is too new for the list.
    if ((await peers.request(node, { kind: 'retained', slots: [] })) === undefined) return false;
    const since = downAt - unnoticedMsMax;
    if (this.#published.droppedUntil >= downAt) {
      log.warn('too many retained topics changed while a broker was away; its subscribers may keep old values', {
        node,
        remedy: 'let the clients of that node subscribe again',
      });
    }
    const all = this.#published.listSince(since);
    for (let start = 0; start < all.length; start += requestChangesMax) {
      // A change during the outage counts as delayed until its end, so it also reaches subscriptions made meanwhile.
      const changes = all.slice(start, start + requestChangesMax).map(({ topic, hash, qos, at }) => ({
        topic,
        hash,
        qos,
        ageMs: Math.floor(clock.now() - (at < downAt ? at : Math.max(at, upAt))),
      }));
      const reply = await peers.request(node, { kind: 'changed', changes });
      if (reply?.answers.every((response) => responseToCode(response) !== codes.busy) !== true) return false;
    }
    return true;
  }
}

/** A link may have been dead for this long when it goes down. It is more than the timeout of a silent link. */
const unnoticedMsMax = 30_000;
/** Pause before each attempt, in which the node rejoins the cluster and the bus resumes what it has kept. */
const attemptPauseMs = 1000;
/** After that many attempts, the node either runs no broker or does not respond. */
const attemptsMax = 60;
/** Keeps a request at about a megabyte even if its topics are long. */
const requestChangesMax = 1000;
/** Nodes that never return must not fill the memory. */
const outagesMax = 1000;
