import type { Clock } from '../../../base/clock.ts';
import { hashText } from '../../../base/hash.ts';
import type { TopicPartition } from '../../../base/partition.ts';
import {
  bucketOf,
  findInterestKey,
  interestKeyToString,
  rowIdsMax,
  rowPartitionsMax,
  writeHashes,
  writeLaneInterest,
  writePatternInterest,
  type GroupInterest,
  type InterestKey,
} from '../machine/interest-row.ts';
import type { RequestedPatterns } from '../api.ts';
import { PatternSummary } from '../machine/pattern-summary.ts';
import type { SharedTable } from '../../table/api.ts';
import { hasOwnLane, laneBatchMax, type ResolvedGroup, type ResolvedSubscribeOptions } from '../subscribe-options.ts';
import { captureIndexOf, type SubscriptionFilter } from '../subscription-filter.ts';

/** The part of a subscription or responder that peers must know. */
export interface InterestOwner {
  readonly options: ResolvedSubscribeOptions;
  /** The creation number of the subscription on this node. It also serves as the key of its lane. */
  readonly order: number;
  readonly filter: SubscriptionFilter;
}

/**
 * Announces this node's subscriptions and responders to the other nodes, so that they send only the events and requests
 * that it needs. It writes them as rows of the *interest table*, which is replicated to all peers. `ClusterOutlet`
 * calls it for each change.
 *
 * A *part* is a subscription or responder, and is *plain* if it belongs to no group. A *claim* is a reference from a
 * part to a row; a row exists while it has claims. A change only marks rows as dirty, and they are written at the end
 * of the event loop turn. The table stays small:
 * - A pattern has one row, however many subscriptions use it.
 * - The values of the option `only`, which restricts one topic segment to a set, are announced as buckets of hashes.
 * - Above `exactRowsMax` topics without wildcards, these too become 1024 buckets of hashes.
 * - A *lossless* subscription (`overflow: 'block'`) has a row for its *lane*, the channel that each peer opens for it.
 *
 * Invariant: removing a subscription releases exactly the claims that it added. The switch to hashes, `leaveGroups` and
 * `withdraw` are all permanent. See docs/internals/bus.md for the row formats.
 */
export class InterestWriter {
  readonly #table: SharedTable;
  readonly #clock: Clock;
  readonly #exactRowsMax: number;
  /** The encoded value of a row with only plain subscriptions. Most rows have it, and share this array. */
  readonly #plainRowValue = writePatternInterest({ plain: 1, groups: [] });
  /**
   * The claims that a part has added, so that exactly those can be released. For most parts they are recomputed from
   * the filter instead. That is not possible with `only`, whose set the caller may have mutated since, nor after
   * `narrow` or `withdrawPart`.
   */
  readonly #storedClaims = new Map<InterestOwner, readonly Claim[]>();
  /** Number of subscriptions outside groups, by pattern row. */
  readonly #plainCounts = new Map<string, number>();
  /** Number of responders outside groups that serve only some topics of the pattern, by pattern row. */
  readonly #partialResponderCounts = new Map<string, number>();
  /**
   * Ids of the subscriptions that a publisher may skip because it delivers to them directly, such as those of streams,
   * by pattern row. An id appears once per claim.
   */
  readonly #bypassableIds = new Map<string, readonly string[]>();
  /** The partitions of the subscriptions that need only one, by pattern row. A partition appears once per claim. */
  readonly #partitions = new Map<string, readonly TopicPartition[]>();
  /** The groups and their members, by pattern row. */
  readonly #groups = new Map<string, Map<string, GroupMembers>>();
  /**
   * Reference count of each hash, by row. Hashes are stored as signed 32-bit integers, which need no heap allocation.
   */
  readonly #hashCounts = new Map<string, Map<number, number>>();
  /** Number of subscriptions, by topic without wildcards. Empty once `#isHashed` is true. */
  readonly #exactTopicCounts = new Map<string, number>();
  /** The lossless subscriptions, by lane key. */
  readonly #lanes = new Map<string, InterestOwner>();
  /** The pattern summary of each subscription that was passed to `narrow`. */
  readonly #summaries = new Map<InterestOwner, PatternSummary>();
  /** The parts that were passed to `withdrawPart`, and are never announced again. */
  readonly #withdrawn = new Set<InterestOwner>();
  /** Keys of the rows that are in the table now. */
  readonly #writtenKeys = new Set<string>();
  readonly #dirtyKeys = new Set<string>();
  /** True once topics without wildcards are announced as hashes. */
  #isHashed = false;
  #isWithdrawn = false;
  #hasLeftGroups = false;
  /** True while a flush is scheduled for the end of the turn. */
  #isFlushScheduled = false;

