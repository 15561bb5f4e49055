/**
 * The nodes of the trie in which `TopicTrie` stores wildcard patterns, and the walk that matches a topic against them.
 * Each edge is one segment: a literal, `*` for any one segment, or `**` for any number of them. A *value* is what the
 * caller stores under a pattern, such as a subscription.
 */
import { SegmentTable } from './segment-table.ts';
import type { PatternTail } from './pattern-tail.ts';
import { matchesTail } from './pattern-tail.ts';
import type { TopicScan } from './topic-scan.ts';

/**
 * A node of the trie of wildcard patterns. The part of a pattern that no other pattern shares is stored as the `tail`
 * of one leaf, so most patterns need one node or none. Most nodes hold a single value, which needs no `Set`.
 */
export class TrieNode<T extends object> implements ValueSet<T> {
  /** The remaining segments of the pattern whose values are stored here. A node with a tail has no children. */
  tail: PatternTail | undefined;
  /** The values stored here, see `ValueSet`. */
  one: T | undefined;
  many: Set<T> | undefined = undefined;
  below: Children<T> | undefined = undefined;

  constructor(tail: PatternTail | undefined, one?: T) {
    this.tail = tail;
    this.one = one;
  }
}

/** The children of a node. */
interface Children<T extends object> {
  /** While a node has just one literal child, these two fields hold its segment and its node, which saves a map. */
  segment: string | undefined;
  child: TrieNode<T> | undefined;
  /**
   * All literal children by segment, once there are two. A child is either a node or a *bare value*.
   *
   * With patterns such as `/device/ID/report/**`, one node has a child for each of very many ids, and each child has
   * one value and the same tail. To save memory, such a child is stored as just its value, without a node.
   */
  literals: Map<string, TrieNode<T> | T> | SegmentTable<TrieNode<T> | T> | undefined;
  /** The tail that all bare values in `literals` share. */
  leafTail: PatternTail | undefined;
  star: TrieNode<T> | undefined;
  doubleStar: TrieNode<T> | undefined;
}

/**
 * A set of values, optimized for a single one. `many` is only allocated for the second value, and then replaces `one`.
 */
export interface ValueSet<T> {
  one: T | undefined;
  many: Set<T> | undefined;
}

/** The matches of a topic: trie nodes with values, and bare values that have no node. */
export type TrieMatches<T extends object> = (TrieNode<T> | T)[];

/**
 * Adds to `found` everything at or below `node` whose pattern matches the topic from segment `at`. A node may be added
 * twice, because a `**` can match in several ways.
 */
export function walkTopic<T extends object>(
  node: TrieNode<T>,
  topic: TopicScan,
  at: number,
  found: TrieMatches<T>,
): void {
  if (node.tail !== undefined) {
    if (matchesTail(node.tail.segments, 0, topic, at)) found.push(node);
    return;
  }
  if (at === topic.count && !hasNoValues(node)) found.push(node);
  const { below } = node;
  if (below === undefined) return;
  if (below.doubleStar !== undefined) walkAfterDoubleStar(below.doubleStar, topic, at, found);
  if (at < topic.count) walkChildren(below, topic, at, found);
}

/** Continues after a `**`, which matches any number of segments. */
function walkAfterDoubleStar<T extends object>(
  node: TrieNode<T>,
  topic: TopicScan,
  at: number,
  found: TrieMatches<T>,
): void {
  const { tail, below } = node;
  if (tail === undefined && !hasNoValues(node)) found.push(node);
  // A final `**` matches everything, so there is nothing more to check.
  if (tail === undefined && below === undefined) return;
  for (let skip = at; skip < topic.count; skip += 1) {
    if (below !== undefined) walkChildren(below, topic, skip, found);
    else if (tail !== undefined && matchesTail(tail.segments, 0, topic, skip)) {
      found.push(node);
      return;
    }
  }
}

/** Tries the children that match exactly one segment. */
function walkChildren<T extends object>(below: Children<T>, topic: TopicScan, at: number, found: TrieMatches<T>): void {
  const { literals, segment, child, star } = below;
  if (literals !== undefined) {
    const literal =
      literals instanceof SegmentTable
        ? literals.get(topic.text, topic.startOf(at), topic.endOf(at))
        : literals.get(topic.segment(at));
    if (literal instanceof TrieNode) walkTopic(literal, topic, at + 1, found);
    else if (literal !== undefined && matchesTail(leafTailOf(below), 0, topic, at + 1)) found.push(literal);
  } else if (segment !== undefined && child !== undefined && topic.isSegment(at, segment)) {
    walkTopic(child, topic, at + 1, found);
  }
  if (star !== undefined) walkTopic(star, topic, at + 1, found);
}

function leafTailOf<T extends object>({ leafTail }: Children<T>): readonly string[] {
  return leafTail?.segments ?? noSegments;
}

const noSegments: readonly string[] = [];

/** Visits every node that has values, with the segments of its pattern. */
export function visitValueSets<T extends object>(
  node: TrieNode<T>,
  path: string[],
  visit: (values: ValueSet<T>, segments: readonly string[]) => void,
): void {
  if (!hasNoValues(node)) visit(node, node.tail === undefined ? path : [...path, ...node.tail.segments]);
  if (node.below === undefined) return;
  const { segment, child, literals, leafTail, star, doubleStar } = node.below;
  const enter = (key: string, below: TrieNode<T> | T): void => {
    path.push(key);
    visitValueSets(below instanceof TrieNode ? below : new TrieNode(leafTail, below), path, visit);
    path.pop();
  };
  if (segment !== undefined && child !== undefined) enter(segment, child);
  if (literals !== undefined) for (const [key, literal] of literals) enter(key, literal);
  if (star !== undefined) enter('*', star);
  if (doubleStar !== undefined) enter('**', doubleStar);
}

