import { after, type MonotonicMs } from '../../../base/clock.js';
import { retryDelayMs } from '../../../base/time/backoff.js';
import { RateLimit } from '../../../base/time/rate-limit.js';
import type { SwimEffects } from './swim-effects.js';
import type { Facts } from './facts.js';
import { leafBitsMax } from './member-table.js';
import type { Digest, RecordMessage, SuspectMessage, SyncEndMessage, SyncMessage } from './messages.js';
import type { Outbox } from './outbox.js';
import type { PacketHead } from './packet.js';
import type { SwimParts } from './swim-parts.js';
import { pickSlots } from './probe-order.js';

/** The sender of a question or an answer. */
export interface SyncPeer {
  readonly address: string;
  /** -1 for an unknown sender. */
  readonly slot: number;
  /** Longest answer that may go there. No limit for a sender that proved to have the cluster key. */
  readonly answerBytesMax?: number;
}

/**
 * Repairs member tables that differ. There is no periodic exchange of full tables: each acknowledgement carries a
 * digest, and a node requests only the ranges that differ.
 *
 * A request brings what the other node knows. If the tables still differ, the other node is told and asks in turn.
 * Requests are rare while updates are spreading, become rarer if they bring nothing, and answers are limited in rate.
 * Whether a request brought anything is decided when the next one is due, because datagrams overtake each other: the
 * end of an answer can arrive before its content.
 */
export class AntiEntropy {
  readonly #parts: SwimParts;
  readonly #facts: Facts;
  readonly #outbox: Outbox;
  readonly #picked: number[] = [];
  #nextPullAt: MonotonicMs;
  #waitMs: number;
  #eagerAt = Number.POSITIVE_INFINITY;
  #eagerUntil: MonotonicMs;
  #asked: SyncPeer | undefined;
  /** Nodes that answered this node's join and have not sent their members yet. */
  readonly #welcomers = new Map<string, SyncPeer>();
  #firstTries = 0;
  /** The largest number of live members in the answers to a new node. 0 before the first answer. */
  #expectedCount = 0;
  #caughtUp = false;
  #hashBefore = 0;
  #askedAt: MonotonicMs;
  /** True once the last answer ended. Before that, silence may be a lost packet. */
  #isAnswered = false;
  readonly #rate: RateLimit;

  constructor(parts: SwimParts, facts: Facts, outbox: Outbox, now: MonotonicMs) {
    this.#parts = parts;
    this.#facts = facts;
    this.#outbox = outbox;
    this.#nextPullAt = now;
    this.#askedAt = now;
    this.#waitMs = parts.options.syncPeriodMs;
    this.#rate = new RateLimit(parts.options.syncPacketsPerSecond);
    this.#eagerUntil = now;
  }

  /** When `tick` has work to do. */
  get nextAt(): number {
    return this.#eagerAt;
  }

  /** True once this node knows as many members as the nodes that answered its join. Stays false if none did. */
  get hasCaughtUp(): boolean {
    const isTold = this.#expectedCount > 0 && this.#welcomers.size === 0;
    this.#caughtUp ||= isTold && this.#parts.table.liveCount >= this.#expectedCount;
    return this.#caughtUp;
  }