  constructor(table: SharedTable, clock: Clock, exactRowsMax: number) {
    this.#table = table;
    this.#clock = clock;
    this.#exactRowsMax = exactRowsMax;
  }

  /** Adds a subscription or responder, or replaces its filter `previousFilter`. */
  put(part: InterestOwner, kind: InterestKind, previousFilter?: SubscriptionFilter): void {
    if (this.#withdrawn.has(part)) return;
    const oldClaims =
      this.#storedClaims.get(part) ?? (previousFilter === undefined ? noClaims : claimsOf(part, kind, previousFilter));
    const summary = this.#summaries.get(part);
    // For a part that was passed to `narrow`, the summary replaces its own broad patterns, unless some requested
    // pattern did not fit into the summary.
    const claims = summary?.isComplete === true ? noClaims : claimsOf(part, kind, part.filter);
    if (part.filter.only === undefined && summary === undefined) this.#storedClaims.delete(part);
    else this.#storedClaims.set(part, claims);
    // Rows are written at the end of the turn, so peers see only the difference.
    for (const claim of oldClaims) this.#change(claim, part, -1);
    for (const claim of claims) this.#change(claim, part, 1);
    this.#flushLater();
  }

  /**
   * Lets a broad subscription, such as the MQTT broker's, request only the patterns that are added to the returned set.
   * They are announced as a summary of bounded size. The subscription's own patterns are announced only while some
   * pattern does not fit into the summary.
   */
  narrow(part: InterestOwner): RequestedPatterns {
    const summary = new PatternSummary((row, hash, delta) => {
      if (hash === undefined) this.#changePattern(interestKeyToString(row), part, delta);
      else this.#changeHash(row, hash, delta);
      this.#flushLater();
    });
    this.#summaries.set(part, summary);
    this.put(part, 'events', part.filter);
    const updateSummary = <T>(run: () => T): T => {
      const { isComplete } = summary;
      const result = run();
      if (summary.isComplete !== isComplete) this.put(part, 'events');
      return result;
    };
    return {
      add: (pattern) => this.#summaries.has(part) && updateSummary(() => summary.add(pattern)),
      delete: (pattern) => updateSummary(() => summary.delete(pattern)),
    };
  }

  /** Removes a subscription or responder. */
  remove(part: InterestOwner, kind: InterestKind): void {
    const claims = this.#storedClaims.get(part) ?? claimsOf(part, kind, part.filter);
    this.#storedClaims.delete(part);
    this.#summaries.get(part)?.clear();
    this.#summaries.delete(part);
    for (const claim of claims) this.#change(claim, part, -1);
    this.#flushLater();
  }

  /**
   * Withdraws a subscription or responder permanently. A lossless group member keeps its lane, so that it still gets
   * what peers have queued for it.
   */
  withdrawPart(part: InterestOwner, kind: InterestKind): void {
    // Without the option `broker`, a part gets nothing from other nodes and was never announced.
    if (!part.options.broker) return;
    const claims = this.#storedClaims.get(part) ?? claimsOf(part, kind, part.filter);
    const isRetained = (claim: Claim): boolean => claim.kind === 'lane' && part.options.group !== undefined;
    for (const claim of claims) if (!isRetained(claim)) this.#change(claim, part, -1);
    this.#storedClaims.set(part, claims.filter(isRetained));
    this.#withdrawn.add(part);
    this.#flushLater();
  }

  /** Withdraws all group memberships, so that peers no longer choose this node for the events of any group. */
  leaveGroups(): void {
    this.#hasLeftGroups = true;
    for (const key of this.#groups.keys()) this.#dirtyKeys.add(key);
    this.#flushLater();
  }

  /** Removes all rows permanently, because this node is about to stop. */
  withdraw(): void {
    this.#isWithdrawn = true;
    for (const key of this.#writtenKeys) this.#table.remove(key);
    this.#writtenKeys.clear();
  }

  /** Writes all changes now; returns the revision that contains them. */
  flush(): number {
    if (!this.#isWithdrawn) {
      for (const key of this.#dirtyKeys) this.#write(key);
    }
    this.#dirtyKeys.clear();
    return this.#table.revision;
  }

  #change(claim: Claim, part: InterestOwner, delta: 1 | -1): void {
    switch (claim.kind) {
      case 'lane':
        this.#changeLane(claim.lane, part, delta);
        return;
      case 'exact':
        this.#changeExact(claim.topic, delta);
        return;
      case 'values':
        for (const hash of claim.hashes) {
          const { index, pattern } = claim;
          this.#changeHash({ kind: 'indexed', bucket: bucketOf(hash), index, pattern }, hash, delta);
        }
        return;
      case 'pattern':
        this.#changePattern(interestKeyToString(claim.row), part, delta);
    }
  }

  #changeLane(lane: string, part: InterestOwner, delta: 1 | -1): void {
    if (delta > 0) this.#lanes.set(lane, part);
    else this.#lanes.delete(lane);
    this.#dirtyKeys.add(interestKeyToString({ kind: part.options.group === undefined ? 'lane' : 'member', lane }));
  }

  #changeExact(topic: string, delta: 1 | -1): void {
    if (this.#isHashed) {
      this.#hashExact(topic, delta);
      return;
    }
    const count = (this.#exactTopicCounts.get(topic) ?? 0) + delta;
    if (count > 0) this.#exactTopicCounts.set(topic, count);
    else this.#exactTopicCounts.delete(topic);
    this.#dirtyKeys.add(interestKeyToString({ kind: 'events', pattern: topic }));
    if (this.#exactTopicCounts.size > this.#exactRowsMax) this.#beginHashing();
  }

  #beginHashing(): void {
    this.#isHashed = true;
    for (const [topic, count] of this.#exactTopicCounts) {
      this.#hashExact(topic, count);
      this.#dirtyKeys.add(interestKeyToString({ kind: 'events', pattern: topic }));
    }
    this.#exactTopicCounts.clear();
  }

  #hashExact(topic: string, delta: number): void {
    const hash = hashText(topic);
    this.#changeHash({ kind: 'hashed', bucket: bucketOf(hash) }, hash, delta);
  }

  #changeHash(row: InterestKey, hash: number, delta: number): void {
    const key = interestKeyToString(row);
    const countsByHash = this.#hashCounts.get(key) ?? new Map<number, number>();
    // `| 0` converts the hash to a signed 32-bit integer; `#valueOf` converts it back.
    const before = countsByHash.get(hash | 0) ?? 0;
    const count = before + delta;
    if (count > 0) countsByHash.set(hash | 0, count);
    else countsByHash.delete(hash | 0);
    // The row lists only the hashes, so a change of a positive count leaves it the same.
    if (before > 0 && count > 0) return;
    if (countsByHash.size > 0) this.#hashCounts.set(key, countsByHash);
    else this.#hashCounts.delete(key);
    this.#dirtyKeys.add(key);
  }

