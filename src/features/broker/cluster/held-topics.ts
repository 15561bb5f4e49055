import type { QueueState } from '../../../cluster/access/usage.ts';
import type { Clock } from '../../../base/clock.ts';
import { findTenant, isTenantMqttTopic, mqttRootOf } from '../../../base/tenant-names.ts';
import { findRecipient, matchesFilter } from '../../../io/mqtt/machine/topic-filter.ts';
import { isLossless, type SessionLimits } from '../machine/session.ts';
import type { BrokerSlot } from '../machine/slot/broker-slot.ts';
import type { HeldRequest } from '../machine/slot/commands.ts';
import type { SlotHost } from '../machine/slot/slot-host.ts';
import type { BrokerPeers } from './broker-peers.ts';

/**
 * The backpressure that one broker announces. It has two independent parts:
 * - `isCrowded` stops all messages. While nodes with sessions are absent, the broker buffers messages for them, and
 *   that buffer is full.
 * - `filters` stops the matching messages, if their publisher is charged to one of the users or tenants in `owners`.
 *   Without `owners`, it stops those of every publisher.
 */
type Hold = Omit<HeldRequest, 'kind'>;

export interface HeldTopicsDeps {
  /** Whether a slot of this node has a replica whose state store is full. */
  readonly hasFullStore?: () => boolean;
  readonly clock: Clock;
  readonly peers: BrokerPeers;
  readonly users?: SlotHost['quotaAccounting'];
  readonly limits: SessionLimits;
  /** Whether a slot of this node buffers messages for sessions on absent nodes, and that buffer is full. */
  readonly isMissingBufferFull: () => boolean;
  /** See `SlotHost.isDurable`. */
  readonly isDurable: () => boolean;
  readonly slots: () => Iterable<BrokerSlot>;
}

const noHold: Hold = { isCrowded: false, filters: [], owners: undefined };
const renewMs = 1000;
/** Lease of a hold, so that it expires if its node stops renewing it. */
const leaseMs = 5000;
const filtersMax = 256;

/**
 * Cluster-wide backpressure for persistent sessions. Their queues are stored in _slots_, which are partitions of the
 * sessions, each owned by one broker. When a broker is short of heap or storage for these queues, it announces a _hold_
 * with the filters of those sessions. All brokers then refuse matching messages at QoS 1 and 2 as they arrive. A _quota
 * owner_ is the user or tenant that is charged for a client.
 *
 * Refusing a message only at the full slot would be too late. The message also goes to other slots, which would have
 * queued it by then, and would queue another copy each time the publisher retries.
 */
export class HeldTopics {
  readonly #deps: HeldTopicsDeps;
  /** The active holds by node, including this node's. */
  readonly #holds = new Map<string, Hold & { readonly untilMs: number }>();
  /** The hold that this node announced last. */
  #announcedHold = noHold;
  /** How much of this node's heap the queues used at the last review. `light` needs no backpressure. */
  #heapPressure: QueueState = 'light';
  #renewAtMs = 0;
  #hasFullStore = false;
  #nextStoreCheckMs = 0;

  constructor(deps: HeldTopicsDeps) {
    this.#deps = deps;
  }

  /** True while no node has a hold, and the heap of this one has capacity. */
  get isIdle(): boolean {
    return this.#announcedHold === noHold && this.#holds.size === 0 && this.#heapPressure === 'light';
  }

  /** True if, on any node, the buffer of messages for the sessions of absent nodes is full. */
  get isCrowded(): boolean {
    return this.#holds.size > 0 && [...this.#holds.values()].some(({ isCrowded }) => isCrowded);
  }

