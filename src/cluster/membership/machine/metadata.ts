import { after, type MonotonicMs } from '../../../base/clock.js';
import { emptyBytes } from '../../../base/bytes.js';
import { hashBytes } from '../../../base/hash.js';
import type { SyncPeer } from './anti-entropy.js';
import type { SwimEffects } from './swim-effects.js';
import type { MemberStates } from './member-states.js';
import type { MetadataMessage, MetadataRequestMessage } from './messages.js';
import type { Outbox } from './outbox.js';
import type { SwimParts } from './swim-parts.js';
import { pickSlots } from './probe-order.js';

/** A fetch in progress of one version of a member's metadata. */
interface MetadataFetch {
  /** The member's index in the member table. */
  readonly slot: number;
  /** Identifies the run of the member, which gets a higher epoch at each start. */
  readonly epoch: number;
  readonly version: number;
  readonly bytes: Uint8Array;
  /** One flag for each range that arrived. */
  readonly got: Uint8Array;
  /** Number of ranges that have not arrived. */
  missing: number;
  /** Index of the first range that was never requested. */
  next: number;
  retryAt: MonotonicMs;
  /** Number of timeouts since a range last arrived. */
  tries: number;
  /** How often the complete content did not match its hash. */
  broken: number;
}

/**
 * Fetches, caches and serves the metadata of members: bytes with which an application describes its node. Gossip
 * carries only its version, hash and length. When these change, the member's slot (its index in the member table) is
 * queued in `WorkQueue`, and `begin` starts a fetch, for at most `fetchesMax` members at a time.
 *
 * A fetch requests fixed-size ranges in a sliding window. The first attempt goes to the member itself, and every second
 * retry to a random alive member. The fetch ends when the content is complete, after `triesMax` retries without
 * progress, or after `mismatchesMax` hash mismatches.
 *
 * Invariant: content is cached only if it matches the gossiped hash, and is returned only while its epoch and version
 * are those in the member table.
 */
export class Metadata {
  readonly #parts: SwimParts;
  readonly #memberStates: MemberStates;
  readonly #outbox: Outbox;
  /** Verified metadata by slot. An entry may be of an older version than the member table lists. */
  readonly #cache = new Map<number, { readonly epoch: number; readonly version: number; readonly bytes: Uint8Array }>();
  /** Fetches in progress, by slot. */
  readonly #fetches = new Map<number, MetadataFetch>();
  /** Reused buffer for the result of `pickSlots`. */
  readonly #picked: number[] = [];

  constructor(parts: SwimParts, memberStates: MemberStates, outbox: Outbox) {
    this.#parts = parts;
    this.#memberStates = memberStates;
    this.#outbox = outbox;
  }