  #changePattern(key: string, part: InterestOwner, delta: 1 | -1): void {
    const { group } = part.options;
    if (group === undefined) {
      changeCount(this.#plainCounts, key, delta);
      // A responder with `has` serves only some topics of its pattern. A subscription with `awaited` and an id is one
      // to which publishers may deliver directly.
      if (part.options.has !== undefined) changeCount(this.#partialResponderCounts, key, delta);
      if (part.options.awaited !== undefined && part.options.id !== undefined) {
        changeList(this.#bypassableIds, key, part.options.id, delta);
      }
      if (part.options.partition !== undefined) changeList(this.#partitions, key, part.options.partition, delta);
    } else {
      const groups = this.#groups.get(key) ?? new Map<string, GroupMembers>();
      changeGroup(groups, group, part.order, delta);
      if (groups.size > 0) this.#groups.set(key, groups);
      else this.#groups.delete(key);
    }
    this.#dirtyKeys.add(key);
  }

  #flushLater(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#clock.afterTurn(() => {
      this.#isFlushScheduled = false;
      this.flush();
    });
  }

  #write(key: string): void {
    const value = this.#valueOf(key);
    if (value === undefined) {
      if (this.#writtenKeys.delete(key)) this.#table.remove(key);
      return;
    }
    this.#writtenKeys.add(key);
    this.#table.set(key, value);
  }

