/**
 * Turns the stored YAML of a resource into the `ResourceDocument` that its kind, the code that checks and runs it,
 * receives. Also maps the errors of a kind back to a line and column of that YAML, for the user who applied it.
 */
import { isCollection, isPair, isScalar } from 'yaml';
import { must } from '../../../base/assert.ts';
import { base64ToBytes } from '../../../base/base64.ts';
import { errorText, readField, withoutCode } from '../../../base/errors.ts';
import { finishNow, type Sliced } from '../../../base/time/slices.ts';
import { decodeTextFile } from '../../../config/text-file.ts';
import { parseYaml, type YamlDocument } from '../../../config/yaml.ts';
import type { ResourceDocument, ResourceFile } from '../../../host/resource-kind.ts';
import type { ResourceFault } from '../api.ts';
import { resolvesVariables, sourceOf, type StoredResource, tenantOf } from '../stored-resource.ts';

/** An error whose line number counts from the beginning of its document. */
export type DocumentError = Omit<ResourceFault, 'file'>;

/** The fields that documents of all kinds have. They are not passed to the kind. */
const commonFields: ReadonlySet<string> = new Set(['kind', 'name', 'nodes', 'needs']);

/**
 * Parses a stored resource into the document that its kind receives. An old document may have a `${NAME}` that is taken
 * literally instead of as a variable (see `keepsPlaceholders` below). `warn` is called for each of those.
 */
export function openDocument(resource: StoredResource, warn?: (message: string) => void): ResourceDocument {
  return finishNow(openInSlices(resource, warn));
}

/**
 * Like `openDocument`, but as a generator that yields every few milliseconds. Call it within `withYaml`, which has
 * parsed and cached the source.
 */
export function* openInSlices(resource: StoredResource, warn?: (message: string) => void): Sliced<ResourceDocument> {
  const { id, revision, phase } = resource;
  const source = sourceOf(resource);
  const files = new Map(Object.entries(resource.files));
  // The fields are read in two forms: parsed, and with each scalar as the string that its author typed, so that `0123`
  // stays `'0123'`. The callback supplies the contents for `!file NAME`.
  const { value: parsedValues, asWritten: rawStrings } = yield* parseOne(source).valuesInSlices((name) =>
    contentOf(files.get(name)),
  );
  yield;
  // Revision 0 marks an uncommitted draft, whose `${...}` are never literal.
  const keepsPlaceholders = revision > 0 && !resolvesVariables(resource) && source.includes('${');
  const tenant = tenantOf(id);
  // In a tenant's document, `tenant` names the owner and is not passed to the kind. Elsewhere it is an ordinary field.
  const pickKindFields = (parsedFields: unknown): ResourceDocument['fields'] => {
    const { tenant: _named, ...fieldsWithoutTenant } = kindFields(parsedFields);
    return tenant === undefined ? kindFields(parsedFields) : fieldsWithoutTenant;
  };
  const fields = pickKindFields(parsedValues);
  yield;
  return {
    name: id.slice(id.indexOf('/') + 1),
    ...(tenant !== undefined && { tenant }),
    ...(phase !== undefined && { phase }),
    ...(revision === 0 ? { isDraft: true } : { revision }),
    fields,
    texts: pickKindFields(rawStrings),
    files,
    source,
    ...(keepsPlaceholders ? { keepsPlaceholders, warn } : {}),
  };
}

function parseOne(source: string): YamlDocument {
  const [document] = parseYaml(source);
  return must(document, 'a document');
}

/** Whether a document has the field `nodes`. */
export function selectsNodes({ source }: ResourceDocument): boolean {
  return parseOne(source).tree.has('nodes');
}

/** Whether the YAML of a document has the field `tenant`. */
export function namesTenant(source: string): boolean {
  return parseOne(source).tree.has('tenant');
}

