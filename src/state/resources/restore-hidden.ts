import { isAlias, isCollection, isPair, isScalar, isSeq, type Scalar } from 'yaml';
import type { FieldPath } from '../../config/field.js';
import { parseYamlInSlices, type YamlDocument } from '../../config/yaml.js';
import { readField } from '../../base/errors.js';
import type { ResourceSource } from './api.js';
import { type Range, rangeOf, replaceRanges } from './api/hide-secrets.js';
import { documentsOf, type Reading } from './source-documents.js';
import { toResourceId } from './tenant-documents.js';

/** The YAML of a resource as it is stored, and as people see it. */
export interface KnownText {
  readonly stored: string;
  readonly shown: string;
}

/** Puts the stored value in place of each `!hidden`. One without a certain place in the stored document stays, and is then refused as a mistake. */
export async function restoreHidden(
  source: ResourceSource,
  find: (id: string) => Promise<KnownText | undefined>,
  reading: Reading = {},
): Promise<string> {
  const parts: (readonly [Range, string])[] = [];
  let parsed = '';
  for await (const document of documentsOf(source, reading)) {
    parsed = document.text;
    const hidden = document.tree.errors.length > 0 ? [] : findHidden(document);
    const known = hidden.length === 0 ? undefined : await find(idOf(document, source.tenant));
    if (known === undefined) continue;
    await reading.pause?.();
    const [stored, shown] = [await parseFirst(known.stored, reading), await parseFirst(known.shown, reading)];
    if (stored === undefined || shown === undefined) continue;
    await reading.pause?.();
    for (const [path, value] of hidden) {
      const old = nodeAt(stored, toStoredPath(document, shown, path));
      const place = rangeWithTag(value, parsed);
      if (isScalar(old) && old.tag !== '!file') parts.push([place, write(old, stored.text, parsed, place)]);
      await reading.pause?.();
    }
  }
  return parts.length === 0 ? source.text : replaceRanges(parsed, parts);
}

async function parseFirst(text: string, { pause }: Reading): Promise<YamlDocument | undefined> {
  for (const step of parseYamlInSlices(text)) {
    if (step !== undefined) return step;
    await pause?.();
  }
  return undefined;
}

function rangeWithTag(value: Scalar, text: string): Range {
  const [start, end] = rangeOf(value, text);
  const tagAt = text.lastIndexOf('!hidden', start);
  // An empty value stands after the spaces that follow its tag. A comment needs those.
  return [tagAt, start >= end ? tagAt + '!hidden'.length : end];
}

/** The id that a document will have, unless it has a mistake. `tenant` is that of its source. */
export function idOf({ tree }: YamlDocument, tenant: string | undefined): string {
  const [kind = '', name = '', named] = ['kind', 'name', 'tenant'].map((one) => textOf(tree.get(one, true)));
  return toResourceId({ kind, name, tenant: named === '' ? undefined : named }, tenant);
}

/** It follows no alias, because nothing has limited their number yet. */
function findHidden({ tree }: YamlDocument): readonly (readonly [FieldPath, Scalar])[] {
  const found: (readonly [FieldPath, Scalar])[] = [];
  const path: (string | number)[] = [];
  function search(node: unknown): void {
    if (isScalar(node) && node.tag === '!hidden') found.push([[...path], node]);
    if (!isCollection(node)) return;
    for (const [at, item] of node.items.entries()) {
      const { length } = path;
      if (isSeq(node)) path.push(at);
      if (isPair(item)) path.push(String(item.key));
      search(isPair(item) ? item.value : item);
      path.length = length;
    }
  }
  search(tree.contents);
  return found;
}

/** Items of a list have no names. A secret must not go to the server of its neighbour when an item is added, removed or moved. */
function toStoredPath(given: YamlDocument, shown: YamlDocument, path: FieldPath): FieldPath | undefined {
  const result: (string | number)[] = [];
  for (const [at, step] of path.entries()) {
    const itemsOf = (list: unknown): readonly string[] =>
      isSeq(list) ? list.items.map((item) => JSON.stringify(item, withoutHiddenText)) : [];
    const next =
      typeof step === 'string'
        ? step
        : findItem(itemsOf(nodeAt(given, path.slice(0, at))), itemsOf(nodeAt(shown, result)), step);
    if (next === undefined) return undefined;
    result.push(next);
  }
  return result;
}

/** An item is the one old item that looks the same. If there is none, it was edited: that is certain only while all others keep their places. */
function findItem(items: readonly string[], old: readonly string[], index: number): number | undefined {
  const known = new Set(old);
  const isInPlace = items.length === old.length && items.every((item, at) => item === old[at] || !known.has(item));
  if (isInPlace) return index;
  const same = old.flatMap((item, at) => (item === items[index] ? at : []));
  return same.length === 1 ? same[0] : undefined;
}

function nodeAt(document: YamlDocument, path: FieldPath | undefined): unknown {
  const resolve = (node: unknown): unknown => (isAlias(node) ? document.resolve(node) : node);
  let node: unknown = path && document.tree.contents;
  for (const step of path ?? []) node = isCollection(node) ? resolve(node.get(step, true)) : undefined;
  return node;
}

/** As it was typed, so that a text which is given back unchanged changes nothing. Where that would mean something else in its new place, in quotes. */
function write(old: Scalar, stored: string, given: string, [start, end]: Range): string {
  const [from, to] = rangeOf(old, stored);
  const typed = stored.slice(from, to);
  const isSamePlace = lineBefore(stored, from) === lineBefore(given, start) && stored.charAt(to) === given.charAt(end);
  const fitsAnywhere = !typed.includes('\n') && (old.type !== 'PLAIN' || !/[,[\]{}]/.test(typed));
  return isSamePlace || fitsAnywhere ? typed : JSON.stringify(textOf(old));
}

function lineBefore(text: string, offset: number): string {
  return text.slice(text.lastIndexOf('\n', offset - 1) + 1, offset);
}

/** `!hidden` and `!hidden secret` are the same. */
function withoutHiddenText(_name: string, value: unknown): unknown {
  return value === 'secret' ? '' : value;
}

function textOf(node: unknown): string {
  const source = readField(node, 'source');
  return typeof source === 'string' ? source : '';
}