  /** Encodes the current value of a row. Returns `undefined` if the row has no claims and must be removed. */
  #valueOf(key: string): Uint8Array | undefined {
    const countsByHash = this.#hashCounts.get(key);
    if (countsByHash !== undefined) return writeHashes(Array.from(countsByHash.keys(), (hash) => hash >>> 0));
    const row = findInterestKey(key);
    if (row?.kind === 'lane' || row?.kind === 'member') return this.#laneValueOf(row.lane);
    return this.#patternValueOf(key, row);
  }

  #patternValueOf(key: string, row: InterestKey | undefined): Uint8Array | undefined {
    const groups = this.#findGroups(key, row);
    const isExact = row?.kind === 'events' && !this.#isHashed && this.#exactTopicCounts.has(row.pattern);
    const isPlain = isExact || this.#plainCounts.has(key);
    // If all plain responders serve only some topics, a peer must probe this node to learn whether it serves a topic.
    const isUnsure = isPlain && this.#partialResponderCounts.get(key) === (this.#plainCounts.get(key) ?? 0);
    const ids = isExact ? undefined : this.#findForAllPlain(this.#bypassableIds, key, rowIdsMax);
    const partitions = isExact ? undefined : this.#findForAllPlain(this.#partitions, key, rowPartitionsMax);
    if (isUnsure || [groups, ids, partitions].some((part) => part !== undefined)) {
      const groupInterests = Array.from(groups ?? [], toGroupInterest);
      return writePatternInterest({ plain: isPlain ? 1 : 0, isUnsure, ids, partitions, groups: groupInterests });
    }
    return isPlain ? this.#plainRowValue : undefined;
  }

  /**
   * Returns the ids or the partitions of the subscriptions in a row. A peer uses them to skip this node altogether. So
   * they are listed only if every plain subscription of the row has one; otherwise the others would miss the event.
   */
  #findForAllPlain<Item>(lists: Map<string, readonly Item[]>, key: string, max: number): readonly Item[] | undefined {
    const items = lists.get(key);
    return items !== undefined && items.length === this.#plainCounts.get(key) && items.length <= max
      ? items
      : undefined;
  }

  #findGroups(key: string, row: InterestKey | undefined): ReadonlyMap<string, GroupMembers> | undefined {
    return this.#hasLeftGroups && row?.kind === 'events' ? undefined : this.#groups.get(key);
  }

  #laneValueOf(lane: string): Uint8Array | undefined {
    const part = this.#lanes.get(lane);
    if (part === undefined) return undefined;
    const patterns = part.filter.patterns.map(({ text }) => text);
    const { group } = part.options;
    const interest = { patterns, batchMax: laneBatchMax(part.options) };
    return writeLaneInterest(group === undefined ? interest : { ...interest, group: group.name });
  }
}

/** Whether a row announces subscriptions to events, or responders to requests. */
export type InterestKind = 'events' | 'requests';

function claimsOf({ options, order }: InterestOwner, kind: InterestKind, filter: SubscriptionFilter): readonly Claim[] {
  const claims: Claim[] = [];
  if (kind === 'events' && hasOwnLane(options)) {
    claims.push({ kind: 'lane', lane: String(order) });
    if (options.group === undefined) return claims;
  }
  for (const pattern of filter.patterns) {
    const isPlain = kind === 'events' && options.group === undefined;
    if (isPlain && filter.only !== undefined) {
      const index = captureIndexOf(pattern, filter.only.capture);
      const hashes = Array.from(filter.only.values, (value) => hashText(value));
      claims.push({ kind: 'values', pattern: pattern.text, index, hashes });
    } else if (isPlain && pattern.exact) {
      claims.push({ kind: 'exact', topic: pattern.text });
    } else {
      claims.push({ kind: 'pattern', row: { kind, pattern: pattern.text } });
    }
  }
  return claims;
}

const noClaims: readonly Claim[] = [];

/** One reference from a subscription or responder to the rows of the interest table. */
type Claim =
  | { readonly kind: 'lane'; readonly lane: string }
  | { readonly kind: 'exact'; readonly topic: string }
  | {
      readonly kind: 'values';
      readonly pattern: string;
      readonly index: number;
      readonly hashes: readonly number[];
    }
  | { readonly kind: 'pattern'; readonly row: InterestKey };

interface GroupMembers extends ResolvedGroup {
  readonly orders: Set<number>;
}

function changeCount(counts: Map<string, number>, key: string, delta: 1 | -1): void {
  const count = (counts.get(key) ?? 0) + delta;
  if (count > 0) counts.set(key, count);
  else counts.delete(key);
}

function changeList<Item>(lists: Map<string, readonly Item[]>, key: string, item: Item, delta: 1 | -1): void {
  const before = lists.get(key) ?? [];
  const items = delta > 0 ? [...before, item] : before.toSpliced(before.indexOf(item), 1);
  if (items.length > 0) lists.set(key, items);
  else lists.delete(key);
}

function changeGroup(groups: Map<string, GroupMembers>, group: ResolvedGroup, order: number, delta: 1 | -1): void {
  const claims = groups.get(group.name) ?? { ...group, orders: new Set() };
  if (delta > 0) claims.orders.add(order);
  else claims.orders.delete(order);
  if (claims.orders.size > 0) groups.set(group.name, claims);
  else groups.delete(group.name);
}

/** Summarises the local members of a group: their number, and the `order` of the oldest. */
function toGroupInterest([, { orders, ...group }]: readonly [string, GroupMembers]): GroupInterest {
  let order = Number.MAX_SAFE_INTEGER;
  for (const other of orders) order = Math.min(order, other);
  return { ...group, order, members: orders.size };
}
