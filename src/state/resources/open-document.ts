import { type Document, isCollection, isPair, isScalar, LineCounter, parseDocument, type ScalarTag, visit } from 'yaml';
import { base64ToBytes } from '../../core/base64.js';
import { errorText, readField, withoutCode } from '../../core/errors.js';
import { decodeTextFile } from '../../config/text-file.js';
import type { ResourceDocument, ResourceFile } from '../../host/resource-kind.js';
import type { ResourceFault } from './api.js';
import type { StoredResource } from './stored-resource.js';

/** A mistake whose line counts from the beginning of its document. */
export type DocumentFault = Omit<ResourceFault, 'file'>;

/** Options for the parser. Its pretty errors quote the line, which may hold a key. */
export const yamlOptions: { prettyErrors: boolean; stringKeys: boolean; customTags: ScalarTag[] } = {
  prettyErrors: false,
  stringKeys: true,
  customTags: [{ tag: '!file', resolve: (name) => name }],
};

const commonFields: ReadonlySet<string> = new Set(['kind', 'name', 'nodes', 'needs']);

/** Reads a stored resource for its kind. */
export function openDocument({ id, source, files: stored }: StoredResource): ResourceDocument {
  const files = new Map(Object.entries(stored));
  const { fields, texts } = readValues(parseDocument(source, yamlOptions), files);
  return { name: id.slice(id.indexOf('/') + 1), fields: ownFields(fields), texts: ownFields(texts), files, source };
}

/** The values of a document, as YAML reads them and as they were typed. It changes the scalars of the document. */
export function readValues(
  document: Document,
  files: ResourceDocument['files'],
): Pick<ResourceDocument, 'fields' | 'texts'> {
  visit(document, {
    Scalar: (_key, node) => {
      const file = node.tag === '!file' ? files.get(node.source ?? '') : undefined;
      if (file !== undefined) node.value = contentOf(file);
    },
  });
  const fields: Record<string, unknown> = document.toJS();
  visit(document, {
    Scalar: (_key, node) => {
      node.value = node.source;
    },
  });
  return { fields, texts: document.toJS() };
}

/** Whether a document has the field `nodes`. */
export function selectsNodes({ source }: ResourceDocument): boolean {
  return parseDocument(source, yamlOptions).has('nodes');
}

/** The fields that belong to the kind, sorted by name. */
export function ownFields(fields: ResourceDocument['fields']): ResourceDocument['fields'] {
  const names = Object.keys(fields).filter((name) => !commonFields.has(name));
  return Object.fromEntries(names.toSorted().map((name) => [name, fields[name]]));
}

function contentOf({ base64 }: ResourceFile): string | Uint8Array {
  const bytes = base64ToBytes(base64);
  const read = decodeTextFile(bytes);
  return read.kind === 'text' ? read.text : bytes;
}

/** Finds the place of an error in a document. An error may bring exact places as its `details`. */
export function locateError(source: string, error: unknown): readonly DocumentFault[] {
  const details = readField(error, 'details');
  if (Array.isArray(details) && details.length > 0 && details.every(isFault)) return details;
  const message = withoutCode(errorText(error));
  const lineCounter = new LineCounter();
  const { contents } = parseDocument(source, { ...yamlOptions, lineCounter });
  const { line, col } = lineCounter.linePos(findNamed(contents, message, true)?.offset ?? 0);
  return [{ line, column: col, message }];
}

function isFault(value: unknown): value is DocumentFault {
  return ['line', 'column', 'message'].every((name) => readField(value, name) !== undefined);
}

interface Mention {
  /** Where the message names it. */
  readonly index: number;
  /** Where the document has it. */
  readonly offset: number;
}

/** The field or list item that the message names first, or a part of it that the message names too. */
function findNamed(node: unknown, message: string, isRoot = false): Mention | undefined {
  if (isScalar(node)) {
    const word = (node.source ?? '').slice(0, 200).replaceAll(/[$()*+.?[\\\]^{|}]/g, String.raw`\$&`);
    const index = word === '' ? -1 : message.search(new RegExp(`(?<![\\w/])${word}(?![\\w/])`));
    return index < 0 ? undefined : { index, offset: node.range?.[0] ?? 0 };
  }
  if (isPair(node)) {
    const key = findNamed(node.key, message);
    const inner = isScalar(node.value) ? undefined : findNamed(node.value, message);
    return key === undefined ? inner : { index: key.index, offset: (inner ?? key).offset };
  }
  if (!isCollection(node)) return undefined;
  // Many messages have the word "name". They mean the common field only if they begin with it.
  const isMeant = (key: string): boolean => !commonFields.has(key) || message.startsWith(key);
  const items = node.items.filter((item) => !isRoot || !isPair(item) || isMeant(String(item.key)));
  return items.flatMap((item) => findNamed(item, message) ?? []).toSorted((left, right) => left.index - right.index)[0];
}

/** The YAML of a resource for people. Secrets become `!hidden`, which `apply` refuses. */
export function showResource({ id, source }: StoredResource): string {
  // The key of a rule is an expression.
  if (id.startsWith('rule/') || !/key|pass|secret|token|authorization|credentials|@|=/i.test(source)) return source;
  let text = '';
  let done = 0;
  visit(parseDocument(source, yamlOptions), {
    Scalar: (place, value, path) => {
      if (place === 'key' || value.tag === '!file' || !value.range) return;
      const names = path.flatMap((node) => (isPair(node) ? [String(node.key)] : [])).join('.');
      // The key of a forward is an expression too.
      const hasSecretName = secretName.test(names) && names !== 'forwards.key';
      if (!hasSecretName && ![urlWithPassword, urlWithToken].some((url) => url.test(value.source ?? ''))) return;
      const [start, end] = value.range;
      text += `${source.slice(done, start)}!hidden secret${source[end - 1] === '\n' ? '\n' : ''}`;
      done = end;
    },
  });
  return text + source.slice(done);
}

const secretName = /(?:key|password|passwordHash|passphrase|secret|token|authorization|credentials)$/i;
const urlWithToken = /^nats:\/\/[^/]*@|^https?:\/\/[^?]*[?&](?:sig|code)=/i;
const urlWithPassword = /^[\w:+-]{1,30}\/\/(?:[^/:]*:[^@]*@|.*[?&](?:p|[\w-]{0,30}(?:key|password|secret|token))=)/i;