/**
 * Adds a value below a node that has no child for this segment. `tail` is the rest of the pattern after the segment.
 */
export function addLeaf<T extends object>(
  node: TrieNode<T>,
  segment: string,
  tail: PatternTail | undefined,
  value: T,
): void {
  const { below } = node;
  const isLiteral = segment !== '*' && segment !== '**';
  if (isLiteral && tail !== undefined && below?.literals !== undefined) {
    // Tails are reference-counted, and each bare value counts as one use. Without uses, no bare value depends on the
    // old tail, so it can be replaced.
    if (below.leafTail === undefined || below.leafTail.uses === 0) below.leafTail = tail;
    if (below.leafTail === tail) {
      setLiteral(below, segment, value);
      return;
    }
  }
  addChild(node, segment, new TrieNode(tail, value));
}

/** Adds a new child to a node that has no child for this segment. */
export function addChild<T extends object>(node: TrieNode<T>, segment: string, child: TrieNode<T>): void {
  const below = (node.below ??= createChildren());
  if (segment === '*') below.star = child;
  else if (segment === '**') below.doubleStar = child;
  else if (below.literals !== undefined) setLiteral(below, segment, child);
  else if (below.segment === undefined || below.child === undefined) {
    below.segment = segment;
    below.child = child;
  } else {
    below.literals = new Map([
      [below.segment, below.child],
      [segment, child],
    ]);
    below.segment = undefined;
    below.child = undefined;
  }
}

function setLiteral<T extends object>(below: Children<T>, segment: string, child: TrieNode<T> | T): void {
  const { literals } = below;
  literals?.set(segment, child);
  if (!(literals instanceof Map) || literals.size < tableChildrenMin) return;
  below.literals = new SegmentTable();
  for (const [key, entry] of literals) below.literals.set(key, entry);
}

/** Number of children from which a `SegmentTable` is faster than a `Map`. */
const tableChildrenMin = 1024;

function createChildren<T extends object>(): Children<T> {
  return {
    segment: undefined,
    child: undefined,
    literals: undefined,
    leafTail: undefined,
    star: undefined,
    doubleStar: undefined,
  };
}

/**
 * The child for a segment of a pattern. A bare value is turned into a node first, because the caller is about to change
 * it.
 */
export function findChild<T extends object>({ below }: TrieNode<T>, segment: string): TrieNode<T> | undefined {
  if (below === undefined) return undefined;
  if (segment === '*') return below.star;
  if (segment === '**') return below.doubleStar;
  if (below.literals === undefined) return below.segment === segment ? below.child : undefined;
  const literal = below.literals.get(segment);
  if (literal === undefined || literal instanceof TrieNode) return literal;
  const child = new TrieNode(below.leafTail, literal);
  below.literals.set(segment, child);
  return child;
}

/** Removes empty nodes, from the end of the path upwards. */
export function prune<T extends object>(path: readonly TrieNode<T>[], segments: readonly string[]): void {
  for (let depth = path.length - 1; depth > 0; depth -= 1) {
    const node = path[depth];
    const parent = path[depth - 1];
    const segment = segments[depth - 1];
    if (node === undefined || parent === undefined || segment === undefined) return;
    if (!hasNoValues(node) || node.below !== undefined) return;
    dropChild(parent, segment);
  }
}

function dropChild<T extends object>(node: TrieNode<T>, segment: string): void {
  const { below } = node;
  if (below === undefined) return;
  if (segment === '*') below.star = undefined;
  else if (segment === '**') below.doubleStar = undefined;
  else if (below.literals === undefined) {
    below.segment = undefined;
    below.child = undefined;
  } else {
    below.literals.delete(segment);
    if (below.literals.size === 0) below.literals = undefined;
  }
  const { child, literals, star, doubleStar } = below;
  if (child === undefined && literals === undefined && star === undefined && doubleStar === undefined) {
    node.below = undefined;
  }
}

/** Adds a value. Returns false if it was already present. */
export function addTo<T>(values: ValueSet<T>, value: T): boolean {
  if (values.many !== undefined) {
    if (values.many.has(value)) return false;
    values.many.add(value);
  } else if (values.one === undefined) {
    values.one = value;
  } else {
    if (values.one === value) return false;
    values.many = new Set([values.one, value]);
    values.one = undefined;
  }
  return true;
}

/** Removes a value; false if it was not there. */
export function removeFrom<T>(values: ValueSet<T>, value: T): boolean {
  if (values.many !== undefined) {
    const had = values.many.delete(value);
    if (values.many.size === 0) values.many = undefined;
    return had;
  }
  if (values.one !== value) return false;
  values.one = undefined;
  return true;
}

/** True when there is no value. */
export function hasNoValues<T>(values: ValueSet<T>): boolean {
  return values.one === undefined && values.many === undefined;
}

/** Adds all values of `values` to `found`. */
export function collect<T>(values: ValueSet<T>, found: Set<T>): void {
  if (values.one !== undefined) found.add(values.one);
  else if (values.many !== undefined) for (const value of values.many) found.add(value);
}