/** The fields that belong to the kind, sorted by name. */
export function kindFields(fields: unknown): ResourceDocument['fields'] {
  const names = Object.keys(fields ?? {}).filter((name) => !commonFields.has(name));
  return Object.fromEntries(names.toSorted().map((name) => [name, readField(fields, name)]));
}

/** Returns the contents of a file as a string, or as bytes if it is not text. */
export function contentOf(file: ResourceFile | undefined): string | Uint8Array | undefined {
  if (file === undefined) return undefined;
  const bytes = base64ToBytes(file.base64);
  const read = decodeTextFile(bytes);
  return read.kind === 'text' ? read.text : bytes;
}

/**
 * Finds the line and column of an error in a document. It uses the first of these that exists:
 *
 * 1. exact positions in the error's `details`;
 * 2. paths of fields in the error's `details`;
 * 3. the field that the error's message mentions first;
 * 4. the beginning of the document.
 */
export function locateError(source: string, error: unknown): readonly DocumentError[] {
  const details = readField(error, 'details');
  if (Array.isArray(details) && details.length > 0 && details.every(isDocumentError)) return details;
  const message = withoutCode(errorText(error));
  const document = parseOne(source);
  const { contents } = document.tree;
  const offset = findMention(contents, message, true)?.documentOffset ?? contents?.range[0] ?? 0;
  const errors = Array.isArray(details) ? details.map(moveToListName) : [];
  // `'name'` points at the name of a field rather than at its value.
  return document.locate({ details: errors }, [], 'name') ?? [{ ...document.positionAt(offset), message }];
}

/**
 * Makes an error about the type of a list item point at the list's field instead: the path `['servers', 2]` becomes
 * `['servers']`. Nothing is lost, because the message includes the item's number.
 */
function moveToListName(detail: unknown): unknown {
  const path = readField(detail, 'path');
  if (!Array.isArray(path) || readField(detail, 'about') !== 'type') return detail;
  const end = path.findLastIndex((step) => typeof step === 'string') + 1;
  return { message: readField(detail, 'message'), path: path.slice(0, end) };
}

/** Whether an error detail has a position and a message. */
export function isDocumentError(value: unknown): value is DocumentError {
  return ['line', 'column', 'message'].every((name) => readField(value, name) !== undefined);
}

interface Mention {
  /** Position of the field or value in the error message. */
  readonly messageOffset: number;
  /** Position of the field or value in the document. */
  readonly documentOffset: number;
}

/**
 * Finds the field or list item that the message mentions first, or a nested part of it that the message also mentions.
 */
function findMention(node: unknown, message: string, isRoot = false): Mention | undefined {
  if (isScalar(node)) {
    const text = (node.source ?? '').slice(0, 200);
    if (text === '' || !message.includes(text)) return undefined;
    // Escape the text for a regular expression, and match it only as a whole word that is not part of a path.
    const word = text.replaceAll(/[$()*+.?[\\\]^{|}]/g, String.raw`\$&`);
    const index = message.search(new RegExp(`(?<![\\w/])${word}(?![\\w/])`));
    return index < 0 ? undefined : { messageOffset: index, documentOffset: node.range?.[0] ?? 0 };
  }
  if (isPair(node)) {
    const key = findMention(node.key, message);
    const inner = isScalar(node.value) ? undefined : findMention(node.value, message);
    return key === undefined
      ? inner
      : { messageOffset: key.messageOffset, documentOffset: (inner ?? key).documentOffset };
  }
  if (!isCollection(node)) return undefined;
  // Many messages contain words such as "name" by chance. So a field that all kinds share counts as mentioned only if
  // the message begins with it.
  const mayBeMentioned = (key: string): boolean => !commonFields.has(key) || message.startsWith(key);
  const items = node.items.filter((item) => !isRoot || !isPair(item) || mayBeMentioned(String(item.key)));
  return items
    .flatMap((item) => findMention(item, message) ?? [])
    .toSorted((left, right) => left.messageOffset - right.messageOffset)[0];
}
