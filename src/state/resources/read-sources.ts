import { Composer, Parser, type Document, isMap, isScalar, LineCounter, parseAllDocuments, visit } from 'yaml';
import { ClusterError } from '../../core/errors.js';
import { optionError } from '../../core/option-checks.js';
import { findYamlHabit, repairYaml } from '../../config/yaml-text.js';
import type { ResourceFile } from '../../host/resource-kind.js';
import type { NodeSelection, ResourceFault, ResourceSource } from './api.js';
import { type DocumentFault, locateError, ownFields, readValues, yamlOptions } from './open-document.js';
import type { StoredResource } from './stored-resource.js';

/** Where a document begins. */
export interface DocumentPlace {
  readonly file: string;
  readonly line: number;
}

/** A document that is not committed yet. */
export interface Draft extends DocumentPlace {
  readonly resource: StoredResource;
}

/** The documents of some files, and the mistakes that can be found without their kinds. */
export interface ReadSources {
  readonly drafts: Map<string, Draft>;
  readonly faults: ResourceFault[];
}

/** A hash that nobody can make collide. */
export type Digest = (text: string) => string;

/** The parser needs some seconds for this much. */
const textLengthMax = 4_000_000;

/** Cuts files into documents and reads their common fields. It awaits `pause` before each document. */
export async function readSources(
  sources: readonly ResourceSource[],
  digest: Digest,
  pause?: () => Promise<void>,
): Promise<ReadSources> {
  const read: ReadSources = { drafts: new Map(), faults: [] };
  for (const source of sources) {
    const before = read.drafts.size + read.faults.length;
    const isTooLong = source.text.length > textLengthMax;
    if (!isTooLong) await readSource(source, digest, read, pause);
    if (read.drafts.size + read.faults.length > before) continue;
    const message = isTooLong
      ? `the file has more than ${textLengthMax} characters: divide it`
      : 'the file has no document';
    read.faults.push({ file: source.file, line: 1, column: 1, message });
  }
  return read;
}

async function readSource(
  { file, text: given, files = {} }: ResourceSource,
  digest: Digest,
  { drafts, faults }: ReadSources,
  pause?: () => Promise<void>,
): Promise<void> {
  const text = repairYaml(given).replaceAll('\r\n', '\n');
  const lineCounter = new LineCounter();
  for (const document of new Composer(yamlOptions).compose(new Parser(lineCounter.addNewLine).parse(text))) {
    await pause?.();
    const { contents, errors, warnings } = document;
    const [mistake] = [...errors, ...warnings];
    if (mistake !== undefined) {
      const habit = findYamlHabit(text);
      if (habit !== undefined) {
        faults.push({ file, ...habit.place, message: `expected ${habit.expected}, found ${habit.found}` });
        return;
      }
      const { line, col } = lineCounter.linePos(mistake.pos[0]);
      faults.push({ file, line, column: col, message: `${mistake.message}${hints[mistake.code] ?? ''}` });
      continue;
    }
    if (contents === null || (isScalar(contents) && contents.value === null)) continue;
    const { line, col } = lineCounter.linePos(contents.range[0]);
    const source = text.slice(contents.range[0] - col + 1, contents.range[2]).replace(/^--- /, '    ');
    try {
      const resource = {
        ...readDocument(document, files, digest),
        source: source.endsWith('\n') ? source : `${source}\n`,
      };
      const first = drafts.get(resource.id);
      if (first !== undefined) throw invalid(`name: ${resource.id} is also at ${first.file}:${first.line}`);
      drafts.set(resource.id, { resource, file, line });
    } catch (error) {
      faults.push(...placeFaults({ file, line }, locateError(source, error)));
    }
  }
}

const hints: Readonly<Record<string, string>> = {
  DUPLICATE_KEY: '; put a line with --- between two documents',
  TAG_RESOLVE_FAILED: '; write the value, in quotes if it begins with !',
};

