import { normalizeTopic, topicToSegments, type TopicPattern } from '../../../base/topic.js';
import { patternsOverlap } from './pattern-overlap.js';
import {
  addChild,
  addLeaf,
  addTo,
  collect,
  findChild,
  type Found,
  isVacant,
  type Place,
  prune,
  removeFrom,
  TrieNode,
  visitPlaces,
  walkTopic,
} from './topic-node.js';
import { isTail, PatternTails } from './pattern-tail.js';
import { TopicScan } from './topic-scan.js';

/**
 * Finds the values whose patterns match a topic. Topics without wildcards are stored in one map; patterns with
 * wildcards in a trie of segments. The match of a topic is cached until a pattern with wildcards changes, or its own
 * entry does. Unknown topics are cached only when they are used a second time, so that many unique topics cannot
 * displace the useful entries. Each value is returned once, however many of its patterns match.
 */
export class TopicTrie<T extends object, M> {
  readonly #build: (values: readonly T[], topic: string | undefined) => M;
  readonly #buildOne: (value: T) => M | undefined;
  readonly #cacheMax: number;
  /** The result for topics without matches. */
  readonly #none: M;
  readonly #slots = new Map<string, Slot<T, M>>();
  /**
   * Topics without wildcards that have one value and were never looked up: the usual case for a node with a million
   * topics.
   */
  readonly #singles = new Map<string, T>();
  readonly #root = new TrieNode<T>(undefined);
  readonly #tails = new PatternTails();
  readonly #cached: Slot<T, M>[] = [];
  /** Slots by topic as callers write it, which may differ from the normal form. Cleared when there are too many. */
  readonly #spellings = new Map<string, Slot<T, M>>();
  readonly #seen = new Uint32Array(doorkeeperSize);
  readonly #scan = new TopicScan();
  /** Only used while a topic is matched. */
  readonly #found: Found<T> = [];
  /** Events of one topic often follow each other. */
  #last: Slot<T, M> | undefined;
  #evictAt = 0;
  /** The state of a generator of numbers that look random. */
  #coin = 0;
  #wildcards = 0;
  #exacts = 0;
  #generation = 1;

  /**
   * `build` turns the matching values into the result of `find`. It runs once for each change, not for each event.
   * `topic` is `undefined` for a broadcast.
   */
  constructor(build: (values: readonly T[], topic: string | undefined) => M, options: TopicTrieOptions<T, M> = {}) {
    this.#build = build;
    this.#buildOne = options.buildOne ?? nothing;
    this.#cacheMax = options.cacheMax ?? 65_536;
    this.#none = build([], undefined);
  }

  /** Number of pairs of pattern and value. */
  get size(): number {
    return this.#wildcards + this.#exacts;
  }

  /** Clears all cached matches, because something that `build` depends on has changed. */
  touch(): void {
    this.#generation += 1;
  }

