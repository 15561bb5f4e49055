import { normalizeTopic, topicToSegments, type TopicPattern } from '../../../base/topic.ts';
import { patternsOverlap } from './pattern-overlap.ts';
import {
  addChild,
  addLeaf,
  addTo,
  collect,
  findChild,
  type TrieMatches,
  hasNoValues,
  type ValueSet,
  prune,
  removeFrom,
  TrieNode,
  visitValueSets,
  walkTopic,
} from './topic-node.ts';
import { isTail, PatternTails } from './pattern-tail.ts';
import { TopicScan } from './topic-scan.ts';

/**
 * The routing index of the bus: maps patterns to values of type `T`, such as subscriptions, and finds those that match
 * a topic. The caller's `build` turns the matching values into a result `M`, such as a sorted list of recipients, which
 * is cached. Each value is passed once, however many of its patterns match.
 *
 * Wildcard patterns are stored in a trie of segments. An *exact* topic, a pattern without wildcards, is in either
 * `#exactWithoutSlot` or `#slots`, never in both. A *slot* is the entry of one topic: it holds its exact values and
 * caches its result, which is valid while the slot has the current `#generation`. Changing a wildcard pattern
 * invalidates all results, and changing an exact topic only its own.
 *
 * A topic that has no exact value gets a slot only on its second lookup, so that many one-off topics cannot displace
 * useful entries. Such slots are evicted in FIFO order, after which the topic is simply matched again. A slot that
 * holds values is never evicted.
 */
export class TopicTrie<T extends object, M> {
  readonly #build: (values: readonly T[], topic: string | undefined) => M;
  readonly #buildOne: (value: T) => M | undefined;
  readonly #cacheMax: number;
  /** The result for topics without matches. */
  readonly #emptyResult: M;
  /** Exact values and cached results, by topic in normal form. */
  readonly #slots = new Map<string, Slot<T, M>>();
  /**
   * Exact topics that have one value and were never looked up, so they need no slot. This is the common case on a node
   * with a million topics.
   */
  readonly #exactWithoutSlot = new Map<string, T>();
  readonly #root = new TrieNode<T>(undefined);
  /** Shares equal pattern suffixes (*tails*) among the leaves of the trie. */
  readonly #tails = new PatternTails();
  /** Ring of the slots that were created as cache entries. `#evictAt` points to the oldest. */
  readonly #cacheRing: Slot<T, M>[] = [];
  /** Slots by topic as callers write it, which may differ from the normal form. Cleared when there are too many. */
  readonly #spellings = new Map<string, Slot<T, M>>();
  /**
   * Hashes of recently looked up topics, which `#isRepeated` uses to admit a topic to the cache on its second lookup.
   */
  readonly #seenHashes = new Uint32Array(admissionFilterSize);
  readonly #scan = new TopicScan();
  /** Scratch array for the matches of the current topic. */
  readonly #found: TrieMatches<T> = [];
  /** The slot of the previous lookup. Events of one topic often follow each other. */
  #lastSlot: Slot<T, M> | undefined;
  #evictAt = 0;
  /** State of the pseudo-random generator that `#isRepeated` uses. */
  #randomState = 0;
  #wildcardCount = 0;
  #exactCount = 0;
  #generation = 1;

  /**
   * `build` turns the matching values into the result of `find`. It runs once per change, not per event. Its `topic` is
   * `undefined` for a broadcast.
   */
  constructor(build: (values: readonly T[], topic: string | undefined) => M, options: TopicTrieOptions<T, M> = {}) {
    this.#build = build;
    this.#buildOne = options.buildOne ?? returnUndefined;
    this.#cacheMax = options.cacheMax ?? 65_536;
    this.#emptyResult = build([], undefined);
  }

  /** Number of pairs of pattern and value. */
  get size(): number {
    return this.#wildcardCount + this.#exactCount;
  }

  /** Invalidates all cached results. Call it when something that `build` depends on has changed. */
  invalidate(): void {
    this.#generation += 1;
  }

