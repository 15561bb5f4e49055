import {
  type Alias,
  type Document,
  isAlias,
  isCollection,
  isMap,
  isPair,
  isScalar,
  isSeq,
  type Node,
  type Pair,
  type Scalar,
  YAMLMap,
  YAMLSeq,
} from 'yaml';
import { countSteps, type Sliced } from '../base/time/slices.ts';

/**
 * Returned by `treeToValue` for a tree that has an error, or a key that is an object. The caller must then use the
 * library, which converts the tree or reports the error.
 */
export const unsupportedTree: unique symbol = Symbol('not plain');

const nodesPerSlice = 5000;
/**
 * Protection against exponential expansion of aliases, as in the library: the limit on an anchor's uses times its
 * weight.
 */
const aliasCountMax = 100;
const [mergeTag, setTag, orderedTag] = ['merge', 'set', 'omap'].map((name) => `tag:yaml.org,2002:${name}`);

/**
 * Converts a parsed YAML document to JavaScript values, like `toJS` of the `yaml` library, but yields regularly, so
 * that a large document does not block the event loop. `read` returns the value of each scalar that is not a key.
 * Returns `unsupportedTree` for a tree that it cannot convert.
 */
export function* treeToValue(tree: Document, read: (node: Scalar) => unknown): Sliced<unknown> {
  try {
    return yield* new Conversion(tree, read).convert(tree.contents);
  } catch (error) {
    if (error instanceof UnsupportedTreeError) return unsupportedTree;
    throw error;
  }
}

class UnsupportedTreeError extends Error {}

interface Anchor {
  readonly value: unknown;
  uses: number;
  /** How much one use of this anchor expands, as `#weigh` computes it. 0 until it is computed. */
  weight: number;
}

type Fields = Record<string, unknown> | Map<unknown, unknown>;

class Conversion {
  readonly #tree: Document;
  readonly #read: (node: Scalar) => unknown;
  readonly #hasMerges: boolean;
  readonly #isSliceOver = countSteps(nodesPerSlice);
  readonly #anchors = new Map<Node, Anchor>();

  constructor(tree: Document, read: (node: Scalar) => unknown) {
    this.#tree = tree;
    this.#read = read;
    this.#hasMerges = tree.schema.tags.some((schemaTag) => schemaTag.tag === mergeTag && Boolean(schemaTag.default));
  }

  *convert(node: unknown): Sliced<unknown> {
    if (this.#isSliceOver()) yield;
    if (node === null) return null;
    if (isScalar(node)) return this.#recordAnchor(node, this.#read(node));
    if (isAlias(node)) return this.#anchors.get(yield* this.#resolveAlias(node))?.value;
    if (isPair(node)) return yield* this.#addPairs({}, [node]);
    if (isPlainMap(node)) return yield* this.#addPairs(this.#recordAnchor(node, {}), node.items);
    if (isMap(node) && node.tag === setTag) return yield* this.#toSet(node);
    if (!isSeq(node)) throw new UnsupportedTreeError();
    if (node.constructor !== YAMLSeq) return yield* this.#toOrderedMap(node);
    const list = this.#recordAnchor<unknown[]>(node, []);
    for (const item of node.items) list.push(yield* this.convert(item));
    return list;
  }

  /**
   * Records the value of a node that has an anchor. This happens before its children are converted, because they may
   * refer to it.
   */
  #recordAnchor<Value>(node: Node, value: Value): Value {
    if ('anchor' in node && Boolean(node.anchor)) this.#anchors.set(node, { value, uses: 1, weight: 0 });
    return value;
  }

