/**
 * Hides the secrets in the YAML of a resource before `get`, `diff` or the console shows it. It edits the source by
 * ranges, so the layout stays as its author wrote it. The functions are generators that yield every few milliseconds
 * (`Sliced`), so that a large document does not block the node.
 */
import { isAlias, isMap, isScalar, isSeq, Lexer, type Scalar } from 'yaml';
import type { Field, FieldPath } from '../../../config/field.ts';
import { secrecyAt } from '../../../config/secret-paths.ts';
import { simplify } from '../../../config/similar-names.ts';
import { parseYaml, type YamlDocument } from '../../../config/yaml.ts';
import { countSteps, type Sliced } from '../../../base/time/slices.ts';
import { kindOf, resolvesVariables, sourceOf, type StoredResource } from '../stored-resource.ts';

/** The placeholder that is shown instead of a secret. If it is passed back to `apply`, the stored value is retained. */
export const hiddenPlaceholder = '!hidden secret';

/** Number of tokens or path steps to process between pauses, which takes a few milliseconds. */
const stepsPerSlice = 4000;

/**
 * Returns the YAML of a resource with its secrets hidden. `fields` is the declaration of its kind, if this node has
 * one.
 */
export function showResource(resource: StoredResource, fields?: Field): Sliced<string> {
  // A literal `${NAME}` is itself the secret. Rules are the exception, because they accept no literal secrets.
  const namesVariables = resolvesVariables(resource) || kindOf(resource.id) === 'rule';
  return hideSecrets(sourceOf(resource), fields, namesVariables);
}

/**
 * Hides each value that `fields` declares as a secret. Undeclared values, as in a config, are judged by their field
 * names and by credentials in URLs. Comments that assign a secret are hidden too. With `namesVariables`, a value such
 * as `${NAME}` only refers to a variable, and stays visible.
 */
export function* hideSecrets(source: string, fields: Field | undefined, namesVariables = true): Sliced<string> {
  const [document] = parseYaml(source);
  if (document === undefined) return source;
  const isSliceDone = countSteps(stepsPerSlice);
  const secrets = new Set<Scalar>();
  for (const [path, value] of scalarsOf(document)) {
    if (isSliceDone(1 + path.length)) yield;
    const text = value.source ?? '';
    const isReference = value.tag === '!file' || (namesVariables && onlyVariable.test(text));
    if (isReference || text === '' || typeof value.value === 'boolean') continue;
    if (isSecret(fields, path, text)) secrets.add(value);
  }
  return yield* hideComments(
    replaceRanges(
      source,
      Array.from(secrets, (value) => [rangeOf(value, source), hiddenPlaceholder]),
    ),
  );
}

function isSecret(fields: Field | undefined, path: FieldPath, text: string): boolean {
  const names = path.flatMap((step) => (typeof step === 'string' ? simplify(step) : []));
  const secrecy = fields === undefined ? 'undeclared' : secrecyAt(fields, path);
  if (secrecy === 'secret') return !isHarmlessAddress(names.at(-1) ?? '', text);
  if (urlWithPassword.test(text) || urlWithToken.test(text)) return true;
  return (
    secrecy === 'undeclared' &&
    names.some((name) => secretName.test(name)) &&
    !secretLocationName.test(names.at(-1) ?? '')
  );
}

/** Whether an address that is declared as a secret can be shown, because it has no login, query or webhook path. */
export function isHarmlessAddress(name: string, text: string): boolean {
  if (!/(?:servers?|url|webhook|database)$/.test(name)) return false;
  return /^https?:/i.test(text) ? /^\w+:\/\/[\w.:[\]-]+\/?$/.test(text) : /^(?:[\w:+-]+\/\/)?[\w.:,/[\]-]+$/.test(text);
}

/** Matches a value that only refers to a variable, whose name is not a secret. */
const onlyVariable = /^(?:Bearer |Basic )?\$\{\w+\}$/;
const secretName = /(?:key|password|passwordhash|passphrase|pwd|secret|token|auth|authorization|cookie|credential)s?$/;
/** Matches the fields that only say where a secret is, and so need not be hidden. */
const secretLocationName = /^(?:env|file)$/;
const urlWithToken = /^nats:\/\/[^/]*@|^https?:\/\/[^?]*[?&](?:sig|code)=/i;
const urlWithPassword = /^[\w:+-]{1,30}\/\/(?:[^/:]*:[^@]*@|.*[?&](?:p|[\w-]{0,30}(?:key|password|secret|token))=)/i;
const assignsSecret =
  /(?:key|password|passphrase|pwd|secret|token|authorization)s?(?: is| was| ?[:=]) ?\S|:\/\/[^/@ ]{1,200}@/i;

/** Hides comments that appear to contain a secret, because people leave old passwords there. */
function* hideComments(source: string): Sliced<string> {
  const isSliceDone = countSteps(stepsPerSlice);
  if (!source.includes('#')) return source;
  let result = '';
  let isScalarNext = false;
  for (const token of new Lexer().lex(source)) {
    // The lexer inserts control tokens. U+001F announces a scalar, which may begin with `#`.
    const isSecretComment = !isScalarNext && token.startsWith('#') && assignsSecret.test(token);
    if (!lexerControlTokens.has(token)) result += isSecretComment ? '# hidden' : token;
    isScalarNext = token === '\u001F';
    if (isSliceDone()) yield;
  }
  return result;
}

const lexerControlTokens: ReadonlySet<string> = new Set(['\u0002', '\u0018', '\u001F']);

/** Yields each scalar with its path. An anchored value is yielded again for each alias. */
export function* scalarsOf(
  document: YamlDocument,
  node: unknown = document.tree.contents,
  path: FieldPath = [],
): Generator<readonly [FieldPath, Scalar]> {
  if (isScalar(node)) yield [path, node];
  else if (isAlias(node)) yield* scalarsOf(document, document.resolve(node) ?? null, path);
  else if (isSeq(node)) for (const [at, item] of node.items.entries()) yield* scalarsOf(document, item, [...path, at]);
  else if (isMap(node)) {
    for (const { key, value } of node.items) yield* scalarsOf(document, value, [...path, String(key)]);
  }
}

/** A range of string offsets. `end` is exclusive. */
export type Range = readonly [start: number, end: number];

/** Returns the range of a value, without the line break that ends a block scalar. */
export function rangeOf({ range }: Pick<Scalar, 'range'>, text: string): Range {
  const [start = 0, end = 0] = range ?? [];
  return [start, text[end - 1] === '\n' ? end - 1 : end];
}

/** Replaces ranges of a string. They must not overlap. */
export function replaceRanges(text: string, parts: readonly (readonly [Range, string])[]): string {
  let result = '';
  let offset = 0;
  for (const [[start, end], part] of parts.toSorted(([left], [right]) => left[0] - right[0])) {
    result += text.slice(offset, start) + part;
    offset = end;
  }
  return result + text.slice(offset);
}