  /** Whether some hold stops the messages on `topic` from publishers that are charged to the quota owner `owner`. */
  has(topic: string, owner: string): boolean {
    if (this.#holds.size === 0) return false;
    const recipient = findRecipient(topic, false);
    const topicToMatch = recipient === undefined ? topic : recipientToTopic(recipient);
    return [...this.#holds.values()].some(
      ({ filters, owners }) =>
        owners?.includes(owner) !== false && filters.some((filter) => matchesFilter(filter, topicToMatch)),
    );
  }

  receive({ isCrowded, filters, owners }: Hold, node: string): void {
    if (!isCrowded && filters.length === 0) this.#holds.delete(node);
    else this.#holds.set(node, { isCrowded, filters, owners, untilMs: this.#deps.clock.now() + leaseMs });
  }

  /**
   * Updates this node's hold. Call it after the slots have accepted messages, and periodically. It is cheap while there
   * is capacity.
   */
  update(): void {
    const { clock, users } = this.#deps;
    const isCrowded = this.#deps.isMissingBufferFull();
    this.#checkStores();
    const state = users?.usage.findQueueState() ?? 'light';
    const isShortOfSpace = state !== 'light' || this.#hasFullStore;
    if (!isCrowded && !isShortOfSpace && this.isIdle) return;
    const nowMs = clock.now();
    const isSame = isCrowded === this.#announcedHold.isCrowded && state === this.#heapPressure;
    if (isSame && nowMs < this.#renewAtMs) return;
    this.#renewAtMs = nowMs + renewMs;
    this.#heapPressure = state;
    for (const [node, { untilMs }] of this.#holds) if (untilMs <= nowMs) this.#holds.delete(node);
    this.#announce({ ...(isShortOfSpace ? this.#findTopicsToHold() : noHold), isCrowded });
  }

  #checkStores(): void {
    const nowMs = this.#deps.clock.now();
    if (nowMs < this.#nextStoreCheckMs) return;
    this.#nextStoreCheckMs = nowMs + renewMs;
    this.#hasFullStore = this.#deps.hasFullStore?.() === true;
  }

  #isFull(slot: BrokerSlot): boolean {
    return this.#hasFullStore && slot.journal.isStoreFull;
  }

  #announce(found: Hold): void {
    const { peers } = this.#deps;
    const hold = found.isCrowded || found.filters.length > 0 ? found : noHold;
    if (hold === this.#announcedHold) return;
    this.#announcedHold = hold;
    for (const node of [peers.self, ...peers.others.keys()]) void peers.request(node, { kind: 'held', ...hold });
  }

  /**
   * Finds the persistent sessions whose queues are too large or whose store is full. Returns the filters that bring
   * them messages, including direct messages to their client ids, and their quota owners.
   */
  #findTopicsToHold(): Omit<Hold, 'isCrowded'> {
    const [filters, directTopics, owners] = [new Set<string>(), new Set<string>(), new Set<string>()];
    for (const slot of this.#deps.slots()) {
      const isFull = this.#isFull(slot);
      // `holding` is the session's resource account, and `payer.owner` the user or tenant that is charged for it.
      for (const { clientId, record, session, holding } of slot.clients.all.values()) {
        if (!record.isStored || (!isFull && holding?.usage.hasHeavyQueues(holding.payer.owner) !== true)) continue;
        if (holding !== undefined) owners.add(holding.payer.owner);
        directTopics.add(recipientToTopic(clientId));
        for (const { filter, qos } of session?.subscriptions.values() ?? []) if (qos > 0) filters.add(filter);
      }
    }
    const isForAll = this.#hasFullStore || (owners.size > 0 && this.#holdsOtherOwners());
    return {
      filters: [...widenFilters(filters), ...widenFilters(directTopics)],
      owners: isForAll ? undefined : [...owners],
    };
  }

  /**
   * Whether the hold applies to all publishers, and not only to those of the quota owners whose queues are too large.
   * That is the case only while the queues are full, when further messages would be dropped. If the sessions are only
   * in memory and their limits allow drops, it lasts briefly, so that one subscriber cannot stall a whole fleet.
   */
  #holdsOtherOwners(): boolean {
    const { users, limits, isDurable } = this.#deps;
    return (
      this.#heapPressure === 'full' && users?.usage.mustOtherPublishersWait(isDurable() || isLossless(limits)) === true
    );
  }
}

/** Returns the topic that represents direct messages to a client. Wildcards and slashes in its id are replaced. */
function recipientToTopic(clientId: string): string {
  return `${mqttRootOf(findTenant(clientId))}$p2p/${clientId.replaceAll(/[#+/]/g, '_')}`;
}

/**
 * Truncates the filters until there are few enough, for example `a/b/c` to `a/#`. The result matches at least the same
 * topics, except for some that begin with `$`. A tenant's two-level prefix `$tenant/{name}` is preserved, so that its
 * queues do not block other tenants.
 */
function widenFilters(filters: ReadonlySet<string>, levels = 3): ReadonlySet<string> {
  if (filters.size <= filtersMax || levels < 0) return filters;
  const cut = (filter: string): string => {
    const parts = filter.split('/');
    const levelsMax = isTenantMqttTopic(filter) ? levels + 2 : levels;
    return parts.length > levelsMax ? [...parts.slice(0, levelsMax), '#'].join('/') : filter;
  };
  return widenFilters(new Set(Array.from(filters, cut)), levels - 1);
}