  /** Counts a use of an anchor, and returns its node. */
  *#resolveAlias(alias: Alias): Sliced<Node> {
    const target = alias.resolve(this.#tree);
    if (target === undefined) throw new UnsupportedTreeError();
    // A map that so far was only the source of a merge (`<<`) has not been converted by itself yet.
    if (!this.#anchors.has(target)) yield* this.convert(target);
    const anchor = this.#anchors.get(target);
    if (anchor === undefined) throw new UnsupportedTreeError();
    anchor.uses += 1;
    if (anchor.weight === 0) anchor.weight = yield* this.#weigh(target);
    if (anchor.uses * anchor.weight <= aliasCountMax) return target;
    throw new ReferenceError('Excessive alias count indicates a resource exhaustion attack');
  }

  /** The largest expansion inside a node: 1 for a scalar, and uses times weight for an alias. */
  *#weigh(node: unknown): Sliced<number> {
    if (this.#isSliceOver()) yield;
    if (isAlias(node)) {
      const target = node.resolve(this.#tree);
      const anchor = target && this.#anchors.get(target);
      return anchor === undefined ? 0 : anchor.uses * anchor.weight;
    }
    if (!isCollection(node) && !isPair(node)) return 1;
    let max = 0;
    for (const part of isPair(node) ? [node.key, node.value] : node.items) {
      max = Math.max(max, yield* this.#weigh(part));
    }
    return max;
  }

  *#addPairs<Target extends Fields>(fields: Target, pairs: readonly Pair[]): Sliced<Target> {
    for (const { key, value } of pairs) {
      if (this.#isMerge(key)) {
        const source = isAlias(value) ? yield* this.#resolveAlias(value) : value;
        for (const sourceNode of isSeq(source) ? source.items : [source]) yield* this.#merge(fields, sourceNode);
        continue;
      }
      const name = isScalar(key) ? this.#recordAnchor(key, key.value) : yield* this.convert(key);
      if (typeof name === 'object' && name !== null) throw new UnsupportedTreeError();
      setField(fields, name === null && !(fields instanceof Map) ? '' : name, yield* this.convert(value));
    }
    return fields;
  }

  /**
   * True for the merge key `<<`, which copies the fields of other maps. The library sets `addToJSMap` on keys that it
   * has recognized as such.
   */
  #isMerge(key: unknown): boolean {
    if (!isScalar(key)) return false;
    return key.addToJSMap !== undefined || (this.#hasMerges && key.value === '<<' && key.type === 'PLAIN');
  }

  /** Copies the fields of a map, except those that `fields` already has. */
  *#merge(fields: Fields, sourceNode: unknown): Sliced<void> {
    const source = isAlias(sourceNode) ? yield* this.#resolveAlias(sourceNode) : sourceNode;
    if (!isPlainMap(source)) throw new UnsupportedTreeError();
    for (const [name, value] of yield* this.#addPairs(new Map<unknown, unknown>(), source.items)) {
      if (this.#isSliceOver()) yield;
      if (!(fields instanceof Map ? fields.has(name) : Object.hasOwn(fields, String(name)))) {
        setField(fields, name, value);
      }
    }
  }

  *#toSet(node: YAMLMap): Sliced<Set<unknown>> {
    const set = this.#recordAnchor(node, new Set());
    for (const { key } of node.items) {
      if (this.#isMerge(key)) throw new UnsupportedTreeError();
      set.add(isScalar(key) ? this.#recordAnchor(key, key.value) : yield* this.convert(key));
    }
    return set;
  }

  *#toOrderedMap(node: YAMLSeq): Sliced<Map<unknown, unknown>> {
    if (node.tag !== orderedTag) throw new UnsupportedTreeError();
    const map = this.#recordAnchor(node, new Map<unknown, unknown>());
    for (const item of node.items) {
      if (!isPair(item) || !isScalar(item.key) || map.has(item.key.value)) throw new UnsupportedTreeError();
      map.set(this.#recordAnchor(item.key, item.key.value), yield* this.convert(item.value));
    }
    return map;
  }
}

function isPlainMap(node: unknown): node is YAMLMap & { readonly constructor: typeof YAMLMap } {
  return isMap(node) && node.constructor === YAMLMap;
}

function setField(fields: Fields, key: unknown, value: unknown): void {
  if (fields instanceof Map) fields.set(key, value);
  else if (key !== '__proto__') fields[String(key)] = value;
  else Object.defineProperty(fields, key, { value, writable: true, enumerable: true, configurable: true });
}