  /** When `tick` has work to do. Infinity if no fetch is in progress. */
  get nextAt(): number {
    let next = Number.POSITIVE_INFINITY;
    for (const pull of this.#fetches.values()) next = Math.min(next, pull.retryAt);
    return next;
  }

  /** A member's current metadata, or `undefined` if it has not been fetched yet. */
  find(slot: number): Uint8Array | undefined {
    const { table, self } = this.#parts;
    const generation = table.generationOf(slot);
    if (generation.name === self.life.name) return self.metadata;
    // Version 0 means that the member has no metadata.
    if (generation.metadataVersion === 0) return emptyBytes;
    const cached = this.#cache.get(slot);
    return cached?.epoch === generation.epoch && cached.version === generation.metadataVersion
      ? cached.bytes
      : undefined;
  }

  /** Starts queued fetches, up to `fetchesMax` in progress. */
  begin(now: MonotonicMs, out: SwimEffects): void {
    const { workQueue, table } = this.#parts;
    while (workQueue.hasQueuedMetadata && this.#fetches.size < fetchesMax) {
      const slot = workQueue.takeMetadata();
      if (slot === undefined || !table.isLive(slot)) continue;
      const { epoch, metadataVersion: version, metadataBytes } = table.generationOf(slot);
      if (this.find(slot) !== undefined) continue;
      const bytes = new Uint8Array(metadataBytes);
      const ranges = Math.ceil(metadataBytes / this.#rangeBytes);
      const got = new Uint8Array(ranges);
      const pull = { slot, epoch, version, bytes, got, missing: ranges, next: 0, retryAt: now, tries: 0, broken: 0 };
      this.#fetches.set(slot, pull);
      if (ranges === 0) this.#finish(now, pull, out);
      else this.#requestMissing(now, pull, out);
    }
  }

  /** Responds to a request for a range. Requests of unknown senders, whose slot is -1, are dropped. */
  respond(requester: SyncPeer, request: MetadataRequestMessage, out: SwimEffects): void {
    const { table, counts } = this.#parts;
    const slot = table.findSlot(request.name);
    if (requester.slot < 0 || slot < 0) {
      counts['drop-stranger'] += 1;
      return;
    }
    const generation = table.generationOf(slot);
    const bytes = this.find(slot);
    const isCurrent = generation.epoch === request.epoch && generation.metadataVersion === request.version;
    if (bytes === undefined || !isCurrent || request.offset >= bytes.length) return;
    const { name, epoch, version, offset } = request;
    // A sender address can be forged, so `answerBytesMax` limits the response to a multiple of the request's length.
    if ((requester.answerBytesMax ?? Number.POSITIVE_INFINITY) < this.#rangeBytes + rangeHeadBytes) {
      counts['drop-amplifying'] += 1;
      return;
    }
    const range = bytes.subarray(offset, offset + this.#rangeBytes);
    // With slot -1, the outbox adds no gossip to the datagram.
    this.#outbox.toAddress(
      requester.address,
      -1,
      [{ kind: 'metadata', name, epoch, version, offset, bytes: range }],
      out,
    );
  }

  /** Handles a received range. Ranges may arrive in any order. */
  receive(now: MonotonicMs, message: MetadataMessage, out: SwimEffects): void {
    const slot = this.#parts.table.findSlot(message.name);
    const pull = slot < 0 ? undefined : this.#fetches.get(slot);
    if (pull?.epoch !== message.epoch || pull.version !== message.version) return;
    const { offset, bytes } = message;
    const index = offset / this.#rangeBytes;
    const length = Math.min(this.#rangeBytes, pull.bytes.length - offset);
    // Ignore duplicates and ranges of the wrong length. For an invalid offset the flag is `undefined`, so that range is
    // ignored too.
    if (pull.got[index] !== 0 || bytes.length !== length) return;
    pull.bytes.set(bytes, offset);
    pull.got[index] = 1;
    pull.missing -= 1;
    pull.tries = 0;
    pull.retryAt = after(now, this.#retryMs);
    if (pull.missing === 0) {
      this.#finish(now, pull, out);
      this.begin(now, out);
    } else if (pull.next < pull.got.length) {
      this.#requestRange(pull, pull.slot, pull.next++, out);
    }
  }

  tick(now: MonotonicMs, out: SwimEffects): void {
    for (const pull of this.#fetches.values()) {
      if (now < pull.retryAt) continue;
      pull.tries += 1;
      if (pull.tries > triesMax || !this.#isCurrent(pull)) {
        // Abandon the fetch. The member's next change starts a new one.
        this.#fetches.delete(pull.slot);
        this.begin(now, out);
      } else {
        this.#requestMissing(now, pull, out);
      }
    }
  }

  /** Drops the metadata of a member that is gone. */
  forget(slot: number): void {
    this.#cache.delete(slot);
    this.#fetches.delete(slot);
  }

  get #retryMs(): number {
    return this.#parts.options.pingTimeoutMs;
  }

  #isCurrent(pull: MetadataFetch): boolean {
    const { table } = this.#parts;
    if (!table.isLive(pull.slot)) return false;
    const generation = table.generationOf(pull.slot);
    return generation.epoch === pull.epoch && generation.metadataVersion === pull.version;
  }

  /** Requests up to `windowRanges` missing ranges. Whenever one arrives, `receive` requests one more. */
  #requestMissing(now: MonotonicMs, pull: MetadataFetch, out: SwimEffects): void {
    const { table, random, self } = this.#parts;
    pull.retryAt = after(now, this.#retryMs * (pull.tries + 1));
    let sourceSlot = pull.slot;
    if (pull.tries % 2 === 1) {
      const isOther = (slot: number): boolean => table.isAlive(slot) && table.nameOf(slot) !== self.life.name;
      pickSlots(random, { capacity: table.capacity, count: 1 }, isOther, this.#picked);
      sourceSlot = this.#picked[0] ?? sourceSlot;
    }
    let requestsLeft = windowRanges;
    for (let index = 0; index < pull.got.length && requestsLeft > 0; index += 1) {
      if (pull.got[index] !== 0) continue;
      this.#requestRange(pull, sourceSlot, index, out);
      pull.next = Math.max(pull.next, index + 1);
      requestsLeft -= 1;
    }
  }

  #requestRange(pull: MetadataFetch, sourceSlot: number, index: number, out: SwimEffects): void {
    const { table, counts } = this.#parts;
    counts['metadata-asked'] += 1;
    const { epoch, version } = pull;
    const offset = index * this.#rangeBytes;
    const request = { kind: 'metadata-wanted', name: table.nameOf(pull.slot), epoch, version, offset } as const;
    // Without encryption, the responder sends at most four times the length of the request, because a sender address
    // can be forged. `share` pads the request to 30 % of a datagram, which is enough for a whole range. Slot -1 selects
    // the wire version for unknown nodes.
    this.#outbox.sendRequest({ address: table.generationOf(sourceSlot).address, slot: -1, share: 0.3 }, [request], out);
  }

  /**
   * Size of a range: what fits into a datagram beside headers, names and encryption. All nodes of a cluster must use
   * the same value.
   */
  get #rangeBytes(): number {
    return this.#parts.options.datagramMaxBytes >= 1300 ? 1024 : 256;
  }

  /**
   * Verifies complete content and caches it. Content with a wrong hash is fetched again, and outdated content is
   * dropped.
   */
  #finish(now: MonotonicMs, pull: MetadataFetch, out: SwimEffects): void {
    const { table, counts } = this.#parts;
    if (this.#isCurrent(pull) && hashBytes(pull.bytes) !== table.generationOf(pull.slot).metadataHash) {
      counts['metadata-broken'] += 1;
      pull.broken += 1;
      if (pull.broken < mismatchesMax && pull.got.length > 0) {
        pull.got.fill(0);
        pull.missing = pull.got.length;
        this.#requestMissing(now, pull, out);
        return;
      }
    } else if (this.#isCurrent(pull)) {
      counts['metadata-pulled'] += 1;
      this.#cache.set(pull.slot, { epoch: pull.epoch, version: pull.version, bytes: pull.bytes });
      this.#memberStates.emit('updated', pull.slot, out);
    }
    this.#fetches.delete(pull.slot);
  }
}

/** Maximum number of concurrent fetches. This also limits the memory for incomplete content. */
const fetchesMax = 8;
/** Maximum number of outstanding range requests of one fetch. */
const windowRanges = 8;
const triesMax = 6;
/** Bytes that the datagram and part headers add to a range, including names. */
const rangeHeadBytes = 172;
/** After this many hash mismatches, the fetch is abandoned until the member changes its metadata. */
const mismatchesMax = 3;
