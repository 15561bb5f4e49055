import { after, type MonotonicMs } from '../../../base/clock.ts';
import { retryDelayMs } from '../../../base/time/backoff.ts';
import { RateLimit } from '../../../base/time/rate-limit.ts';
import type { SwimEffects } from './swim-effects.ts';
import type { MemberStates } from './member-states.ts';
import { leafBitsMax } from './member-table.ts';
import type { Digest, RecordMessage, SuspectMessage, SyncEndMessage, SyncMessage } from './messages.ts';
import type { Outbox } from './outbox.ts';
import type { PacketHead } from './packet.ts';
import type { SwimParts } from './swim-parts.ts';
import { pickSlots } from './probe-order.ts';

/** The sender of a sync request or response. */
export interface SyncPeer {
  readonly address: string;
  /** The sender's index (slot) in the member table, or -1 if it is unknown. */
  readonly slot: number;
  /**
   * Maximum size of a response to this sender. A sender address can be forged, so a long response to a short request
   * could be used to flood a victim. Unlimited for a sender that proved to have the cluster key.
   */
  readonly responseBytesMax?: number;
}

/**
 * Repairs member tables that differ because gossip has missed an update. There is no periodic exchange of full tables.
 * Each acknowledgement of a probe carries a digest: the count and hash of the live members. The members are also
 * divided into *leaves* by the hash of their names, and a node whose digest differs requests only the leaves with a
 * different hash. A joining node also fetches its first members this way.
 *
 * A request (`sync`) contains the leaf hashes. The response is a series of records, one per member, and a `sync-end`
 * with the responder's digest. If the tables still differ, the requester sends its own digest back, so that the other
 * node can make a request in turn.
 *
 * Requests are rare while gossip is still spreading updates, and back off if they change nothing. Responses are
 * rate-limited. Whether a request changed anything is only decided when the next one is due, because datagrams can be
 * reordered: the end of a response can arrive before its content.
 */
export class AntiEntropy {
  /** The shared state of the gossip state machine. */
  readonly #parts: SwimParts;
  readonly #memberStates: MemberStates;
  readonly #outbox: Outbox;
  readonly #pickedSlots: number[] = [];
  /** Earliest time at which a differing digest triggers a request. */
  #nextRequestAt: MonotonicMs;
  /** Current interval between requests. It grows while completed requests change nothing. */
  #waitMs: number;
  /** Time of the next *eager* request, one that is sent without a differing digest, or infinity if none is planned. */
  #nextEagerRequestAt = Number.POSITIVE_INFINITY;
  /** End of the period after joining in which this node sends eager requests. */
  #eagerUntil: MonotonicMs;
  /** The peer of the last request, until its `sync-end` arrives. */
  #pendingPeer: SyncPeer | undefined;
  /** Nodes that responded to this node's join and have not sent their members yet. */
  readonly #joinResponders = new Map<string, SyncPeer>();
  #eagerAttempts = 0;
  /** The largest number of live members in the responses to a new node. 0 before the first response. */
  #expectedCount = 0;
  #caughtUp = false;
  /** Hash of the table when the last request was sent. */
  #hashAtRequest = 0;
  #requestedAt: MonotonicMs;
  /** True once the response to the last request has ended. Until then, an unchanged table may only mean packet loss. */
  #hasResponse = false;
  readonly #responseRateLimit: RateLimit;

  constructor(parts: SwimParts, memberStates: MemberStates, outbox: Outbox, now: MonotonicMs) {
    this.#parts = parts;
    this.#memberStates = memberStates;
    this.#outbox = outbox;
    this.#nextRequestAt = now;
    this.#requestedAt = now;
    this.#waitMs = parts.options.syncPeriodMs;
    this.#responseRateLimit = new RateLimit(parts.options.syncPacketsPerSecond);
    this.#eagerUntil = now;
  }

  /** When `tick` has work to do. */
  get nextAt(): number {
    return this.#nextEagerRequestAt;
  }

  /** True once this node knows as many members as the nodes that responded to its join. Stays false if none did. */
  get hasCaughtUp(): boolean {
    const hasAllResponses = this.#expectedCount > 0 && this.#joinResponders.size === 0;
    this.#caughtUp ||= hasAllResponses && this.#parts.table.liveCount >= this.#expectedCount;
    return this.#caughtUp;
  }