  /** Adds a value for a pattern; false if this pair exists. */
  add(pattern: TopicPattern, value: T): boolean {
    if (pattern.exact) return this.#addExact(pattern.text, value);
    if (!this.#addWide(pattern.segments, value)) return false;
    this.#wildcards += 1;
    this.#generation += 1;
    return true;
  }

  #addWide(segments: readonly string[], value: T): boolean {
    let node = this.#root;
    for (let depth = 0; ; depth += 1) {
      if (isTail(node.tail, segments, depth)) return addTo(node, value);
      if (node.tail !== undefined) this.#unfold(node);
      const segment = segments[depth];
      if (segment === undefined) return addTo(node, value);
      const child = findChild(node, segment);
      if (child === undefined) {
        addLeaf(node, segment, this.#tails.hold(segments, depth + 1), value);
        return true;
      }
      node = child;
    }
  }

  /** A new pattern shares only a part of the node's tail: moves the values one segment down. */
  #unfold(node: TrieNode<T>): void {
    const { tail } = node;
    const segment = tail?.segments[0];
    if (tail === undefined || segment === undefined) return;
    const child = new TrieNode(this.#tails.hold(tail.segments, 1), node.one);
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
    if (isVacant(node)) {
      this.#tails.release(node.tail);
      node.tail = undefined;
      prune(path, segments);
    }
    this.#wildcards -= 1;
    this.#generation += 1;
    return true;
  }

  /** The nodes from the root to that of a pattern; empty if there is none. */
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
   * Returns the normal form and the match of a topic; throws `invalid-topic`. Hot path: at most one map look-up, no allocation.
   */
  find(topic: string): TopicMatch<M> {
    const last = this.#last;
    if (last !== undefined && last.topic === topic && last.generation === this.#generation) return last;
    const slot = this.#spellings.get(topic) ?? this.#slots.get(topic);
    if (slot === undefined || slot.generation !== this.#generation) return this.#findCold(topic);
    this.#last = slot;
    return slot;
  }

  /**
   * The match of all topics that these patterns cover. Takes time in proportion to the number of stored patterns and
   * topics.
   */
  findOverlap(patterns: readonly TopicPattern[]): M {
    const found = new Set<T>();
    for (const pattern of patterns) {
      // Read once, because a pattern may split its text each time.
      const wanted = pattern.segments;
      visitPlaces(this.#root, [], (place, segments) => {
        if (patternsOverlap(wanted, segments)) collect(place, found);
      });
      if (pattern.exact) {
        const slot = this.#slots.get(pattern.text) ?? this.#openSlot(pattern.text);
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
    for (const [topic, value] of this.#singles) {
      if (!topic.startsWith(prefix)) continue;
      if (patternsOverlap(segments, topicToSegments(topic))) found.add(value);
    }
    for (const slot of this.#slots.values()) {
      if (isVacant(slot) || !slot.topic.startsWith(prefix)) continue;
      if (patternsOverlap(segments, topicToSegments(slot.topic))) collect(slot, found);
    }
  }

  #addExact(topic: string, value: T): boolean {
    const slot = this.#slots.get(topic);
    const single = this.#singles.get(topic);
    if (slot === undefined && single === undefined) {
      this.#singles.set(topic, value);
      this.#exacts += 1;
      return true;
    }
    const place = slot ?? this.#openSlot(topic);
    if (place === undefined || !addTo(place, value)) return false;
    place.generation = 0;
    this.#exacts += 1;
    return true;
  }

  #removeExact(topic: string, value: T): boolean {
    if (this.#singles.get(topic) === value) {
      this.#singles.delete(topic);
      this.#exacts -= 1;
      return true;
    }
    const slot = this.#slots.get(topic);
    if (slot === undefined || !removeFrom(slot, value)) return false;
    slot.generation = 0;
    // A cached slot is removed later, by the cache.
    if (isVacant(slot) && !slot.cached) this.#drop(slot);
    this.#exacts -= 1;
    return true;
  }

  /** Gives a single value a slot; `undefined` if there is none. */
  #openSlot(topic: string): Slot<T, M> | undefined {
    const single = this.#singles.size === 0 ? undefined : this.#singles.get(topic);
    if (single === undefined) return undefined;
    this.#singles.delete(topic);
    const slot = createSlot<T, M>(topic, this.#none);
    slot.one = single;
    this.#slots.set(topic, slot);
    return slot;
  }

  #findCold(spelling: string): TopicMatch<M> {
    const scan = this.#scan;
    // `normalizeTopic` throws with the reason.
    const topic = scan.read(spelling) ? scan.normal : normalizeTopic(spelling);
    const isRepeated = this.#cacheMax > 0 && this.#isRepeated(scan.hash);
    // A unique topic that nobody subscribed to by name needs no slot, so its text is never hashed.
    const slot = isRepeated || this.#exacts > 0 ? (this.#slots.get(topic) ?? this.#openSlot(topic)) : undefined;
    if (slot !== undefined) {
      if (this.#spellings.size >= this.#cacheMax) this.#spellings.clear();
      if (this.#cacheMax > 0) this.#spellings.set(spelling, slot);
      return slot.generation === this.#generation ? slot : this.#refresh(slot);
    }
    const match = this.#match(topic, undefined);
    if (!isRepeated) return { topic, match };
    const fresh = createSlot<T, M>(topic, match);
    fresh.generation = this.#generation;
    this.#admit(fresh);
    return fresh;
  }

  /** Generation 0 is never current, so that other spellings do not use the old slot. */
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
    // Left over if `build` threw.
    while (found.length > 0) found.pop();
    if (this.#wildcards > 0) walkTopic(this.#root, this.#scan, 0, found);
    const first = found[0];
    const isAlone = found.length === 1 && (slot === undefined || isVacant(slot));
    const one = first instanceof TrieNode ? first.one : first;
    if (!isAlone || one === undefined) return this.#matchAll(slot, topic);
    return this.#buildOne(one) ?? this.#matchAll(slot, topic);
  }

  #matchAll(slot: Slot<T, M> | undefined, topic: string): M {
    // The values of one place differ already.
    if (this.#found.length === 0 && slot?.many !== undefined) return this.#build([...slot.many], topic);
    const values = new Set<T>();
    if (slot !== undefined) collect(slot, values);
    for (const found of this.#found) {
      if (found instanceof TrieNode) collect(found, values);
      else values.add(found);
    }
    return values.size === 0 ? this.#none : this.#build([...values], topic);
  }

  /**
   * True when the topic was probably looked up before, according to a small table of hashes. A used place is taken over only half of the time.
   * Devices report in turn, so those that share a place would otherwise displace each other for ever.
   */
  #isRepeated(hash: number): boolean {
    const at = hash & (doorkeeperSize - 1);
    const seen = this.#seen[at];
    if (seen === hash) return true;
    this.#coin = (Math.imul(this.#coin, 1_664_525) + 1_013_904_223) & coinMask;
    if (seen === 0 || this.#coin > coinMask / 2) this.#seen[at] = hash;
    return false;
  }

  #admit(slot: Slot<T, M>): void {
    slot.cached = true;
    this.#slots.set(slot.topic, slot);
    if (this.#cached.length < this.#cacheMax) {
      this.#cached.push(slot);
      return;
    }
    const old = this.#cached[this.#evictAt];
    this.#cached[this.#evictAt] = slot;
    this.#evictAt = (this.#evictAt + 1) % this.#cacheMax;
    if (old === undefined) return;
    old.cached = false;
    if (isVacant(old)) this.#drop(old);
  }
}

/** How a trie caches matches. */
export interface TopicTrieOptions<T, M> {
  /** Number of topics whose match is cached. @defaultValue 65536 */
  readonly cacheMax?: number;
  /**
   * Makes the result for a single value without knowing the topic; `undefined` if it depends on the topic. It runs for
   * each unique topic, so it MUST be fast. @defaultValue none
   */
  readonly buildOne?: (value: T) => M | undefined;
}

function nothing(): undefined {
  return undefined;
}

/** The match of a topic. */
export interface TopicMatch<M> {
  /** The topic in normal form. */
  readonly topic: string;
  readonly match: M;
}

interface Slot<T, M> extends Place<T> {
  readonly topic: string;
  match: M;
  /** The trie's generation when `match` was made; 0 is never current. */
  generation: number;
  cached: boolean;
}

/** Size of the table of recent topics: 64 KiB notice a topic that repeats within about ten thousand others. */
const doorkeeperSize = 16_384;
const coinMask = 0x3fff_ffff;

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