  /**
   * Sends a new node's first question: it introduces itself and asks for all members. The question is repeated, also
   * to other nodes, until it was answered.
   */
  pullFirst(now: MonotonicMs, peer: SyncPeer, out: SwimEffects): void {
    if (!this.hasCaughtUp) {
      if (this.#welcomers.size < welcomersMax) this.#welcomers.set(peer.address, peer);
      this.#eagerAt = Math.min(this.#eagerAt, after(now, this.#firstWaitMs()));
    }
    this.#ask(now, { peer, introduces: true }, out);
  }

  /**
   * Starts a short time in which this new node asks other members repeatedly, because many nodes may be starting
   * together.
   */
  beginEagerly(now: MonotonicMs): void {
    if (!this.#parts.options.digestSync) return;
    this.#eagerUntil = after(now, eagerMs);
    this.#eagerAt = after(now, this.#eagerWaitMs());
  }

  tick(now: MonotonicMs, out: SwimEffects): void {
    if (now < this.#eagerAt) return;
    const isFirst = this.#welcomers.size > 0;
    const waitMs = isFirst ? this.#firstWaitMs() : this.#eagerWaitMs();
    this.#eagerAt = now < this.#eagerUntil ? after(now, waitMs) : Number.POSITIVE_INFINITY;
    const { table, random, self } = this.#parts;
    const isOther = (slot: number): boolean => table.isAlive(slot) && table.nameOf(slot) !== self.life.name;
    pickSlots(random, { capacity: table.capacity, count: 1 }, isOther, this.#picked);
    const slot = this.#picked[0];
    const other = slot === undefined ? undefined : { address: table.lifeOf(slot).address, slot };
    this.#firstTries += 1;
    // A node that answered the join may be overloaded or not up yet. By now other members may be known that can
    // answer.
    const peer = isFirst && (other === undefined || this.#firstTries % 2 === 1) ? this.#nextWelcomer() : other;
    if (peer !== undefined) this.#ask(now, { peer, introduces: isFirst }, out);
  }

  /** Compares a member's digest with ours. */
  compare(now: MonotonicMs, peer: SyncPeer, digest: Digest, out: SwimEffects): void {
    const { options, table } = this.#parts;
    if (!options.digestSync) return;
    if (this.#isEqual(digest)) {
      this.#tablesAgree(now);
      return;
    }
    if (now < this.#mayPullAt(digest)) return;
    // Updates that are spreading will arrive by themselves. A large difference will not.
    const isSettled = now - this.#facts.changedAt > options.gossipPeriodMs * settledRounds;
    if (!isSettled && Math.abs(digest.count - table.liveCount) <= smallDifference) return;
    this.pull(now, peer, out);
  }

  /** Requests everything that differs. */
  pull(now: MonotonicMs, peer: SyncPeer, out: SwimEffects): void {
    this.#ask(now, { peer, introduces: false }, out);
  }

  #ask(now: MonotonicMs, question: { readonly peer: SyncPeer; readonly introduces: boolean }, out: SwimEffects): void {
    const { table, counts, options, self } = this.#parts;
    const { peer, introduces } = question;
    counts['sync-asked'] += 1;
    if (table.hash !== this.#hashBefore) this.#waitMs = options.syncPeriodMs;
    else if (this.#isAnswered) this.#waitMs = retryDelayMs({ backoffMs: this.#waitMs, backoffMaxMs: waitMsMax }, 1);
    this.#nextPullAt = after(now, this.#waitMs);
    this.#askedAt = now;
    this.#asked = peer;
    this.#isAnswered = false;
    this.#hashBefore = table.hash;
    // About four members per leaf. All leaves and the header must fit into one datagram.
    const fits = (options.datagramMaxBytes >= 1300 ? leafBitsMax : leafBitsMax - 2) - (introduces ? 1 : 0);
    const bits = Math.max(0, Math.min(fits, Math.ceil(Math.log2(Math.max(1, table.liveCount / 4)))));
    const leaves: number[] = [];
    for (let index = 0; index < 1 << bits; index += 1) leaves.push(table.leafHash(index, bits));
    // All in one datagram. Only members get answers, so a new node introduces itself before it asks. Later, the
    // leaves come first because they must fit. A node that has lost this one then refuses this question and answers
    // the next.
    const own = { kind: 'alive', life: self.life, incarnation: self.incarnation } as const;
    const sync = { kind: 'sync', bits, leaves } as const;
    this.#outbox.question({ ...peer, share: 1 }, introduces ? [own, sync] : [sync, own], out);
  }

  /**
   * Sends the members of the leaves that differ. Unknown senders get nothing, except that a node with an old epoch
   * learns of the later one.
   */
  answer(now: MonotonicMs, peer: SyncPeer & { readonly head: PacketHead }, sync: SyncMessage, out: SwimEffects): void {
    const { counts, options, table } = this.#parts;
    const freePackets = Math.floor(this.#rate.available(now));
    if (peer.slot < 0) this.#tellLaterLife(peer, out);
    // One datagram is the end of the answer, so the answer never exceeds what the question's length allows.
    const paidPackets = Math.floor((peer.answerBytesMax ?? Number.POSITIVE_INFINITY) / options.datagramMaxBytes) - 1;
    if (peer.slot < 0 || freePackets < 1 || paidPackets < 1) {
      counts[peer.slot >= 0 && paidPackets < 1 ? 'drop-amplifying' : 'sync-refused'] += 1;
      return;
    }
    counts['sync-answered'] += 1;
    const packetsMax = Math.max(1, Math.min(options.syncPacketsMax, freePackets, paidPackets));
    const slots = this.#slotsThatDiffer(sync);
    const { sent, packets } = this.#outbox.stream({ ...peer, packetsMax }, this.#records(slots), out);
    this.#rate.spend(packets, now);
    const { liveCount: count, hash } = table;
    const selected = slots.length + slots.filter((slot) => this.#findSuspicion(slot) !== undefined).length;
    this.#outbox.toAddress(
      peer.address,
      peer.slot,
      [{ kind: 'sync-end', count, hash, truncated: sent < selected }],
      out,
    );
  }

  /** Takes the end of an answer, or a hint that the tables differ. */
  ended(now: MonotonicMs, peer: SyncPeer, end: SyncEndMessage, out: SwimEffects): void {
    const { table } = this.#parts;
    // A member that was asked by its host name answers from an IP address.
    const isAnswer = this.#asked?.address === peer.address || (peer.slot >= 0 && this.#asked?.slot === peer.slot);
    if (isAnswer) this.#asked = undefined;
    if (isAnswer && this.#welcomers.size > 0 && !this.#welcomers.delete(peer.address)) this.#welcomers.clear();
    else this.#welcomers.delete(peer.address);
    if (!this.#caughtUp) this.#expectedCount = Math.max(this.#expectedCount, end.count);
    if (this.#isEqual(end)) {
      this.#tablesAgree(now);
      return;
    }
    if (!isAnswer) {
      this.compare(now, peer, end, out);
      return;
    }
    this.#isAnswered = true;
    if (end.truncated) {
      // There is more. Asking again before the first part has arrived would bring the same part again.
      if (table.hash !== this.#hashBefore) this.pull(now, peer, out);
      else this.#eagerAt = Math.min(this.#eagerAt, after(now, this.#waitMs / 4));
      return;
    }
    const { liveCount: count, hash } = table;
    this.#outbox.toAddress(peer.address, peer.slot, [{ kind: 'sync-end', count, hash, truncated: false }], out);
  }

  /** Another node has the same table, so requests that brought nothing no longer count. */
  #tablesAgree(now: MonotonicMs): void {
    this.#waitMs = this.#parts.options.syncPeriodMs;
    if (this.#nextPullAt - now > this.#waitMs) this.#nextPullAt = after(now, this.#waitMs);
  }

  /**
   * A node that knows far fewer members does not wait long, even after requests that brought nothing: the others may
   * have known as little.
   */
  #mayPullAt(digest: Digest): number {
    const { table, options } = this.#parts;
    const isFull = table.liveCount + table.goneCount >= options.membersMax;
    const isBehind = digest.count - table.liveCount > smallDifference && !isFull;
    return isBehind ? Math.min(this.#nextPullAt, this.#askedAt + waitBehindMsMax) : this.#nextPullAt;
  }

  /** The nodes that answered the join, one after the other. */
  #nextWelcomer(): SyncPeer | undefined {
    for (const [address, peer] of this.#welcomers) {
      this.#welcomers.delete(address);
      this.#welcomers.set(address, peer);
      return peer;
    }
    return undefined;
  }

  #firstWaitMs(): number {
    return this.#parts.options.syncPeriodMs / 2;
  }

  /**
   * A process whose clock was set back has a lower epoch than its own tombstone. Only the process itself can choose a
   * higher one.
   */
  #tellLaterLife(peer: SyncPeer & { readonly head: PacketHead }, out: SwimEffects): void {
    const { table } = this.#parts;
    const slot = table.findSlot(peer.head.name);
    if (slot < 0 || table.lifeOf(slot).epoch <= peer.head.epoch) return;
    const record = { kind: 'record', life: table.lifeOf(slot), incarnation: table.incarnationOf(slot) } as const;
    this.#outbox.toAddress(peer.address, -1, [record], out);
  }

  #eagerWaitMs(): number {
    return this.#parts.options.syncPeriodMs * 2 + this.#parts.random.below(this.#parts.options.syncPeriodMs * 2);
  }

  #isEqual(digest: Digest): boolean {
    return digest.hash === this.#parts.table.hash && digest.count === this.#parts.table.liveCount;
  }

  /** Starts at a random position, so that several truncated answers contain different members. */
  #slotsThatDiffer(sync: SyncMessage): number[] {
    const { table, random } = this.#parts;
    const differs: boolean[] = [];
    for (let index = 0; index < sync.leaves.length; index += 1) {
      differs.push(sync.leaves[index] !== table.leafHash(index, sync.bits));
    }
    const slots: number[] = [];
    const { capacity } = table;
    const start = capacity === 0 ? 0 : random.below(capacity);
    for (let step = 0; step < capacity; step += 1) {
      const slot = (start + step) % capacity;
      if (table.isLive(slot) && differs[table.leafOf(slot, sync.bits)] === true) slots.push(slot);
    }
    return slots;
  }

  /**
   * A record contains only what its subject stated. If a suspicion has a higher incarnation, it follows as a separate
   * part.
   */
  *#records(slots: readonly number[]): Iterable<RecordMessage | SuspectMessage> {
    const { table } = this.#parts;
    for (const slot of slots) {
      yield { kind: 'record', life: table.lifeOf(slot), incarnation: table.statedOf(slot) };
      const suspicion = this.#findSuspicion(slot);
      if (suspicion !== undefined) yield suspicion;
    }
  }

  #findSuspicion(slot: number): SuspectMessage | undefined {
    const { table, suspicions } = this.#parts;
    const incarnation = table.incarnationOf(slot);
    const from = suspicions.find(slot)?.accusers[0];
    if (incarnation === table.statedOf(slot) || from === undefined) return undefined;
    const { name, epoch } = table.lifeOf(slot);
    return { kind: 'suspect', name, epoch, incarnation, from, refused: false };
  }
}

/** One join attempt asks at most this many nodes. */
const welcomersMax = 64;
/** How long a new node keeps asking. After that, the digests in acknowledgements show when a request is needed. */
const eagerMs = 3000;
/** Gossip rounds without a change after which all updates are assumed to have arrived. */
const settledRounds = 4;
/** A difference of this many members is left to gossip. */
const smallDifference = 3;
/** Two tables that never become equal are a defect. Asking more often does not help. */
const waitMsMax = 10_000;
/** About one request per acknowledgement of this node's own probes. */
const waitBehindMsMax = 1000;