function readDocument(
  document: Document,
  given: StoredResource['files'],
  digest: Digest,
): Omit<StoredResource, 'source'> {
  if (!isMap(document.contents)) {
    throw invalid('a document has the fields kind and name; put a line with --- between two documents');
  }
  const files = new Map<string, ResourceFile>();
  for (const { name } of findFiles(document)) {
    const file = Object.hasOwn(given, name) ? given[name] : undefined;
    if (file === undefined) throw invalid(`the file ${name} was not sent with the document`);
    files.set(name, file);
  }
  const { fields, texts } = readValues(document, new Map());
  const { kind, name, nodes = {}, needs = [] } = texts;
  if (!isName(kind)) throw optionError('kind', 'give the kind of the document, such as rule', kind);
  if (!isName(name)) throw optionError('name', 'give up to 100 letters, digits, ".", "_", "@" or "-"', name);
  return {
    id: `${kind}/${name}`,
    revision: 0,
    nodes: readSelection(nodes),
    needs: readList('needs', 'give resources, such as [stream/readings]', needs),
    files: Object.fromEntries(files),
    digest: digest(JSON.stringify([ownFields(fields), ownFields(texts), [...files]])),
  };
}

function isName(value: unknown): value is string {
  return typeof value === 'string' && /^[\p{L}\p{N}_][\p{L}\p{N}_.@-]{0,99}$/u.test(value);
}

function readSelection(nodes: unknown): NodeSelection {
  const todo = 'give names, such as [a, b], or tags, such as { zone: north }';
  if (typeof nodes !== 'object' || nodes === null || Array.isArray(nodes)) {
    return nodes === 'all' || nodes === '*' ? { tags: {} } : { names: readList('nodes', todo, nodes) };
  }
  const tags = Object.entries(nodes);
  if (tags.every(([, value]) => typeof value === 'string')) return { tags: Object.fromEntries(tags) };
  throw optionError('nodes', todo, nodes);
}

function readList(field: string, todo: string, value: unknown): readonly string[] {
  const items: readonly unknown[] = Array.isArray(value) ? value : [value];
  return items.map((item) => {
    if (typeof item === 'string' && /^[^\s,=*]+$/.test(item)) return item;
    throw optionError(field, todo, item);
  });
}

function findFiles(document: Document): { readonly name: string; readonly offset: number }[] {
  const found: ReturnType<typeof findFiles> = [];
  visit(document, {
    Scalar: (_key, { tag, source = '', range }) => {
      if (tag === '!file') found.push({ name: source, offset: range?.[0] ?? 0 });
    },
  });
  return found;
}

/** The files that a text names with `!file`. */
export function findNamedFiles(text: string): readonly { name: string; line: number; column: number }[] {
  if (!text.includes('!file')) return [];
  const lineCounter = new LineCounter();
  return parseAllDocuments(repairYaml(text), { ...yamlOptions, lineCounter })
    .flatMap((document) => findFiles(document))
    .map(({ name, offset }) => {
      const { line, col } = lineCounter.linePos(offset);
      return { name, line, column: col };
    });
}

/** Converts lines of a document to lines of its file. */
export function placeFaults({ file, line: first }: DocumentPlace, faults: readonly DocumentFault[]): ResourceFault[] {
  return faults.map(({ line, column, message }) => ({ file, line: first + line - 1, column, message }));
}

/** All faults as one error, in the order of their lines. */
export function refuseFaults(faults: readonly ResourceFault[]): ClusterError {
  const details = faults.toSorted((left, right) => left.file.localeCompare(right.file) || left.line - right.line);
  // A message is cut on its way to another process.
  const lines = details.slice(0, 10).map(({ file, line, column, message }) => `${file}:${line}:${column}: ${message}`);
  if (details.length > lines.length) lines.push(`and ${details.length - lines.length} more mistakes`);
  return new ClusterError('invalid-options', `nothing was changed:\n${lines.join('\n')}`, { details });
}

function invalid(message: string): ClusterError {
  return new ClusterError('invalid-options', message);
}
