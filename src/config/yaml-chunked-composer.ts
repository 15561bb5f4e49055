import {
  Composer,
  CST,
  type Document,
  isCollection,
  isNode,
  isPair,
  isScalar,
  type YAMLError,
  type YAMLWarning,
  YAMLParseError,
} from 'yaml';
import { must } from '../base/assert.ts';
import type { Sliced } from '../base/time/slices.ts';

type Collection = CST.BlockMap | CST.BlockSequence | CST.FlowCollection;
type Item = CST.CollectionItem;
type ComposerOptions = ConstructorParameters<typeof Composer>[0];

/**
 * Size of a chunk, as a weight: the number of its names, values and comments. Composing them takes a few milliseconds.
 */
const chunkWeight = 2000;
/** Characters per chunk of a double-quoted string, which the composer reads slowly, one character at a time. */
const stringChunkLength = 32_768;
/** Limit on the commas, anchors and tags before the key or value of an item. A valid item has fewer. */
const indicatorsMax = 8;
/** Limit on collected errors. Nobody reads more, and each one holds a stack trace. */
const errorsMax = 1000;
/** Tags of collections that cannot be split, because the composer rebuilds their items and must see all of them. */
const unsplittableTags = /^tag:yaml\.org,2002:(?:set|omap|pairs)$/;

/**
 * Composes one large YAML document incrementally. The composer of the `yaml` library turns a syntax tree into nodes in
 * one synchronous step, which would block the event loop.
 *
 * The caller runs `cut`, then the composer, then `graft`. `cut` composes the items of each large collection in chunks,
 * and leaves one empty placeholder item in the syntax tree. It also decodes each long double-quoted string, and leaves
 * a dummy of the same length. `graft` replaces the placeholders with the real nodes, and adds the errors that `cut` has
 * found. The result differs from that of the composer alone only in where comments are attached.
 */
export class ChunkedComposer {
  readonly #composer: Composer;
  readonly #options: ComposerOptions;
  readonly #onUnsplittable: (offset: number) => void;
  /**
   * The nodes that were cut out, keyed by the start offset of their collection and the end offset of its placeholder
   * item.
   */
  readonly #extractedNodes = new Map<string, readonly unknown[]>();
  /** The decoded long strings that were cut out, by offset. */
  readonly #longStrings = new Map<number, string>();
  readonly #errors: YAMLError[] = [];
  readonly #warnings: YAMLWarning[] = [];
  #directives: ReturnType<Composer['streamInfo']>['directives'] | undefined;

  /**
   * `composer` is the composer of the whole file. `onUnsplittable` receives the offset of a very large collection that
   * cannot be split.
   */
  constructor(composer: Composer, options: ComposerOptions, onUnsplittable: (offset: number) => void) {
    this.#composer = composer;
    this.#options = options;
    this.#onUnsplittable = onUnsplittable;
  }

  /** Takes the large collections out of a document, before the composer gets it. */
  *cut({ start, value }: CST.Document): Sliced<void> {
    if (isLarge(value)) yield* this.#cutPart(value, start, true);
  }

