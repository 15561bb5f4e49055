/**
 * Lets a user edit a resource without seeing its secrets. `scalebus get` and the console show each secret as
 * `!hidden secret`. When that YAML is applied again, `ResourceEditor` uses this file to put the stored values back.
 */
import { isAlias, isCollection, isPair, isScalar, isSeq, type Scalar } from 'yaml';
import type { FieldPath } from '../../config/field.ts';
import { parseYamlInSlices, type YamlDocument } from '../../config/yaml.ts';
import { readField } from '../../base/errors.ts';
import type { ResourceSource } from './api.ts';
import { type Range, rangeOf, replaceRanges } from './api/hide-secrets.ts';
import { documentsOf, type ReadContext } from './source-documents.ts';
import { toResourceId } from './tenant-documents.ts';

/** The YAML of a resource as it is stored, and as it is shown with its secrets hidden. */
export interface ExistingYaml {
  readonly stored: string;
  readonly shown: string;
}

/**
 * Replaces each `!hidden` with the stored value. If there is no unambiguous counterpart in the stored document, the tag
 * stays and fails validation later.
 */
export async function restoreHidden(
  source: ResourceSource,
  findExisting: (id: string) => Promise<ExistingYaml | undefined>,
  context: ReadContext = {},
): Promise<string> {
  const replacements: (readonly [Range, string])[] = [];
  let fileText = '';
  for await (const document of documentsOf(source, context)) {
    fileText = document.text;
    const hidden = document.tree.errors.length > 0 ? [] : findHidden(document);
    const existing = hidden.length === 0 ? undefined : await findExisting(idOf(document, source.tenant));
    if (existing === undefined) continue;
    await context.pause?.();
    const [stored, shown] = [await parseFirst(existing.stored, context), await parseFirst(existing.shown, context)];
    if (stored === undefined || shown === undefined) continue;
    await context.pause?.();
    for (const [path, value] of hidden) {
      const storedValue = nodeAt(stored, toStoredPath(document, shown, path));
      const range = rangeWithTag(value, fileText);
      // The stored text of a `!file` value is a file name, not the secret itself.
      if (isScalar(storedValue) && storedValue.tag !== '!file') {
        replacements.push([range, formatValue(storedValue, stored.text, fileText, range)]);
      }
      await context.pause?.();
    }
  }
  return replacements.length === 0 ? source.text : replaceRanges(fileText, replacements);
}

async function parseFirst(text: string, { pause }: ReadContext): Promise<YamlDocument | undefined> {
  for (const step of parseYamlInSlices(text)) {
    if (step !== undefined) return step;
    await pause?.();
  }
  return undefined;
}

function rangeWithTag(value: Scalar, text: string): Range {
  const [start, end] = rangeOf(value, text);
  const tagAt = text.lastIndexOf('!hidden', start);
  // An empty value starts after the spaces that follow its tag. Keep those, because a trailing comment needs them.
  return [tagAt, start >= end ? tagAt + '!hidden'.length : end];
}

/** Returns the id that a document will have if it is valid. `tenant` is the tenant of its source. */
export function idOf({ tree }: YamlDocument, tenant: string | undefined): string {
  const [kind = '', name = '', documentTenant] = ['kind', 'name', 'tenant'].map((field) =>
    textOf(tree.get(field, true)),
  );
  return toResourceId({ kind, name, tenant: documentTenant === '' ? undefined : documentTenant }, tenant);
}

/**
 * Finds the `!hidden` values and their paths. It does not follow YAML aliases: the document is not validated yet, so
 * their expansion could be huge.
 */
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

/**
 * Maps a path in the edited document to the same value's path in the stored document, or returns `undefined` if that is
 * ambiguous. List items may have been added, removed or moved, so they are matched by content with those in `shown`.
 * Otherwise the password of one server could be restored into the item of another.
 */
function toStoredPath(edited: YamlDocument, shown: YamlDocument, path: FieldPath): FieldPath | undefined {
  const result: (string | number)[] = [];
  for (const [at, step] of path.entries()) {
    const itemsOf = (list: unknown): readonly string[] =>
      isSeq(list) ? list.items.map((item) => JSON.stringify(item, withoutHiddenText)) : [];
    const next =
      typeof step === 'string'
        ? step
        : findItem(itemsOf(nodeAt(edited, path.slice(0, at))), itemsOf(nodeAt(shown, result)), step);
    if (next === undefined) return undefined;
    result.push(next);
  }
  return result;
}

/**
 * Returns the old index of a list item. If no item has moved, that is the same index, even if the item was edited.
 * Otherwise exactly one old item must be identical to it.
 */
function findItem(items: readonly string[], old: readonly string[], index: number): number | undefined {
  const oldItems = new Set(old);
  // An item that differs from the old one at its index was edited, unless it equals another old item: then it moved.
  const isInPlace = items.length === old.length && items.every((item, at) => item === old[at] || !oldItems.has(item));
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

/**
 * Formats a stored value as it was typed, so that reapplying unchanged YAML changes nothing. If that could mean
 * something else in its new position, it is quoted.
 */
function formatValue(old: Scalar, stored: string, editedText: string, [start, end]: Range): string {
  const [from, to] = rangeOf(old, stored);
  const originalText = stored.slice(from, to);
  // Inside `[…]` or `{…}`, commas and brackets end an unquoted value, and a multi-line value depends on its
  // indentation.
  const isSamePlace =
    lineBefore(stored, from) === lineBefore(editedText, start) && stored.charAt(to) === editedText.charAt(end);
  const fitsAnywhere = !originalText.includes('\n') && (old.type !== 'PLAIN' || !/[,[\]{}]/.test(originalText));
  return isSamePlace || fitsAnywhere ? originalText : JSON.stringify(textOf(old));
}

function lineBefore(text: string, offset: number): string {
  return text.slice(text.lastIndexOf('\n', offset - 1) + 1, offset);
}

/** A JSON replacer that makes `!hidden` and `!hidden secret` compare equal. */
function withoutHiddenText(_name: string, value: unknown): unknown {
  return value === 'secret' ? '' : value;
}

function textOf(node: unknown): string {
  const source = readField(node, 'source');
  return typeof source === 'string' ? source : '';
}
