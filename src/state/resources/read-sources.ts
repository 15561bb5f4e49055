/**
 * The first step of `apply`: splits the YAML files (*sources*) into documents, and turns each into a resource that can
 * be stored. It validates only the fields that all resources share, such as `kind`, `name`, `nodes` and `needs`. The
 * other fields are checked later by the document's kind, which is the code that runs it.
 */
import { isMap } from 'yaml';
import { ClusterError, readField } from '../../base/errors.ts';
import { optionError } from '../../base/option-checks.ts';
import { finishWithPauses, type Sliced } from '../../base/time/slices.ts';
import type { YamlDocument } from '../../config/yaml.ts';
import { cutContent, cutDocument } from '../../config/yaml-comments.ts';
import type { ResourceFile } from '../../host/resource-kind.ts';
import type { NodeSelection, ResourceFault, ResourceSource } from './api.ts';
import { type DocumentError, locateError, kindFields } from './api/open-document.ts';
import { documentsOf, type ReadContext } from './source-documents.ts';
import { usesVariables, type StoredResource, tenantOf, toSourceFields } from './stored-resource.ts';
import { checkTenant, toClusterId, toResourceId } from './tenant-documents.ts';

/** The file and line at which a document begins. */
export interface DocumentLocation {
  readonly file: string;
  readonly line: number;
}

/** A document that is not committed yet. */
export interface Draft extends DocumentLocation {
  readonly resource: StoredResource;
}

/** The documents of some files, and the errors that can be found without knowing their kinds. */
export interface ReadSources {
  readonly drafts: Map<string, Draft>;
  readonly faults: ResourceFault[];
}

/** A collision-resistant hash function. */
export type Digest = (text: string) => string;

/** Maximum length of a file, in characters. Parsing this much takes several seconds. */
export const textLengthMax = 4_000_000;

/** Limit on the errors collected. Nobody reads more, and locating each one costs a search of its file. */
const errorsMax = 1000;

/** Splits files into documents and reads their common fields. Throws `too-large` beyond the limits in `context`. */
export async function readSources(
  sources: readonly ResourceSource[],
  digest: Digest,
  context: ReadContext = {},
): Promise<ReadSources> {
  const result: ReadSources = { drafts: new Map(), faults: [] };
  for (const source of sources) {
    if (result.faults.length >= errorsMax) break;
    const countBefore = result.drafts.size + result.faults.length;
    const isTooLong = source.text.length > textLengthMax;
    if (!isTooLong) await readSource(source, digest, result, context);
    if (result.drafts.size + result.faults.length > countBefore) continue;
    const message = isTooLong
      ? `the file has more than ${textLengthMax} characters: divide it`
      : 'the file has no document';
    result.faults.push({ file: source.file, line: 1, column: 1, message });
  }
  return result;
}

async function readSource(
  input: ResourceSource,
  digest: Digest,
  { drafts, faults }: ReadSources,
  context: ReadContext,
): Promise<void> {
  const { file, files = {}, tenant } = input;
  for await (const document of documentsOf(input, context)) {
    if (faults.length >= errorsMax) return;
    const { contents } = document.tree;
    const syntaxError = document.findError();
    if (syntaxError !== undefined) {
      const last = faults.at(-1);
      // If a file is indented with a tab, every invalid document in it reports that same first tab. Stop at the
      // repetition.
      if (last?.file === file && last.line === syntaxError.line) return;
      faults.push({ file, ...syntaxError, message: syntaxError.message + hintOf(document) });
      continue;
    }
    if (contents === null || document.isEmpty) continue;
    const { line: contentLine, column } = document.positionAt(contents.range[0]);
    await context.pause?.();
    // Cut from the beginning of the first line of content to the end of the document. `linesAbove` counts the comment
    // lines that are included above the content.
    const { source, linesAbove } = cutSource(document, tenant, contents.range[0] - column + 1, contents.range[2]);
    const line = contentLine - linesAbove;
    try {
      const work = toResource(document, source, { files, tenant }, digest);
      const resource = await finishWithPauses(work, context.pause);
      const first = drafts.get(resource.id);
      if (first !== undefined) throw invalid(`name: ${resource.id} is also at ${first.file}:${first.line}`);
      drafts.set(resource.id, { resource, file, line });
    } catch (error) {
      const found = await locate(source, error, context);
      faults.push(...toFileErrors({ file, line }, found));
    }
  }
}

/**
 * Extracts the YAML of one document. `author` is the tenant that sent it, or `undefined` for the operator. If the
 * operator wrote it for a tenant, the surrounding comments are dropped, because the tenant can read it and they may be
 * about other tenants.
 */
function cutSource(
  { text, tree: { contents } }: YamlDocument,
  author: string | undefined,
  start: number,
  end: number,
): ReturnType<typeof cutDocument> {
  const isForTenant = author === undefined && isMap(contents) && contents.has('tenant');
  return isForTenant ? { source: cutContent(text, start, end), linesAbove: 0 } : cutDocument(text, start, end);
}

async function locate(source: string, error: unknown, { withYaml }: ReadContext): Promise<readonly DocumentError[]> {
  return withYaml?.(source, () => locateError(source, error)) ?? locateError(source, error);
}

const hints: Readonly<Record<string, string>> = {
  DUPLICATE_KEY: '; put a line with --- between two documents',
  TAG_RESOLVE_FAILED: '; in place of !hidden, write the value, unless the stored resource has one at that place',
};

function hintOf({ tree: { errors, warnings } }: YamlDocument): string {
  return hints[(errors[0] ?? warnings[0])?.code ?? ''] ?? '';
}