  /** Adds a value for a pattern; false if this pair exists. */
  add(pattern: TopicPattern, value: T): boolean {
    if (pattern.exact) return this.#addExact(pattern.text, value);
    if (!this.#addWildcard(pattern.segments, value)) return false;
    this.#wildcardCount += 1;
    this.#generation += 1;
    return true;
  }

  #addWildcard(segments: readonly string[], value: T): boolean {
    let node = this.#root;
    for (let depth = 0; ; depth += 1) {
      if (isTail(node.tail, segments, depth)) return addTo(node, value);
      if (node.tail !== undefined) this.#splitTail(node);
      const segment = segments[depth];
      if (segment === undefined) return addTo(node, value);
      const child = findChild(node, segment);
      if (child === undefined) {
        addLeaf(node, segment, this.#tails.acquire(segments, depth + 1), value);
        return true;
      }
      node = child;
    }
  }

  /**
   * Moves the node's values one segment down its *tail*, the rest of a pattern that is stored in the node instead of as
   * further nodes. Needed when a new pattern shares only part of that tail.
   */
  #splitTail(node: TrieNode<T>): void {
    const { tail } = node;
    const segment = tail?.segments[0];
    if (tail === undefined || segment === undefined) return;
    const child = new TrieNode(this.#tails.acquire(tail.segments, 1), node.one);
    child.many = node.many;
    node.one = undefined;
    node.many = undefined;
    node.tail = undefined;
    this.#tails.release(tail);
    addChild(node, segment, child);
  }

  /** Removes a pair; false if it does not exist. */
  remove(pattern: TopicPattern, value: T): boolean {
    if (pattern.exact) return this.#removeExact(pattern.text, value);
    const { segments } = pattern;
    const path = this.#pathOf(segments);
    const node = path.at(-1);
    if (node === undefined || !removeFrom(node, value)) return false;
    if (hasNoValues(node)) {
      this.#tails.release(node.tail);
      node.tail = undefined;
      prune(path, segments);
    }
    this.#wildcardCount -= 1;
    this.#generation += 1;
    return true;
  }

  /** The nodes from the root to the node of a pattern. Empty if the pattern has no node. */
  #pathOf(segments: readonly string[]): readonly TrieNode<T>[] {
    const path: TrieNode<T>[] = [this.#root];
    let node = this.#root;
    for (let depth = 0; !isTail(node.tail, segments, depth); depth += 1) {
      const segment = segments[depth];
      const child = segment === undefined ? undefined : findChild(node, segment);
      if (child === undefined) return [];
      path.push(child);
      node = child;
    }
    return path;
  }

  /**
   * Returns the normal form and the match of a topic; throws `invalid-topic`. The hot path is at most one map lookup,
   * with no allocation.
   */
  find(topic: string): TopicMatch<M> {
    const last = this.#lastSlot;
    if (last !== undefined && last.topic === topic && last.generation === this.#generation) return last;
    const slot = this.#spellings.get(topic) ?? this.#slots.get(topic);
    if (slot === undefined || slot.generation !== this.#generation) return this.#findUncached(topic);
    this.#lastSlot = slot;
    return slot;
  }

  /**
   * The match for all values whose patterns overlap one of these. Takes time linear in the number of stored patterns
   * and topics.
   */
  findOverlap(patterns: readonly TopicPattern[]): M {
    const found = new Set<T>();
    for (const pattern of patterns) {
      // Read `segments` once, because a pattern may split its string on each access.
      const patternSegments = pattern.segments;
      visitValueSets(this.#root, [], (values, segments) => {
        if (patternsOverlap(patternSegments, segments)) collect(values, found);
      });
      if (pattern.exact) {
        const slot = this.#slots.get(pattern.text) ?? this.#promoteToSlot(pattern.text);
        if (slot !== undefined) collect(slot, found);
        continue;
      }
      this.#collectExact(pattern, found);
    }
    return this.#build([...found], undefined);
  }

  /** Adds the values of topics without wildcards that a pattern matches. */
  #collectExact(pattern: TopicPattern, found: Set<T>): void {
    const { segments } = pattern;
    const prefix = literalPrefix(segments);
    for (const [topic, value] of this.#exactWithoutSlot) {
      if (!topic.startsWith(prefix)) continue;
      if (patternsOverlap(segments, topicToSegments(topic))) found.add(value);
    }
    for (const slot of this.#slots.values()) {
      if (hasNoValues(slot) || !slot.topic.startsWith(prefix)) continue;
      if (patternsOverlap(segments, topicToSegments(slot.topic))) collect(slot, found);
    }
  }

  #addExact(topic: string, value: T): boolean {
    const slot = this.#slots.get(topic);
    const single = this.#exactWithoutSlot.get(topic);
    if (slot === undefined && single === undefined) {
      this.#exactWithoutSlot.set(topic, value);
      this.#exactCount += 1;
      return true;
    }
    const targetSlot = slot ?? this.#promoteToSlot(topic);
    if (targetSlot === undefined || !addTo(targetSlot, value)) return false;
    // Generation 0 is never current, so this invalidates the cached result.
    targetSlot.generation = 0;
    this.#exactCount += 1;
    return true;
  }

