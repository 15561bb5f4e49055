import { isMap, isScalar, isSeq, type ParsedNode, type Scalar } from 'yaml';
import { findSpelling } from '../../../config/similar-names.js';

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
  if (isScalar(node)) return [node];
  return (isSeq(node) ? node.items : pairsOf(node).map(([, value]) => value)).flatMap((child) => scalarsOf(child));
}

/** The text of a single value; empty for anything else. */
export function textOf(node: ParsedNode | undefined): string {
  return isScalar(node) ? node.source : '';
}
