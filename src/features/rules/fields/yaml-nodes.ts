import { isAlias, isMap, isScalar, isSeq, type ParsedNode, Scalar } from 'yaml';
import { mayHoldSecret } from '../../../config/faults.js';
import { findSpelling } from '../../../config/similar-names.js';
import type { YamlDocument } from '../../../config/yaml.js';
import type { TextPlace } from '../../../expression/api.js';

/** The fields of a map; none for anything else. */
export function pairsOf(node: ParsedNode | null | undefined): readonly (readonly [string, ParsedNode])[] {
  if (!isMap(node)) return [];
  return node.items.flatMap(({ key, value }) =>
    isScalar(key) && value !== null ? [[String(key.value), value] as const] : [],
  );
}

/** A field of a map, in any spelling that rules accept. */
export function findChild(node: ParsedNode | null | undefined, name: string): ParsedNode | undefined {
  return pairsOf(node).find(([given]) => findSpelling(given, [name]) !== undefined)?.[1];
}

/** The items of a list. Anything else counts as one item. */
export function itemsOf(node: ParsedNode | undefined): readonly ParsedNode[] {
  if (node === undefined) return [];
  return isSeq(node) ? node.items : [node];
}

/** All single values in a node, at any depth. */
export function scalarsOf(node: ParsedNode | null | undefined): readonly Scalar.Parsed[] {
  const scalars: Scalar.Parsed[] = [];
  const visit = (one: ParsedNode | null | undefined): void => {
    if (isScalar(one)) scalars.push(one);
    else if (isSeq(one)) for (const item of one.items) visit(item);
    else if (isMap(one)) for (const { key, value } of one.items) if (isScalar(key)) visit(value);
  };
  visit(node);
  return scalars;
}

/** The text of a single value; empty for anything else. */
export function textOf(node: ParsedNode | undefined): string {
  return isScalar(node) ? node.source : '';
}

/** The position of a character in the text of a node. It is exact unless an escape comes before the offset. */
export function placeIn(document: YamlDocument, node: ParsedNode, text: string, offset: number): TextPlace {
  const [begin] = node.range;
  const type = isScalar(node) ? node.type : undefined;
  const start = type === Scalar.QUOTE_DOUBLE || type === Scalar.QUOTE_SINGLE ? begin + 1 : begin;
  if (document.text.startsWith(text, start)) return document.placeAt(start + Math.min(offset, text.length));
  // A text over several lines differs from the file only in its white space.
  const visible = /\S/g;
  const isBlock = type === Scalar.BLOCK_LITERAL || type === Scalar.BLOCK_FOLDED;
  visible.lastIndex = isBlock ? document.text.indexOf('\n', begin) : start;
  for (const own of text.matchAll(/\S/g)) {
    const found = visible.exec(document.text);
    if (found?.[0] !== own[0]) return document.placeAt(begin);
    if (own.index >= offset) return document.placeAt(found.index);
  }
  return document.placeAt(visible.lastIndex);
}

/** The position of the tag of a node. */
export function placeOfTag(document: YamlDocument, node: ParsedNode): TextPlace {
  return document.placeAt(document.text.lastIndexOf('!', node.range[0]));
}

/** A node as an error message shows it. With `isSecret`, it shows only the type. */
export function describe(node: ParsedNode | null | undefined, isSecret = false): string {
  if (node === null || node === undefined) return 'nothing';
  if (isMap(node)) return node.items[0]?.value === null ? 'a map; a string that begins with { needs quotes' : 'a map';
  if (isSeq(node)) return 'a list';
  if (isAlias(node)) return 'an alias; rules take none';
  const { value, source } = node;
  if (value === null || value === '') return 'nothing';
  if (typeof value !== 'string') return isSecret ? `a ${typeof value}` : `${typeof value} ${source}`;
  return isSecret || mayHoldSecret(value) ? 'a string' : JSON.stringify(value);
}
