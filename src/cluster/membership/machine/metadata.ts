import { after, type MonotonicMs } from '../../../base/clock.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { hashBytes } from '../../../base/hash.ts';
import type { SyncPeer } from './anti-entropy.ts';
import type { SwimEffects } from './swim-effects.ts';
import type { MemberStates } from './member-states.ts';
import type { MetadataMessage, MetadataRequestMessage } from './messages.ts';
import type { Outbox } from './outbox.ts';
import type { SwimParts } from './swim-parts.ts';
import { pickSlots } from './probe-order.ts';

/** A fetch in progress of one version of a member's metadata. */
interface MetadataFetch {
  /** The member's index in the member table. */
  readonly slot: number;
  /** Identifies the run of the member, which gets a higher epoch at each start. */
  readonly epoch: number;
  readonly version: number;
  readonly bytes: Uint8Array;
  /** One flag for each range that arrived. */
  readonly receivedFlags: Uint8Array;
  /** Number of ranges that have not arrived. */
  missingCount: number;
  /** Index of the first range that was never requested. */
  nextRangeIndex: number;
  retryAt: MonotonicMs;
  /** Number of timeouts since a range last arrived. */
  timeoutCount: number;
  /** How often the complete content did not match its hash. */
  mismatchCount: number;
}

/**
 * Fetches, caches and serves the metadata of members: bytes with which an application describes its node. Gossip
 * carries only its version, hash and length. When these change, the member's slot (its index in the member table) is
 * queued in `WorkQueue`, and `startQueuedFetches` starts a fetch, for at most `fetchesMax` members at a time.
 *
 * A fetch requests fixed-size ranges in a sliding window. The first attempt goes to the member itself, and every second
 * retry to a random alive member. The fetch ends when the content is complete, after `timeoutsMax` retries without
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
    for (const fetch of this.#fetches.values()) next = Math.min(next, fetch.retryAt);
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
  startQueuedFetches(now: MonotonicMs, out: SwimEffects): void {
    const { workQueue, table } = this.#parts;
    while (workQueue.hasQueuedMetadata && this.#fetches.size < fetchesMax) {
      const slot = workQueue.takeMetadata();
      if (slot === undefined || !table.isLive(slot)) continue;
      const { epoch, metadataVersion: version, metadataBytes } = table.generationOf(slot);
      if (this.find(slot) !== undefined) continue;
      const bytes = new Uint8Array(metadataBytes);
      const ranges = Math.ceil(metadataBytes / this.#rangeBytes);
      const receivedFlags = new Uint8Array(ranges);
      const fetch = {
        slot,
        epoch,
        version,
        bytes,
        receivedFlags,
        missingCount: ranges,
        nextRangeIndex: 0,
        retryAt: now,
        timeoutCount: 0,
        mismatchCount: 0,
      };
      this.#fetches.set(slot, fetch);
      if (ranges === 0) this.#finish(now, fetch, out);
      else this.#requestMissing(now, fetch, out);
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
    // A sender address can be forged, so `responseBytesMax` limits the response to a multiple of the request's length.
    if ((requester.responseBytesMax ?? Number.POSITIVE_INFINITY) < this.#rangeBytes + rangeHeadBytes) {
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
    const fetch = slot < 0 ? undefined : this.#fetches.get(slot);
    if (fetch?.epoch !== message.epoch || fetch.version !== message.version) return;
    const { offset, bytes } = message;
    const index = offset / this.#rangeBytes;
    const length = Math.min(this.#rangeBytes, fetch.bytes.length - offset);
    // Ignore duplicates and ranges of the wrong length. For an invalid offset the flag is `undefined`, so that range is
    // ignored too.
    if (fetch.receivedFlags[index] !== 0 || bytes.length !== length) return;
    fetch.bytes.set(bytes, offset);
    fetch.receivedFlags[index] = 1;
    fetch.missingCount -= 1;
    fetch.timeoutCount = 0;
    fetch.retryAt = after(now, this.#retryMs);
    if (fetch.missingCount === 0) {
      this.#finish(now, fetch, out);
      this.startQueuedFetches(now, out);
    } else if (fetch.nextRangeIndex < fetch.receivedFlags.length) {
      this.#requestRange(fetch, fetch.slot, fetch.nextRangeIndex++, out);
    }
  }

  tick(now: MonotonicMs, out: SwimEffects): void {
    for (const fetch of this.#fetches.values()) {
      if (now < fetch.retryAt) continue;
      fetch.timeoutCount += 1;
      if (fetch.timeoutCount > timeoutsMax || !this.#isCurrent(fetch)) {
        // Abandon the fetch. The member's next change starts a new one.
        this.#fetches.delete(fetch.slot);
        this.startQueuedFetches(now, out);
      } else {
        this.#requestMissing(now, fetch, out);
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

  #isCurrent(fetch: MetadataFetch): boolean {
    const { table } = this.#parts;
    if (!table.isLive(fetch.slot)) return false;
    const generation = table.generationOf(fetch.slot);
    return generation.epoch === fetch.epoch && generation.metadataVersion === fetch.version;
  }

  /** Requests up to `windowRanges` missing ranges. Whenever one arrives, `receive` requests one more. */
  #requestMissing(now: MonotonicMs, fetch: MetadataFetch, out: SwimEffects): void {
    const { table, random, self } = this.#parts;
    fetch.retryAt = after(now, this.#retryMs * (fetch.timeoutCount + 1));
    let sourceSlot = fetch.slot;
    if (fetch.timeoutCount % 2 === 1) {
      const isOther = (slot: number): boolean => table.isAlive(slot) && table.nameOf(slot) !== self.life.name;
      pickSlots(random, { capacity: table.capacity, count: 1 }, isOther, this.#picked);
      sourceSlot = this.#picked[0] ?? sourceSlot;
    }
    let requestsLeft = windowRanges;
    for (let index = 0; index < fetch.receivedFlags.length && requestsLeft > 0; index += 1) {
      if (fetch.receivedFlags[index] !== 0) continue;
      this.#requestRange(fetch, sourceSlot, index, out);
      fetch.nextRangeIndex = Math.max(fetch.nextRangeIndex, index + 1);
      requestsLeft -= 1;
    }
  }

  #requestRange(fetch: MetadataFetch, sourceSlot: number, index: number, out: SwimEffects): void {
    const { table, counts } = this.#parts;
    counts['metadata-asked'] += 1;
    const { epoch, version } = fetch;
    const offset = index * this.#rangeBytes;
    const request = { kind: 'metadata-wanted', name: table.nameOf(fetch.slot), epoch, version, offset } as const;
    // Without encryption, the responder sends at most four times the length of the request, because a sender address
    // can be forged. `minLengthFraction` pads the request to 30 % of a datagram, which is enough for a whole range.
    // Slot -1 selects the wire version for unknown nodes.
    this.#outbox.sendRequest(
      { address: table.generationOf(sourceSlot).address, slot: -1, minLengthFraction: 0.3 },
      [request],
      out,
    );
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
  #finish(now: MonotonicMs, fetch: MetadataFetch, out: SwimEffects): void {
    const { table, counts } = this.#parts;
    if (this.#isCurrent(fetch) && hashBytes(fetch.bytes) !== table.generationOf(fetch.slot).metadataHash) {
      counts['metadata-broken'] += 1;
      fetch.mismatchCount += 1;
      if (fetch.mismatchCount < mismatchesMax && fetch.receivedFlags.length > 0) {
        fetch.receivedFlags.fill(0);
        fetch.missingCount = fetch.receivedFlags.length;
        this.#requestMissing(now, fetch, out);
        return;
      }
    } else if (this.#isCurrent(fetch)) {
      counts['metadata-pulled'] += 1;
      this.#cache.set(fetch.slot, { epoch: fetch.epoch, version: fetch.version, bytes: fetch.bytes });
      this.#memberStates.emit('updated', fetch.slot, out);
    }
    this.#fetches.delete(fetch.slot);
  }
}

/** Maximum number of concurrent fetches. This also limits the memory for incomplete content. */
const fetchesMax = 8;
/** Maximum number of outstanding range requests of one fetch. */
const windowRanges = 8;
const timeoutsMax = 6;
/** Bytes that the datagram and part headers add to a range, including names. */
const rangeHeadBytes = 172;
/** After this many hash mismatches, the fetch is abandoned until the member changes its metadata. */
const mismatchesMax = 3;
