import type { Message } from '../../../../io/mqtt/machine/message.js';
import type { DropReason, Session, SessionLimits, Subscription } from '../session.js';
import type { SharedMember } from './commands.js';
import type { ClientRecord, Serial } from './records.js';
import type { Payer } from '../../../../cluster/access/machine/quotas.js';
import type { Usage } from '../../../../cluster/access/usage.js';

/** A subscription of a stored session. */
export interface StoredSubscriber {
  readonly slot: number;
  readonly session: Session;
  readonly subscription: Subscription;
  /** Set by the tree of the node, until it has removed this subscriber. */
  isEnded: boolean;
}

/** A stored session with its subscriptions that match a topic. */
export interface MatchingSession {
  readonly slot: number;
  readonly session: Session;
  readonly subscriptions: readonly Subscription[];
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

/** What the slots of one node count together. */
export interface SlotCounters {
  sessions: number;
  sessionsAway: number;
  subscriptions: number;
  retained: number;
  retainedBytes: number;
  delayed: number;
  delayedBytes: number;
}

/** Counts what the users hold in the slots of one node. */
export interface SlotUsage {
  readonly usage: Usage;
  payerOf(user: string | undefined, tenant: string | undefined): Payer;
}

/** What the slots of one node share. */
export interface SlotHost {
  /** Without it nothing is counted. */
  readonly users?: SlotUsage | undefined;
  readonly limits: SlotLimits;
  readonly counters: SlotCounters;
  /** One tree for all slots, so that a message is matched once. */
  readonly subscribers: {
    add(filter: string, subscriber: StoredSubscriber): void;
    delete(filter: string, subscriber: StoredSubscriber): void;
    /** Each session once. */
    find(topic: string): readonly MatchingSession[];
  };
  /** Bytes of all changes so far. */
  writtenBytes: number;
  nameJob(slot: number): Serial;
  /** The slots are strict, so all brokers have replication. */
  readonly isStrict?: () => boolean;
  /** The state store of a replica of the slot is full. */
  readonly isStoreFull?: (slot: number) => boolean;
  /** Whether the login of a connection has been revoked since it left its will. */
  readonly isWillRevoked?: (clientId: string, record: ClientRecord) => boolean;
  /** See `doubtMs`, `dueNowMs` and `majorityMs` of the cautious time. Without them the time of the slot is believed. */
  readonly doubtMs?: (sinceMs: number) => number;
  readonly dueNowMs?: () => number;
  readonly majorityMs?: () => number;
  /** Whether the node is known to run a broker. */
  isBroker(node: string): boolean;
  /** How long a broker has been in the cluster without a break; 0 if it is away. */
  findPresentMs(node: string): number;
  /** Whether an operator has declared that the node will not come back. */
  isLost(node: string): boolean;
  /** True if this many absent nodes can be all the replicas of a slot. */
  mayLackReplicas(awayCount: number): boolean;
  /** The known shared subscriptions for a topic. */
  findGroups(topic: string): readonly string[];
  hasMember(shared: string, except: string): boolean;
  hasConnectedMember(shared: string, except: string): boolean;
  chooseMember(shared: string, message: Message, except: string): SharedMember | undefined;
  /** `clientId` is empty for a message that was kept for missing sessions. */
  onDropped(why: DropReason, clientId: string, topic?: string): void;
  onRetainRefused(message: Message): void;
  /** A session ends with `messageCount` messages, because its client has stayed away for `expiryMs`. */
  onExpired(clientId: string, expiryMs: number, messageCount: number): void;
  /** `clientId` is empty if it is not known. */
  onUnreadable(what: string, clientId: string): void;
}
