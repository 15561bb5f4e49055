import { isAlias, isMap, isScalar, isSeq, type ParsedNode, Scalar } from 'yaml';
import { mayHoldSecret } from '../../../config/field-errors.ts';
import { findSpelling } from '../../../config/similar-names.ts';
import type { YamlDocument } from '../../../config/yaml.ts';
import type { SourcePosition } from '../../../expression/api.ts';

/** Returns the entries of a map, or an empty list for any other node. */
export function pairsOf(node: ParsedNode | null | undefined): readonly (readonly [string, ParsedNode])[] {
  if (!isMap(node)) return [];
  return node.items.flatMap(({ key, value }) =>
    isScalar(key) && value !== null ? [[String(key.value), value] as const] : [],
  );
}

/** Finds a field of a map, in any spelling that rules accept. */
export function findChild(node: ParsedNode | null | undefined, name: string): ParsedNode | undefined {
  return pairsOf(node).find(([writtenName]) => findSpelling(writtenName, [name]) !== undefined)?.[1];
}

/** Returns the items of a list. Any other node counts as a list of one item. */
export function itemsOf(node: ParsedNode | undefined): readonly ParsedNode[] {
  if (node === undefined) return [];
  return isSeq(node) ? node.items : [node];
}

/** Returns all scalar values in a node, at any depth. */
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

/** Returns a string that is equal for two nodes with the same content, whatever their layout and order of fields. */
export function toCanonicalText(node: ParsedNode, omittedFields: readonly string[] = []): string {
  if (isSeq(node)) return `[${node.items.map((item) => toCanonicalText(item)).join()}]`;
  if (!isMap(node)) return JSON.stringify(textOf(node));
  const pairs = pairsOf(node).filter(([name]) => !omittedFields.includes(name));
  const fields = pairs.map(([name, value]) => `${name}:${toCanonicalText(value)}`);
  return `{${fields.toSorted().join()}}`;
}

/** Returns the source string of a scalar, or an empty string for any other node. */
export function textOf(node: ParsedNode | undefined): string {
  return isScalar(node) ? node.source : '';
}

/**
 * Maps `offset` in the string of a node to a position in the document. The result is exact unless an escape sequence
 * precedes the offset.
 */
export function positionIn(document: YamlDocument, node: ParsedNode, text: string, offset: number): SourcePosition {
  const [begin] = node.range;
  const type = isScalar(node) ? node.type : undefined;
  const start = type === Scalar.QUOTE_DOUBLE || type === Scalar.QUOTE_SINGLE ? begin + 1 : begin;
  if (document.text.startsWith(text, start)) return document.positionAt(start + Math.min(offset, text.length));
  // A multi-line string differs from its source in the file only in white space, so walk through the visible characters
  // of both in step.
  const visible = /\S/g;
  const isBlock = type === Scalar.BLOCK_LITERAL || type === Scalar.BLOCK_FOLDED;
  visible.lastIndex = isBlock ? document.text.indexOf('\n', begin) : start;
  for (const textChar of text.matchAll(/\S/g)) {
    const found = visible.exec(document.text);
    if (found?.[0] !== textChar[0]) return document.positionAt(begin);
    if (textChar.index >= offset) return document.positionAt(found.index);
  }
  return document.positionAt(visible.lastIndex);
}

/** Returns the position of the YAML tag of a node. */
export function positionOfTag(document: YamlDocument, node: ParsedNode): SourcePosition {
  return document.positionAt(document.text.lastIndexOf('!', node.range[0]));
}

/** Describes a node for an error message. With `isSecret`, only the type is shown. */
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
