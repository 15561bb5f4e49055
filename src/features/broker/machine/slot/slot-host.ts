import type { Message } from '../../../../io/mqtt/machine/message.ts';
import type { DropReason, Session, SessionLimits, Subscription } from '../session.ts';
import type { SharedMember } from './commands.ts';
import type { ClientRecord, Serial } from './records.ts';
import type { Payer } from '../../../../cluster/access/machine/quotas.ts';
import type { Usage } from '../../../../cluster/access/usage.ts';

/** A subscription of a stored session. */
export interface StoredSubscriber {
  readonly slot: number;
  readonly session: Session;
  readonly subscription: Subscription;
  /**
   * True once the subscriber is deleted. It may stay in the node's filter tree a little longer, but no longer matches.
   */
  isEnded: boolean;
}

/** A stored session with its subscriptions that match a topic. */
export interface MatchingSession {
  readonly slot: number;
  readonly session: Session;
  readonly subscriptions: readonly Subscription[];
}

/** The record key of a retained message, and the slot that has it. */
export interface RetainedKey {
  readonly key: string;
  readonly slot: number;
}

/** Limits of all slots of one node together, and of each session. */
export interface SlotLimits extends SessionLimits {
  readonly sessionsMax: number;
  readonly queueAgeMaxMs: number;
  readonly missingQueueMax: number;
  readonly queueQos0: boolean;
  readonly delayedMax: number;
  readonly delayedBytesMax: number;
  readonly retainedMax: number;
  readonly retainedBytesMax: number;
}

/** Counters that all slots of one node share. */
export interface SlotCounters {
  sessions: number;
  sessionsAway: number;
  subscriptions: number;
  retained: number;
  retainedBytes: number;
  delayed: number;
  delayedBytes: number;
}

/** Quota accounting for what users hold in the slots of one node. */
export interface SlotUsage {
  readonly usage: Usage;
  payerOf(user: string | undefined, tenant: string | undefined): Payer;
}

/**
 * The state and services that all slots of one node share. A _slot_ is a partition of the cluster's MQTT sessions and
 * retained messages. It runs as a state machine without I/O, and this object, which `BrokerCluster` creates, is all
 * that it knows of its node and the cluster.
 */
export interface SlotHost {
  /** Quota accounting. If undefined, nothing is accounted. */
  readonly quotaAccounting?: SlotUsage | undefined;
  readonly limits: SlotLimits;
  readonly counters: SlotCounters;
  /** One filter tree for all slots, so that a message is matched only once. */
  readonly subscribers: {
    add(filter: string, subscriber: StoredSubscriber): void;
    delete(filter: string, subscriber: StoredSubscriber): void;
    /** Returns the sessions that match a topic, without duplicates. */
    find(topic: string): readonly MatchingSession[];
  };
  /** One index of the retained topics of all slots, so that a subscription need not search each slot. */
  readonly retainedIndex: {
    set(entry: RetainedKey): void;
    delete(entry: RetainedKey): void;
    /** Like `delete` for very many entries, which it removes over several turns of the event loop. */
    deleteLater(entries: Iterable<RetainedKey>): void;
  };
  /** Total size of all changes so far. `applyCommands` measures its work by it. */
  writtenBytes: number;
  /** Returns a cluster-wide unique id for a job, which is stored work such as publishing a will. */
  createJobId(slot: number): Serial;
  /** True if replication is strict: a slot never has two owners, even in a network partition. */
  readonly isStrict?: () => boolean;
  /** True if sessions are on disk or strict. Publishers then wait for heap capacity without a time limit. */
  readonly isDurable?: () => boolean;
  /** True if the state store of a replica of the slot is full. */
  readonly isStoreFull?: (slot: number) => boolean;
  /** Whether the login of a connection has been revoked since it left its will. */
  readonly isWillRevoked?: (clientId: string, record: ClientRecord) => boolean;
  /**
   * This function and the next two protect against a wall clock that is ahead, which would delete or publish data too
   * early. If they are undefined, the slot trusts its own time.
   *
   * Returns by how much the clock may have run ahead since `sinceMs`. Data from that time is deleted for its age only
   * if it is still old enough after subtracting that.
   */
  readonly clockUncertaintyMs?: (sinceMs: number) => number;
  /**
   * The time that decides whether a delayed message is due. It is the local time, unless the local clock is far ahead
   * of the other nodes.
   */
  readonly dueNowMs?: () => number;
  /** The time on most machines of the cluster, against which messages expire. */
  readonly majorityMs?: () => number;
  /** Whether the node is known to run a broker. */
  isBroker(node: string): boolean;
  /** How long a broker has been in the cluster without interruption, or 0 if it is absent. */
  findPresentMs(node: string): number;
  /** Whether an operator has declared that the node will not come back. */
  isLost(node: string): boolean;
  /** True if this many absent nodes can be all the replicas of a slot. */
  mayMissAllReplicas(awayCount: number): boolean;
  /** The known shared subscriptions for a topic. */
  findGroups(topic: string): readonly string[];
  /** Whether the shared subscription with the full filter `shared` has a member other than the given client id. */
  hasMember(shared: string, excludedClientId: string): boolean;
  hasConnectedMember(shared: string, excludedClientId: string): boolean;
  chooseMember(shared: string, message: Message, excludedClientId: string): SharedMember | undefined;
  /** Reports a dropped message. `clientId` is empty for a message that was buffered for missing sessions. */
  onDropped(why: DropReason, clientId: string, topic?: string): void;
  onRetainRefused(message: Message): void;
  /**
   * Reports that a session has expired with `messageCount` messages, because its client was disconnected for
   * `expiryMs`.
   */
  onExpired(clientId: string, expiryMs: number, messageCount: number): void;
  /** Reports data that cannot be decoded. `clientId` is empty if it is unknown. */
  onUnreadable(what: string, clientId: string): void;
}
