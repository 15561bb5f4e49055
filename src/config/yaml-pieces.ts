import { Composer, type CST, type Document, isCollection, isNode, isPair, type YAMLError } from 'yaml';
import { must } from '../core/assert.js';
import type { Sliced } from '../core/time/slices.js';

type Collection = CST.BlockMap | CST.BlockSequence | CST.FlowCollection;
type Item = CST.CollectionItem;
type ComposerOptions = ConstructorParameters<typeof Composer>[0];

/** Names, values and comments of one piece, which takes some milliseconds. */
const pieceWeight = 2000;
/** Nobody reads more, and each one has a stack trace. */
const errorsMax = 1000;
/** The composer rebuilds the items of these, so it must see all of them. */
const wholeTags = /^tag:yaml\.org,2002:(?:set|omap|pairs)$/;

/**
 * The composer of the library makes the tree of a document in one step. This class gives it the items of each large collection in pieces, and leaves
 * one empty item in their place. `graft` exchanges that for them. The tree differs only in where it has comments.
 */
export class YamlPieces {
  readonly #composer: Composer;
  readonly #options: ComposerOptions;
  readonly #onWhole: (offset: number) => void;
  /** The nodes that were cut out, by the start of their collection and the end of its empty item. */
  readonly #cut = new Map<string, readonly unknown[]>();
  readonly #errors: YAMLError[] = [];
  readonly #warnings: YAMLError[] = [];
  #directives: ReturnType<Composer['streamInfo']>['directives'] | undefined;

  /** `composer` is that of the file. `onWhole` gets the offset of a very large collection that cannot be cut. */
  constructor(composer: Composer, options: ComposerOptions, onWhole: (offset: number) => void) {
    this.#composer = composer;
    this.#options = options;
    this.#onWhole = onWhole;
  }

  /** Takes the large collections out of a document, before the composer gets it. */
  *cut({ start, value }: CST.Document): Sliced<void> {
    if (isCollectionToken(value)) yield* this.#cutIn(value, start, true);
  }

  /** Completes what the composer has made of the rest. */
  graft(tree: Document.Parsed): void {
    if (this.#cut.size > 0) this.#graftIn(tree.contents);
    if (this.#errors.length > 0) tree.errors = [...this.#errors, ...tree.errors].toSorted(byOffset);
    if (this.#warnings.length > 0) tree.warnings = [...this.#warnings, ...tree.warnings].toSorted(byOffset);
  }

  /** Returns the weight of what is left. `marks` stand before the collection. */
  *#cutIn(token: Collection, marks: readonly CST.SourceToken[], mayCut: boolean): Sliced<number> {
    const isWhole = mayCut && marks.some((mark) => mark.type === 'tag' && this.#isWholeTag(mark.source));
    const isCut = mayCut && !isWhole;
    const items: readonly Item[] = token.items;
    const nodes: unknown[] = [];
    let [from, weight, end] = [0, 0, token.offset];
    for (const [index, item] of items.entries()) {
      const { start, key, value } = item;
      weight += weigh(item);
      if (isCollectionToken(key)) weight += yield* this.#cutIn(key, start, isCut);
      if (isCollectionToken(value)) weight += yield* this.#cutIn(value, marksOfValue(item), isCut);
      if (weight < pieceWeight || !isCut || isTrailer(items, index)) continue;
      nodes.push(...this.#compose(token, items.slice(from, index + 1), from === 0 ? undefined : end));
      [from, weight, end] = [index + 1, 0, endOf(nodes.at(-1)) ?? end];
      yield;
    }
    if (isWhole && weight > 5 * pieceWeight) this.#onWhole(token.offset);
    if (from === 0) return weight;
    Object.assign(token, { items: [emptyItem(token, end), ...items.slice(from)] });
    this.#cut.set(`${token.offset} ${end}`, nodes);
    return weight + 1;
  }

  /** An empty item stands for those before `end`, and one for those after the piece, because the composer has other rules for the first and the last. */
  #compose(token: Collection, items: readonly Item[], end: number | undefined): readonly unknown[] {
    const { offset, indent } = token;
    const piece = { ...token };
    const all = end === undefined ? [...items] : [emptyItem(token, end), ...items];
    if (piece.type === 'flow-collection') {
      const isMap = piece.start.source === '{';
      all.push({ ...emptyItem(token, offset), start: [{ type: 'comma', offset, indent, source: ',' }] });
      piece.end = [{ type: isMap ? 'flow-map-end' : 'flow-seq-end', offset, indent, source: isMap ? '}' : ']' }];
    }
    const made = this.#toNodes(Object.assign(piece, { items: all }));
    const nodes = made.slice(end === undefined ? 0 : 1, piece.type === 'flow-collection' ? -1 : undefined);
    if (this.#cut.size > 0) for (const node of nodes) this.#graftIn(node);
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
    if (isPair(node)) for (const part of [node.key, node.value]) this.#graftIn(part);
    if (!isCollection(node)) return;
    for (const item of node.items) this.#graftIn(item);
    const place = `${node.range?.[0]} ${endOf(node.items[0])}`;
    const nodes = this.#cut.get(place);
    if (nodes === undefined) return;
    this.#cut.delete(place);
    node.items = nodes.concat(node.items.slice(1));
  }

  #isWholeTag(source: string): boolean {
    // The composer reports a wrong tag.
    return wholeTags.test(this.#findDirectives().tagName(source, () => undefined) ?? '');
  }

  #findDirectives(): ReturnType<Composer['streamInfo']>['directives'] {
    return (this.#directives ??= this.#composer.streamInfo().directives);
  }
}

function weigh({ start, sep = [] }: Item): number {
  return 1 + start.length + sep.length;
}

function marksOfValue({ start, sep = start }: Item): readonly CST.SourceToken[] {
  return sep;
}

/** A comment or a comma at the end of a collection stays there. */
function isTrailer(items: readonly Item[], index: number): boolean {
  const { key, sep, value } = items[index] ?? {};
  return index === items.length - 1 && (key ?? sep ?? value) === undefined;
}

function isCollectionToken(token: CST.Token | null | undefined): token is Collection {
  return token?.type === 'block-map' || token?.type === 'block-seq' || token?.type === 'flow-collection';
}

/** An item without a value that ends at `end`. */
function emptyItem(token: Collection, end: number): Item {
  const { indent } = token;
  const empty = { type: 'scalar', offset: end, indent, source: '' } as const;
  if (token.type === 'flow-collection') {
    return token.start.source === '{' ? { start: [], key: empty, sep: [] } : { start: [], value: empty };
  }
  const sign = { offset: end - 1, indent };
  return token.type === 'block-seq'
    ? { start: [{ ...sign, type: 'seq-item-ind', source: '-' }], value: empty }
    : { start: [{ ...sign, type: 'explicit-key-ind', source: '?' }], key: empty, sep: [] };
}

function endOf(item: unknown): number | undefined {
  const node = isPair(item) ? (item.value ?? item.key) : item;
  return isNode(node) ? node.range?.[2] : undefined;
}

/** Sorts mistakes by their place. */
export function byOffset(left: YAMLError, right: YAMLError): number {
  return left.pos[0] - right.pos[0];
}
