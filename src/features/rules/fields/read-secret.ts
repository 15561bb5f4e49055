/**
 * Parses the fields of a rule that may contain secrets, such as a URL, a header or a password. A secret names an
 * environment variable or a file of the node, and is resolved each time a step runs. The result is therefore a list of
 * parts: literal text, and references to secrets.
 */
import { findPlaceholderWarning, type SecretPart, splitSecret } from '../../../config/secret-text.ts';
import { errorText } from '../../../base/errors.ts';
import type { SourceText } from '../../../expression/api.ts';
import type { RuleMessage, RuleValue } from '../api.ts';
import type { FileField } from './file-field.ts';

/** A reference to a secret. One that was given by `!file` already has its `text`. */
export type NamedSecret = Exclude<SecretPart, string> & { readonly text?: string };

/** A string whose secrets are resolved at each use. */
export interface SecretText {
  /** The string as it is written, with `secretMark` in place of each secret. */
  readonly outline: string;
  partsOf(message: RuleMessage): readonly (string | NamedSecret)[];
}

/** Stands for a secret in a string that is validated. */
export const secretMark = '\0';

/**
 * The allowed names of secrets. A rule chooses its server, so without this restriction its author could send any secret
 * of a node there.
 */
export const secretNames = {
  env: { form: /^RULE_\w+$/, what: 'a variable that begins with RULE_' },
  file: { form: /^\w[\w.-]*$/, what: 'the name of a file in the directory SCALEBUS_RULE_SECRETS, without a path' },
};

/**
 * Reads `{ env: NAME }`, `{ file: NAME }`, `!file`, or a string with `${NAME}`. With `escape`, the string is a
 * template.
 */
export function readSecret(field: FileField, what: string, escape?: (text: string) => string): SecretText {
  const secret = readAnyForm(field, what, escape);
  const readsNodeSecret = secret.outline.includes(secretMark) && field.node?.tag !== '!file';
  // `reach` is set only for a new rule of a tenant.
  if (readsNodeSecret && field.scope.fileSettings.reach !== undefined) {
    field.refuse('the text itself, because a tenant reads no variable or file of a node', 'another form');
  }
  return secret;
}

/** Reports an error if a tenant may not reach the server. `outline` is the `SecretText.outline` of its URL. */
export function checkServer(field: FileField, outline: string): void {
  const [server = ''] = /^\w+:\/\/[^/?]*/.exec(outline) ?? [];
  if (outline.includes(secretMark) || field.scope.fileSettings.reach?.allowsServer(server) !== false) return;
  field.refuse('a server that the operator has put into allowedOrigins of the tenant', server);
}

function readAnyForm(field: FileField, what: string, escape?: (text: string) => string): SecretText {
  if (field.isMap) return toSecret([readNamed(field)]);
  const placed = field.readSourceText(what, true);
  if (placed === undefined) return toSecret([placeholderSecret]);
  try {
    if (field.node?.tag === '!file') return toSecret([readFile(field, placed.text)]);
    return escape === undefined ? toSecret(readPlain(field, placed.text)) : readTemplate(field, placed, escape);
  } catch (error) {
    field.refuse(what, `a mistake: ${errorText(error)}`);
    return toSecret([placeholderSecret]);
  }
}

/** Joins the parts, with `secretMark` in place of each secret. */
export function toOutline(parts: readonly (string | NamedSecret)[]): string {
  return parts.map((part) => (typeof part === 'string' ? part : secretMark)).join('');
}

/** Stands in for a value after an error has been reported, so that parsing can continue. */
const placeholderSecret: NamedSecret = { source: 'file', name: '' };

function toSecret(parts: readonly (string | NamedSecret)[]): SecretText {
  return { outline: toOutline(parts), partsOf: () => parts };
}

function readNamed(field: FileField): NamedSecret {
  const fields = field.fields('{ env: NAME } or { file: NAME }', ['env', 'file']);
  const source = fields.optional('file') === undefined ? 'env' : 'file';
  if (source === 'file') fields.optional('env')?.refuse('env or file', 'both');
  const name = fields.required(source).literal('the name of an environment variable or a file');
  return checkName(fields.required(source), { source, name });
}

function checkName(field: Pick<FileField, 'refuse'>, secret: NamedSecret): NamedSecret {
  const { form, what } = secretNames[secret.source];
  if (secret.name !== '' && !form.test(secret.name)) field.refuse(what, JSON.stringify(secret.name));
  return secret;
}

function readFile({ scope }: FileField, name: string): NamedSecret {
  // A check or a dry run reads no files, and gets a placeholder.
  const text = scope.fileSettings.readFile?.(name).trim() ?? `!file ${name}`;
  if (text === '') throw new Error(`the file ${name} is empty`);
  return { source: 'file', name, text };
}

function readPlain(field: FileField, text: string): readonly SecretPart[] {
  const { keepsPlaceholders, warn } = field.scope.fileSettings;
  // `keepsPlaceholders` marks a rule that was stored by a release in which `${NAME}` was literal text. It stays
  // literal.
  if (keepsPlaceholders !== true) {
    return splitSecret(text).map((part) => (typeof part === 'string' ? part : checkName(field, part)));
  }
  const warning = findPlaceholderWarning(text);
  if (warning !== undefined) warn?.(`${field.name}: ${warning}`);
  return [text];
}

/**
 * Compiles a template with secrets. `${device}` is a dollar sign followed by an expression, so `${NAME}` is a secret
 * only if no variable has that name.
 */
function readTemplate(field: FileField, placed: SourceText, escape: (text: string) => string): SecretText {
  const written: (string | NamedSecret)[] = [];
  const parts: (RuleValue<string> | NamedSecret)[] = [];
  let offset = 0;
  const addText = (end: number): void => {
    const [start, text] = [offset, placed.text.slice(offset, end)];
    written.push(text);
    parts.push(
      field.templates.compileText({ text, place: (at) => placed.place(start + at) }, escape) ?? placeholderSecret,
    );
  };
  for (const { 0: whole, 1: name = '', index } of placed.text.matchAll(/\$\{(\w+)\}/g)) {
    if (!field.isFreeName(name)) continue;
    addText(index);
    const secret = checkName(field, { source: 'env', name });
    written.push(secret);
    parts.push(secret);
    offset = index + whole.length;
  }
  addText(placed.text.length);
  return {
    outline: toOutline(written),
    partsOf: (message) => parts.map((part) => (typeof part === 'function' ? part(message) : part)),
  };
}