  #removeExact(topic: string, value: T): boolean {
    if (this.#exactWithoutSlot.get(topic) === value) {
      this.#exactWithoutSlot.delete(topic);
      this.#exactCount -= 1;
      return true;
    }
    const slot = this.#slots.get(topic);
    if (slot === undefined || !removeFrom(slot, value)) return false;
    slot.generation = 0;
    // A slot in the cache ring stays until it is evicted from there.
    if (hasNoValues(slot) && !slot.cached) this.#drop(slot);
    this.#exactCount -= 1;
    return true;
  }

  /** Promotes a topic from `#exactWithoutSlot` to a slot. Returns `undefined` if it is not in `#exactWithoutSlot`. */
  #promoteToSlot(topic: string): Slot<T, M> | undefined {
    const single = this.#exactWithoutSlot.size === 0 ? undefined : this.#exactWithoutSlot.get(topic);
    if (single === undefined) return undefined;
    this.#exactWithoutSlot.delete(topic);
    const slot = createSlot<T, M>(topic, this.#emptyResult);
    slot.one = single;
    this.#slots.set(topic, slot);
    return slot;
  }

  #findUncached(spelling: string): TopicMatch<M> {
    const scan = this.#scan;
    // `normalizeTopic` throws with the reason.
    const topic = scan.read(spelling) ? scan.normal : normalizeTopic(spelling);
    const isRepeated = this.#cacheMax > 0 && this.#isRepeated(scan.hash);
    // A topic has a slot only if it was looked up before or has exact values. If neither is possible, skip the map
    // lookup, which would have to hash the string.
    const slot =
      isRepeated || this.#exactCount > 0 ? (this.#slots.get(topic) ?? this.#promoteToSlot(topic)) : undefined;
    if (slot !== undefined) {
      if (this.#spellings.size >= this.#cacheMax) this.#spellings.clear();
      if (this.#cacheMax > 0) this.#spellings.set(spelling, slot);
      return slot.generation === this.#generation ? slot : this.#refresh(slot);
    }
    const match = this.#match(topic, undefined);
    if (!isRepeated) return { topic, match };
    const newSlot = createSlot<T, M>(topic, match);
    newSlot.generation = this.#generation;
    this.#addToCache(newSlot);
    return newSlot;
  }

  /**
   * Removes a slot. Generation 0 is never current, so stale references in `#spellings` and `#lastSlot` do not use it.
   */
  #drop(slot: Slot<T, M>): void {
    slot.generation = 0;
    this.#slots.delete(slot.topic);
  }

  #refresh(slot: Slot<T, M>): Slot<T, M> {
    slot.match = this.#match(slot.topic, slot);
    slot.generation = this.#generation;
    return slot;
  }

  /** Matches the topic that was scanned last. */
  #match(topic: string, slot: Slot<T, M> | undefined): M {
    const found = this.#found;
    // Clear the matches of the previous topic.
    while (found.length > 0) found.pop();
    if (this.#wildcardCount > 0) walkTopic(this.#root, this.#scan, 0, found);
    const first = found[0];
    const isOnlyMatch = found.length === 1 && (slot === undefined || hasNoValues(slot));
    // Fast path for exactly one matching value. A match is either a value or a trie node, and a node's `first.one` is
    // set only if it has a single value.
    const soleValue = first instanceof TrieNode ? first.one : first;
    if (!isOnlyMatch || soleValue === undefined) return this.#matchAll(slot, topic);
    return this.#buildOne(soleValue) ?? this.#matchAll(slot, topic);
  }

  #matchAll(slot: Slot<T, M> | undefined, topic: string): M {
    // The values of a single slot are already distinct.
    if (this.#found.length === 0 && slot?.many !== undefined) return this.#build([...slot.many], topic);
    const values = new Set<T>();
    if (slot !== undefined) collect(slot, values);
    for (const found of this.#found) {
      if (found instanceof TrieNode) collect(found, values);
      else values.add(found);
    }
    return values.size === 0 ? this.#emptyResult : this.#build([...values], topic);
  }

  /**
   * True if the topic was probably looked up before, according to `#seenHashes`. An occupied entry is replaced only
   * half of the time: devices report in rotation, so two that share an entry would otherwise displace each other
   * forever.
   */
  #isRepeated(hash: number): boolean {
    const at = hash & (admissionFilterSize - 1);
    const seen = this.#seenHashes[at];
    if (seen === hash) return true;
    // A linear congruential generator.
    this.#randomState = (Math.imul(this.#randomState, 1_664_525) + 1_013_904_223) & randomMask;
    if (seen === 0 || this.#randomState > randomMask / 2) this.#seenHashes[at] = hash;
    return false;
  }

  #addToCache(slot: Slot<T, M>): void {
    slot.cached = true;
    this.#slots.set(slot.topic, slot);
    if (this.#cacheRing.length < this.#cacheMax) {
      this.#cacheRing.push(slot);
      return;
    }
    const old = this.#cacheRing[this.#evictAt];
    this.#cacheRing[this.#evictAt] = slot;
    this.#evictAt = (this.#evictAt + 1) % this.#cacheMax;
    if (old === undefined) return;
    old.cached = false;
    if (hasNoValues(old)) this.#drop(old);
  }
}