function* toResource(
  document: YamlDocument,
  source: string,
  {
    files: attachedFiles,
    tenant: sourceTenant,
  }: { readonly files: StoredResource['files']; readonly tenant: string | undefined },
  digest: Digest,
): Sliced<StoredResource> {
  if (!isMap(document.tree.contents)) {
    throw invalid('a document has the fields kind and name; put a line with --- between two documents');
  }
  const files = pickFiles(document, attachedFiles, sourceTenant);
  // The fields are read in two forms: parsed, and with each scalar as the string that its author typed, so that `0123`
  // stays `'0123'`.
  const { value: parsedValues, asWritten: rawStrings } = yield* document.valuesInSlices();
  yield;
  const [kind, name, nodes = {}, needs = []] = ['kind', 'name', 'nodes', 'needs'].map((one) =>
    readField(rawStrings, one),
  );
  if (kind === undefined || name === undefined) rejectMiscapitalizedFields(Object.keys(rawStrings ?? {}));
  if (!isName(kind)) throw optionError('kind', 'give the kind of the document, such as rule', kind);
  if (!isName(name)) throw optionError('name', 'give up to 100 letters, digits, ".", "_", "@" or "-"', name);
  const names = { kind, name, tenant: readField(rawStrings, 'tenant') };
  checkTenant(names, sourceTenant);
  if (sourceTenant !== undefined && readField(rawStrings, 'nodes') !== undefined) {
    throw invalid('nodes: only the operator of the cluster selects nodes');
  }
  const id = toResourceId(names, sourceTenant);
  const hasVariables = usesVariables(id, rawStrings);
  const parts: string[] = [];
  for (const fields of [parsedValues, rawStrings]) {
    yield;
    parts.push(JSON.stringify(kindFields(fields)));
  }
  const content = `[${parts.join(',')},${JSON.stringify([...files])}]`;
  yield;
  const resource = {
    id,
    revision: 0,
    nodes: readSelection(nodes),
    needs: readList('needs', 'give resources, such as [stream/readings]', needs),
    files: Object.fromEntries(files),
    // A node restarts a resource only if its digest changes. The same fields may be stored with a literal `${NAME}`.
    // The suffix makes the digest differ, so that applying them again resolves the variables.
    digest: digest(hasVariables ? `${content} variables` : content),
    ...toSourceFields(id, source, hasVariables),
  };
  const tenant = tenantOf(id);
  if (tenant === undefined) return resource;
  const tenantNeeds = [`tenant/${tenant}`, ...resource.needs.map((need) => toClusterId(tenant, need))];
  return { ...resource, needs: tenantNeeds };
}

function pickFiles(
  document: YamlDocument,
  attachedFiles: StoredResource['files'],
  tenant: string | undefined,
): Map<string, ResourceFile> {
  const files = new Map<string, ResourceFile>();
  for (const { name } of document.namedFiles()) {
    const file = Object.hasOwn(attachedFiles, name) ? attachedFiles[name] : undefined;
    if (file === undefined && tenant !== undefined) {
      throw invalid(`a tenant cannot use !file: write the content of ${name} into the document`);
    }
    if (file === undefined) throw invalid(`the file ${name} was not sent with the document`);
    files.set(name, file);
  }
  return files;
}

/**
 * Rejects other capitalizations of `kind` and `name`. Nodes identify a document by these exact fields.
 */
function rejectMiscapitalizedFields(fields: readonly string[]): void {
  for (const field of fields) {
    const lowercase = field.toLowerCase();
    if (field !== lowercase && (lowercase === 'kind' || lowercase === 'name')) {
      throw invalid(`write ${lowercase} in small letters`);
    }
  }
}

function isName(value: unknown): value is string {
  return typeof value === 'string' && /^[\p{L}\p{N}_][\p{L}\p{N}_.@-]{0,99}$/u.test(value);
}

function readSelection(nodes: unknown): NodeSelection {
  const advice = 'give names, such as [a, b], or tags, such as { zone: north }';
  if (typeof nodes !== 'object' || nodes === null || Array.isArray(nodes)) {
    return nodes === 'all' || nodes === '*' ? { tags: {} } : { names: readList('nodes', advice, nodes) };
  }
  const tags = Object.entries(nodes);
  if (tags.every(([, value]) => typeof value === 'string')) return { tags: Object.fromEntries(tags) };
  throw optionError('nodes', advice, nodes);
}

function readList(field: string, advice: string, value: unknown): readonly string[] {
  const items: readonly unknown[] = Array.isArray(value) ? value : [value];
  return items.map((item) => {
    if (typeof item === 'string' && /^[^\s,=*]+$/.test(item)) return item;
    throw optionError(field, advice, item);
  });
}

/** Converts line numbers within a document to line numbers within its file. */
export function toFileErrors(
  { file, line: first }: DocumentLocation,
  errors: readonly DocumentError[],
): ResourceFault[] {
  return errors.map(({ line, column, message }) => ({ file, line: first + line - 1, column, message }));
}

/** Combines document errors into one `invalid-options` error, sorted by file and line. */
export function combineErrors(errors: readonly ResourceFault[]): ClusterError {
  const details = errors.toSorted((left, right) => left.file.localeCompare(right.file) || left.line - right.line);
  // List only the first ten, because a long message is truncated on its way to another process.
  const lines = details.slice(0, 10).map(({ file, line, column, message }) => `${file}:${line}:${column}: ${message}`);
  if (details.length > lines.length) lines.push(`and ${details.length - lines.length} more mistakes`);
  return new ClusterError('invalid-options', `nothing was changed:\n${lines.join('\n')}`, { details });
}

function invalid(message: string): ClusterError {
  return new ClusterError('invalid-options', message);
}