  /**
   * Sends a new node's first request, in which it introduces itself and requests all members. The request is repeated,
   * also to other nodes, until it gets a response.
   */
  requestFirstSync(now: MonotonicMs, peer: SyncPeer, out: SwimEffects): void {
    if (!this.hasCaughtUp) {
      if (this.#joinResponders.size < joinRespondersMax) this.#joinResponders.set(peer.address, peer);
      this.#nextEagerRequestAt = Math.min(this.#nextEagerRequestAt, after(now, this.#initialRetryMs()));
    }
    this.#sendRequest(now, { peer, introduces: true, isWelcome: true }, out);
  }

  /**
   * Starts a short period in which this new node repeatedly requests the members of other nodes. If many nodes start
   * together, each first response has only a part of the cluster.
   */
  beginEagerly(now: MonotonicMs): void {
    if (!this.#parts.options.digestSync) return;
    this.#eagerUntil = after(now, eagerMs);
    this.#nextEagerRequestAt = after(now, this.#eagerWaitMs());
  }

  tick(now: MonotonicMs, out: SwimEffects): void {
    if (now < this.#nextEagerRequestAt) return;
    const isInitialSync = this.#joinResponders.size > 0;
    const waitMs = isInitialSync ? this.#initialRetryMs() : this.#eagerWaitMs();
    this.#nextEagerRequestAt = now < this.#eagerUntil ? after(now, waitMs) : Number.POSITIVE_INFINITY;
    const { table, random, self } = this.#parts;
    const isOther = (slot: number): boolean => table.isAlive(slot) && table.nameOf(slot) !== self.life.name;
    pickSlots(random, { capacity: table.capacity, count: 1 }, isOther, this.#pickedSlots);
    const slot = this.#pickedSlots[0];
    const other = slot === undefined ? undefined : { address: table.generationOf(slot).address, slot };
    this.#eagerAttempts += 1;
    // A node that responded to the join may be overloaded or not up yet, so alternate with other members that are known
    // by now.
    const peer =
      isInitialSync && (other === undefined || this.#eagerAttempts % 2 === 1) ? this.#nextJoinResponder() : other;
    if (peer !== undefined) this.#sendRequest(now, { peer, introduces: isInitialSync, isWelcome: peer !== other }, out);
  }

  /** Compares a member's digest with the local one, and sends a request if they differ and one is due. */
  compare(now: MonotonicMs, peer: SyncPeer, digest: Digest, out: SwimEffects): void {
    const { options, table } = this.#parts;
    if (!options.digestSync) return;
    if (this.#isEqual(digest)) {
      this.#resetBackoff(now);
      return;
    }
    if (now < this.#earliestRequestAt(digest)) return;
    // While the table is still changing, a small difference is probably an update that gossip is about to deliver. A
    // large difference needs a request in any case.
    const isSettled = now - this.#memberStates.changedAt > options.gossipPeriodMs * settledRounds;
    if (!isSettled && Math.abs(digest.count - table.liveCount) <= smallDifference) return;
    this.requestSync(now, peer, out);
  }

  /** Requests everything that differs. */
  requestSync(now: MonotonicMs, peer: SyncPeer, out: SwimEffects): void {
    this.#sendRequest(now, { peer, introduces: false, isWelcome: false }, out);
  }

  /**
   * Sends a `sync`. `introduces` is true if the peer may not know this node yet, and `isWelcome` if it has responded to
   * this node's join.
   */
  #sendRequest(
    now: MonotonicMs,
    request: { readonly peer: SyncPeer; readonly introduces: boolean; readonly isWelcome: boolean },
    out: SwimEffects,
  ): void {
    const { table, counts, options, self } = this.#parts;
    const { peer, introduces, isWelcome } = request;
    counts['sync-asked'] += 1;
    // Back off only if the previous request got a response and the table has not changed since.
    if (table.hash !== this.#hashAtRequest) this.#waitMs = options.syncPeriodMs;
    else if (this.#hasResponse) this.#waitMs = retryDelayMs({ backoffMs: this.#waitMs, backoffMaxMs: waitMsMax }, 1);
    this.#nextRequestAt = after(now, this.#waitMs);
    this.#requestedAt = now;
    this.#pendingPeer = peer;
    this.#hasResponse = false;
    this.#hashAtRequest = table.hash;
    // Use `2 ** bits` leaves, with about four members each. All leaves and the header must fit into one datagram, so a
    // small datagram size or an introduction allows fewer.
    const bitsMax = (options.datagramMaxBytes >= 1300 ? leafBitsMax : leafBitsMax - 2) - (introduces ? 1 : 0);
    const bits = Math.max(0, Math.min(bitsMax, Math.ceil(Math.log2(Math.max(1, table.liveCount / 4)))));
    const leaves: number[] = [];
    for (let index = 0; index < 1 << bits; index += 1) leaves.push(table.leafHash(index, bits));
    // Only known members get a response, so the request includes this node's `alive`, and messages that do not fit into
    // the datagram are omitted. A new node puts its `alive` first, so that the peer knows it when it reads the `sync`.
    // Otherwise the `sync` comes first, so that it certainly fits. A peer that has forgotten this node then rejects
    // this request, learns of the node from the `alive`, and responds to the next one.
    const selfAlive = { kind: 'alive', life: self.life, incarnation: self.incarnation } as const;
    const sync = { kind: 'sync', bits, leaves } as const;
    // `minLengthFraction` is the fraction of a datagram to which an unencrypted request is padded. The responder limits
    // its response to a multiple of the request's size, so a full datagram allows the longest one.
    this.#outbox.sendRequest(
      { ...peer, minLengthFraction: 1, isForAnyProject: isWelcome },
      introduces ? [selfAlive, sync] : [sync, selfAlive],
      out,
    );
  }

  /**
   * Responds with the members of the leaves that differ. Unknown senders get nothing, except that a node with an old
   * epoch learns of the later one.
   */
  respond(now: MonotonicMs, peer: SyncPeer & { readonly head: PacketHead }, sync: SyncMessage, out: SwimEffects): void {
    const { counts, options, table } = this.#parts;
    const freePackets = Math.floor(this.#responseRateLimit.available(now));
    if (peer.slot < 0) this.#sendLaterGeneration(peer, out);
    // Reserve one datagram for `sync-end`, so that the response never exceeds what the length of the request allows.
    const allowedPackets =
      Math.floor((peer.responseBytesMax ?? Number.POSITIVE_INFINITY) / options.datagramMaxBytes) - 1;
    if (peer.slot < 0 || freePackets < 1 || allowedPackets < 1) {
      counts[peer.slot >= 0 && allowedPackets < 1 ? 'drop-amplifying' : 'sync-refused'] += 1;
      return;
    }
    counts['sync-answered'] += 1;
    const packetsMax = Math.max(1, Math.min(options.syncPacketsMax, freePackets, allowedPackets));
    const slots = this.#slotsThatDiffer(sync);
    const { sent, packets } = this.#outbox.sendInBatches({ ...peer, packetsMax }, this.#records(slots), out);
    this.#responseRateLimit.spend(packets, now);
    const { liveCount: count, hash } = table;
    const messageCount = slots.length + slots.filter((slot) => this.#findSuspicion(slot) !== undefined).length;
    this.#outbox.toAddress(
      peer.address,
      peer.slot,
      [{ kind: 'sync-end', count, hash, truncated: sent < messageCount }],
      out,
    );
  }

  /** Handles a `sync-end`: the end of a response, or a hint that the tables differ. */
  onSyncEnd(now: MonotonicMs, peer: SyncPeer, end: SyncEndMessage, out: SwimEffects): void {
    const { table } = this.#parts;
    // Compare the slot too, because a member that was addressed by its host name responds from an IP address.
    const isResponse =
      this.#pendingPeer?.address === peer.address || (peer.slot >= 0 && this.#pendingPeer?.slot === peer.slot);
    if (isResponse) this.#pendingPeer = undefined;
    // `#joinResponders` is keyed by address. If this response matches the request but none of those addresses, the
    // remaining entries may never match a response either, so stop waiting for all of them.
    if (isResponse && this.#joinResponders.size > 0 && !this.#joinResponders.delete(peer.address)) {
      this.#joinResponders.clear();
    } else this.#joinResponders.delete(peer.address);
    if (!this.#caughtUp) this.#expectedCount = Math.max(this.#expectedCount, end.count);
    if (this.#isEqual(end)) {
      this.#resetBackoff(now);
      return;
    }
    if (!isResponse) {
      this.compare(now, peer, end, out);
      return;
    }
    this.#hasResponse = true;
    if (end.truncated) {
      // The peer has more members to send. If the table is unchanged, the records of this response may still be on
      // their way, and an immediate request would fetch the same ones again. In that case, wait a little.
      if (table.hash !== this.#hashAtRequest) this.requestSync(now, peer, out);
      else this.#nextEagerRequestAt = Math.min(this.#nextEagerRequestAt, after(now, this.#waitMs / 4));
      return;
    }
    const { liveCount: count, hash } = table;
    this.#outbox.toAddress(peer.address, peer.slot, [{ kind: 'sync-end', count, hash, truncated: false }], out);
  }

  /** Resets the backoff, because another node has the same table. */
  #resetBackoff(now: MonotonicMs): void {
    this.#waitMs = this.#parts.options.syncPeriodMs;
    if (this.#nextRequestAt - now > this.#waitMs) this.#nextRequestAt = after(now, this.#waitMs);
  }

  /**
   * Earliest time for a request to a node with this digest. The backoff is capped if that node knows far more members
   * than this one. Earlier requests may have changed nothing only because they went to nodes that knew just as few.
   */
  #earliestRequestAt(digest: Digest): number {
    const { table, options } = this.#parts;
    const isFull = table.liveCount + table.goneCount >= options.membersMax;
    const isBehind = digest.count - table.liveCount > smallDifference && !isFull;
    return isBehind ? Math.min(this.#nextRequestAt, this.#requestedAt + waitBehindMsMax) : this.#nextRequestAt;
  }

  /** The next of the nodes that responded to the join, round-robin. */
  #nextJoinResponder(): SyncPeer | undefined {
    for (const [address, peer] of this.#joinResponders) {
      this.#joinResponders.delete(address);
      this.#joinResponders.set(address, peer);
      return peer;
    }
    return undefined;
  }

  #initialRetryMs(): number {
    return this.#parts.options.syncPeriodMs / 2;
  }

  /**
   * Sends the sender a later epoch (run) of its name, if one is known. A process whose clock was set back has a lower
   * epoch than the entry of its previous run, and only the process itself can choose a higher one.
   */
  #sendLaterGeneration(peer: SyncPeer & { readonly head: PacketHead }, out: SwimEffects): void {
    const { table } = this.#parts;
    const slot = table.findSlot(peer.head.name);
    if (slot < 0 || table.generationOf(slot).epoch <= peer.head.epoch) return;
    const record = { kind: 'record', life: table.generationOf(slot), incarnation: table.incarnationOf(slot) } as const;
    this.#outbox.toAddress(peer.address, -1, [record], out);
  }

  #eagerWaitMs(): number {
    return this.#parts.options.syncPeriodMs * 2 + this.#parts.random.below(this.#parts.options.syncPeriodMs * 2);
  }

  #isEqual(digest: Digest): boolean {
    return digest.hash === this.#parts.table.hash && digest.count === this.#parts.table.liveCount;
  }

  /**
   * The slots of the live members in the leaves that differ. Starts at a random position, so that several truncated
   * responses contain different members.
   */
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
   * Yields the records of a response. The incarnation is a member's update counter, and a record has the last one that
   * this node knows from the member's own announcement. This node may have learned a higher one from a suspicion, which
   * then follows as a separate message.
   */
  *#records(slots: readonly number[]): Iterable<RecordMessage | SuspectMessage> {
    const { table } = this.#parts;
    for (const slot of slots) {
      yield { kind: 'record', life: table.generationOf(slot), incarnation: table.announcedIncarnationOf(slot) };
      const suspicion = this.#findSuspicion(slot);
      if (suspicion !== undefined) yield suspicion;
    }
  }

  #findSuspicion(slot: number): SuspectMessage | undefined {
    const { table, suspicions } = this.#parts;
    const incarnation = table.incarnationOf(slot);
    const from = suspicions.find(slot)?.accusers[0];
    if (incarnation === table.announcedIncarnationOf(slot) || from === undefined) return undefined;
    const { name, epoch } = table.generationOf(slot);
    return { kind: 'suspect', name, epoch, incarnation, from, refused: false };
  }
}

/** Maximum entries of `#joinResponders`. One join attempt contacts at most this many nodes. */
const joinRespondersMax = 64;
/**
 * How long a new node sends eager requests. After that, the digests in acknowledgements show when a request is needed.
 */
const eagerMs = 3000;
/** Gossip rounds without a change after which all updates are assumed to have arrived. */
const settledRounds = 4;
/** A difference of this many members is left to gossip. */
const smallDifference = 3;
/**
 * Maximum interval between requests. Two tables that never converge indicate a bug, and more frequent requests would
 * not help.
 */
const waitMsMax = 10_000;
/** Maximum interval between requests while this node is far behind: about one per acknowledgement of its own probes. */
const waitBehindMsMax = 1000;