  /** Puts the nodes and strings that were cut out back into the composed tree. */
  graft(tree: Document.Parsed): void {
    if (this.#extractedNodes.size + this.#longStrings.size > 0) this.#graftIn(tree.contents);
    if (this.#errors.length > 0) tree.errors = [...this.#errors, ...tree.errors].toSorted(byOffset);
    if (this.#warnings.length > 0) tree.warnings = [...this.#warnings, ...tree.warnings].toSorted(byOffset);
  }

  /**
   * Processes a collection or a long string, and returns the weight that is left for the composer. `mayCut` is false
   * inside a collection that cannot be split.
   */
  *#cutPart(
    token: Collection | CST.FlowScalar,
    precedingTokens: readonly CST.SourceToken[],
    mayCut: boolean,
  ): Sliced<number> {
    if ('items' in token) return yield* this.#cutCollection(token, precedingTokens, mayCut);
    // Leave a tagged string to the composer, because the tag determines its meaning.
    if (!precedingTokens.some(({ type }) => type === 'tag')) yield* this.#cutString(token);
    return 0;
  }

  /**
   * Decodes a long double-quoted string in chunks, and replaces it with a single-quoted dummy of the same length, which
   * is fast to read.
   */
  *#cutString(token: CST.FlowScalar): Sliced<void> {
    const { source, offset, indent } = token;
    const parts: string[] = [];
    // A chunk must end neither inside an escape nor in white space, which may be folded.
    const safeChunkEnd = /[^\\]{9}[^\s\\"]/g;
    const onError = (at: number, code: YAMLError['code'], message: string): void => {
      if (this.#errors.length < errorsMax) this.#errors.push(new YAMLParseError([at, at + 1], code, message));
    };
    for (let start = 1; start < source.length;) {
      safeChunkEnd.lastIndex = start + stringChunkLength;
      const end = safeChunkEnd.test(source) ? safeChunkEnd.lastIndex : source.length;
      const chunk = `"${source.slice(start, end)}${end < source.length ? '"' : ''}`;
      const part = { type: 'double-quoted-scalar', offset: offset + start - 1, indent, source: chunk } as const;
      const { value } = CST.resolveAsScalar(part, true, onError);
      // The library builds the string one character at a time, which V8 stores as a tree with 32 bytes for each.
      // Splitting and joining flattens it.
      parts.push(value.split('\n').join('\n'));
      start = end;
      yield;
    }
    this.#longStrings.set(offset, parts.join(''));
    Object.assign(token, { type: 'single-quoted-scalar', source: `'${'x'.repeat(source.length - 2)}'` });
  }

  /**
   * Composes and removes the items of a collection in chunks, and returns the weight of the items that remain.
   * `precedingTokens` are the tokens before the collection, such as its tag.
   */
  *#cutCollection(token: Collection, precedingTokens: readonly CST.SourceToken[], mayCut: boolean): Sliced<number> {
    const isUnsplittable =
      mayCut && precedingTokens.some((mark) => mark.type === 'tag' && this.#isUnsplittableTag(mark.source));
    const canSplit = mayCut && !isUnsplittable;
    const items: readonly Item[] = token.items;
    const nodes: unknown[] = [];
    // The index at which the current chunk begins, its weight so far, and the offset at which the previous chunk ended.
    let [chunkStartIndex, weight, end] = [0, 0, token.offset];
    for (const [index, item] of items.entries()) {
      const { start, key, value } = item;
      if (weigh(item) > indicatorsMax) dropExcessIndicators(item);
      weight += weigh(item);
      if (isLarge(key)) weight += yield* this.#cutPart(key, start, canSplit);
      if (isLarge(value)) weight += yield* this.#cutPart(value, tokensBeforeValue(item), canSplit);
      if (weight < chunkWeight || !canSplit || isTrailer(items, index)) continue;
      nodes.push(
        ...this.#compose(token, items.slice(chunkStartIndex, index + 1), chunkStartIndex === 0 ? undefined : end),
      );
      [chunkStartIndex, weight, end] = [index + 1, 0, endOf(nodes.at(-1)) ?? end];
      yield;
    }
    if (isUnsplittable && weight > 5 * chunkWeight) this.#onUnsplittable(token.offset);
    if (chunkStartIndex === 0) return weight;
    // Replace the composed items with one placeholder, which weighs 1.
    Object.assign(token, { items: [emptyItem(token, end), ...items.slice(chunkStartIndex)] });
    this.#extractedNodes.set(`${token.offset} ${end}`, nodes);
    return weight + 1;
  }

  /**
   * Composes one chunk of items. The composer has special rules for the first and last item, so empty items stand in
   * for those before the chunk (up to offset `end`) and after it.
   */
  #compose(token: Collection, items: readonly Item[], end: number | undefined): readonly unknown[] {
    const { offset, indent } = token;
    const chunk = { ...token };
    const all = end === undefined ? [...items] : [emptyItem(token, end), ...items];
    if (chunk.type === 'flow-collection') {
      const isMap = chunk.start.source === '{';
      all.push({ ...emptyItem(token, offset), start: [{ type: 'comma', offset, indent, source: ',' }] });
      chunk.end = [{ type: isMap ? 'flow-map-end' : 'flow-seq-end', offset, indent, source: isMap ? '}' : ']' }];
    }
    const composed = this.#toNodes(Object.assign(chunk, { items: all }));
    // Drop the nodes of the empty items again.
    const nodes = composed.slice(end === undefined ? 0 : 1, chunk.type === 'flow-collection' ? -1 : undefined);
    if (this.#extractedNodes.size + this.#longStrings.size > 0) for (const node of nodes) this.#graftIn(node);
    return nodes;
  }

  #toNodes(value: Collection): readonly unknown[] {
    const { yaml, tags } = this.#findDirectives();
    const composer = new Composer({ ...this.#options, version: yaml.version });
    Object.assign(composer.streamInfo().directives.tags, tags);
    const [first] = composer.compose([{ type: 'document', offset: value.offset, start: [], value }]);
    const { errors, warnings, contents } = must(first, 'a document');
    if (this.#errors.length < errorsMax) this.#errors.push(...errors);
    if (this.#warnings.length < errorsMax) this.#warnings.push(...warnings);
    return isCollection(contents) ? contents.items : [];
  }

  #graftIn(node: unknown): void {
    const text =
      isScalar(node) && node.type === 'QUOTE_SINGLE' ? this.#longStrings.get(node.range?.[0] ?? -1) : undefined;
    if (isScalar(node) && text !== undefined) Object.assign(node, { type: 'QUOTE_DOUBLE', value: text, source: text });
    else this.#graftItems(node);
  }

  #graftItems(node: unknown): void {
    if (isPair(node)) for (const part of [node.key, node.value]) this.#graftIn(part);
    if (!isCollection(node)) return;
    for (const item of node.items) this.#graftIn(item);
    const placeholderKey = `${node.range?.[0]} ${endOf(node.items[0])}`;
    const nodes = this.#extractedNodes.get(placeholderKey);
    if (nodes === undefined) return;
    this.#extractedNodes.delete(placeholderKey);
    node.items = nodes.concat(node.items.slice(1));
  }

  #isUnsplittableTag(source: string): boolean {
    // Ignore an invalid tag here: the composer reports it.
    return unsplittableTags.test(this.#findDirectives().tagName(source, () => undefined) ?? '');
  }

  #findDirectives(): ReturnType<Composer['streamInfo']>['directives'] {
    return (this.#directives ??= this.#composer.streamInfo().directives);
  }
}

function weigh({ start, sep = [] }: Item): number {
  return 1 + start.length + sep.length;
}

/**
 * Drops excess indicators from an item. Each would cause its own error, and a single item cannot be split. The first
 * few still show that the item is invalid.
 */
function dropExcessIndicators(item: Item): void {
  item.start = shorten(item.start);
  if (item.sep !== undefined) item.sep = shorten(item.sep);
}

function shorten(tokens: readonly CST.SourceToken[]): CST.SourceToken[] {
  let indicators = 0;
  return tokens.filter(
    ({ type }) => ['space', 'newline', 'comment'].includes(type) || (indicators += 1) <= indicatorsMax,
  );
}

function tokensBeforeValue({ start, sep = start }: Item): readonly CST.SourceToken[] {
  return sep;
}

/** Whether an item is only a trailing comment or comma, which must stay in its collection. */
function isTrailer(items: readonly Item[], index: number): boolean {
  const { key, sep, value } = items[index] ?? {};
  return index === items.length - 1 && (key ?? sep ?? value) === undefined;
}

/** Whether a token may take long to compose: any collection, or a long double-quoted string. */
function isLarge(token: CST.Token | null | undefined): token is Collection | CST.FlowScalar {
  if (token?.type === 'double-quoted-scalar') return token.source.length > stringChunkLength;
  return token?.type === 'block-map' || token?.type === 'block-seq' || token?.type === 'flow-collection';
}

/** Creates a placeholder item without a value, which ends at offset `end`. */
function emptyItem(token: Collection, end: number): Item {
  const { indent } = token;
  const empty = { type: 'scalar', offset: end, indent, source: '' } as const;
  if (token.type === 'flow-collection') {
    return token.start.source === '{' ? { start: [], key: empty, sep: [] } : { start: [], value: empty };
  }
  const indicatorPosition = { offset: end - 1, indent };
  return token.type === 'block-seq'
    ? { start: [{ ...indicatorPosition, type: 'seq-item-ind', source: '-' }], value: empty }
    : { start: [{ ...indicatorPosition, type: 'explicit-key-ind', source: '?' }], key: empty, sep: [] };
}

function endOf(item: unknown): number | undefined {
  const node = isPair(item) ? (item.value ?? item.key) : item;
  return isNode(node) ? node.range?.[2] : undefined;
}

/** Comparator that sorts errors by their position. */
export function byOffset(left: YAMLError, right: YAMLError): number {
  return left.pos[0] - right.pos[0];
}