/** How a trie caches matches. */
export interface TopicTrieOptions<T, M> {
  /** Maximum number of topics whose match is cached. @defaultValue 65536 */
  readonly cacheMax?: number;
  /**
   * Builds the result for a single value without knowing the topic, or returns `undefined` if it depends on the topic.
   * It runs for each one-off topic, so it MUST be fast. @defaultValue none
   */
  readonly buildOne?: (value: T) => M | undefined;
}

function returnUndefined(): undefined {
  return undefined;
}

/** The match of a topic. */
export interface TopicMatch<M> {
  /** The topic in normal form. */
  readonly topic: string;
  readonly match: M;
}

interface Slot<T, M> extends ValueSet<T> {
  readonly topic: string;
  match: M;
  /** The trie's generation when `match` was made; 0 is never current. */
  generation: number;
  /** True while the slot is in the `#cacheRing` ring. */
  cached: boolean;
}

/** Entries in the admission filter. Its 64 KiB detect a topic that repeats within about ten thousand others. */
const admissionFilterSize = 16_384;
const randomMask = 0x3fff_ffff;

function createSlot<T, M>(topic: string, match: M): Slot<T, M> {
  return { topic, match, generation: 0, cached: false, one: undefined, many: undefined };
}

function literalPrefix(segments: readonly string[]): string {
  let prefix = '';
  for (const segment of segments) {
    if (segment === '*' || segment === '**') break;
    prefix += `/${segment}`;
  }
  return prefix;
}
