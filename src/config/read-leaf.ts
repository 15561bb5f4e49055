/**
 * Converts and validates the scalar values of configuration for `read.ts`: numbers, durations, sizes, paths, secrets
 * and the like. The rules depend on where the value comes from (`options.from`). A program (`'code'`) must pass the
 * declared type, while flags and variables (`'text'`) and files (`'file'`) may write it as a string.
 *
 * A secret is a list of parts, each a literal or a reference to a variable or a file, such as the placeholder
 * `${NAME}`. The parts are joined here, except for a *late* secret, which is resolved at each use.
 */
import { findAddress } from '../base/address.ts';
import { errorText, withoutCode } from '../base/errors.ts';
import type { Field, LeafForm, Range, ReadContext, ReadOptions } from './field.ts';
import { expectedOf, isRecord, pathToText, recordError, recordExpectedError } from './field-errors.ts';
import {
  checkVariablePrefix,
  findPlaceholderWarning,
  type LateSecret,
  type SecretPart,
  splitSecret,
} from './secret-text.ts';
import { findGivenDurationMs, findSizeBytes, findTimeMs } from './units.ts';

/** Reads a value that has no nested fields. On an error, records it and returns `undefined`. */
export function readLeaf(field: Field, form: LeafForm, context: ReadContext): unknown {
  const { options } = context;
  if (mayHaveThousandsSeparator(form, context)) {
    return recordError(
      context,
      `${findSourceText(context)} may mean thousands; write it without the dot, or with fewer decimals`,
    );
  }
  const isSecret = form.kind === 'secret' || (form.kind === 'path' && form.isSecret);
  const value = isSecret ? readSecret(field, form, context) : fromText(form, parseRadix(form, context));
  // A late secret is returned as its parts, and `undefined` means that an error was recorded.
  if (isSecret && typeof value !== 'string') return value;
  if (createLeafCheck(form)(value)) {
    if (!isSecret) warnOfPlaceholder(value, context);
    return form.kind === 'path' ? resolvePath(String(value), options) : value;
  }
  if (!isSecret) return recordExpectedError(field, context, 'type');
  return recordError(context, `give ${expectedOf(field)}, not ${String(value).length} characters`);
}

/** Returns the function that tells whether a value, after its conversion, meets the constraints of its field. */
export function createLeafCheck(form: LeafForm): (value: unknown) => boolean {
  if (form.kind === 'code') return form.isValid;
  if (form.kind === 'choice') return createChoiceCheck(form.words);
  if (form.kind === 'text') return createTextCheck(form, form.pattern);
  if (form.kind === 'secret') return createTextCheck({ min: form.min, max: Infinity });
  if (form.kind === 'duration') return createNumberCheck(form, form.hasFractions);
  if (form.kind === 'count' || form.kind === 'size' || form.kind === 'number') {
    return createNumberCheck(form, form.kind === 'number');
  }
  return fixedChecks[form.kind];
}

const isFilledString = (value: unknown): boolean => typeof value === 'string' && value !== '';
const fixedChecks = {
  name: isFilledString,
  path: isFilledString,
  address: (value: unknown): boolean => typeof value === 'string' && findAddress(value) !== undefined,
  boolean: (value: unknown): boolean => typeof value === 'boolean',
  time: (value: unknown): boolean => typeof value === 'number',
  data: (): boolean => true,
};

function createChoiceCheck(words: readonly unknown[]): (value: unknown) => boolean {
  return (value) => words.includes(value);
}

function createTextCheck({ min, max }: Range, pattern?: RegExp): (value: unknown) => boolean {
  return (value) =>
    typeof value === 'string' && value.length >= min && value.length <= max && pattern?.test(value) !== false;
}

function createNumberCheck({ min, max }: Range, hasFractions: boolean): (value: unknown) => boolean {
  // Unlike `Number.isInteger`, the comparison accepts `Infinity`, which a field with that maximum takes for "no limit".
  return (value) =>
    typeof value === 'number' && value >= min && value <= max && (hasFractions || Math.floor(value) === value);
}

const numberKinds: ReadonlySet<string> = new Set(['count', 'number', 'duration', 'size']);

/** Whether a number such as `20.000` must be rejected, because its dot may be a thousands separator. */
function mayHaveThousandsSeparator({ kind }: LeafForm, context: ReadContext): boolean {
  return (
    numberKinds.has(kind) &&
    context.options.rejectsThousandsSeparator === true &&
    /^[1-9]\d{0,2}\.\d{3}$/.test(findSourceText(context) ?? '')
  );
}

/** Resolves a relative path. PEM text, which some path fields accept too, is left unchanged. */
function resolvePath(path: string, { toPath }: ReadOptions): string {
  return toPath === undefined || path.includes('-----BEGIN') ? path : toPath(path);
}

/**
 * Warns about a placeholder outside a secret, where it is not expanded. Only a config file gets the warning. In a
 * resource such as a rule, which is read with a `variablePrefix`, such a string is often a template.
 */
function warnOfPlaceholder(value: unknown, { path, options: { warn, variablePrefix } }: ReadContext): void {
  if (warn === undefined || variablePrefix !== undefined || typeof value !== 'string') return;
  const [placeholder] = /\$\{[A-Z][A-Z\d_]*\}/.exec(value) ?? [];
  if (placeholder !== undefined) {
    warn(`${pathToText(path)}: ${placeholder} is not expanded, because only secrets can contain variables`);
  }
}

/**
 * Parses a number with a radix prefix, such as `0x10`, in a flag or variable. In a file, YAML has already done that.
 */
function parseRadix({ kind }: LeafForm, context: ReadContext): ReadContext {
  const { value, options } = context;
  if (options.from !== 'text' || typeof value !== 'string' || !numberKinds.has(kind)) return context;
  return /^0(?:x[\da-f]+|o[0-7]+|b[01]+)$/i.test(value.trim()) ? { ...context, value: Number(value) } : context;
}

/** Converts a value to the type of its field, if it was written as another type. */
function fromText(form: LeafForm, context: ReadContext): unknown {
  const { value, options } = context;
  const needsUnit = context.needsUnit === true;
  if ((options.from ?? 'code') === 'code') return fromCode(form, value, needsUnit);
  if (form.kind === 'duration' || form.kind === 'time') return fromCode(form, findNumber(value) ?? value, needsUnit);
  if (form.kind === 'size' && typeof value === 'string') return toBytes(value);
  const text = findTextToParse(form, context);
  if (text === undefined || form.kind === 'data' || form.kind === 'code') return value;
  if (form.kind === 'boolean') return booleanWords.get(text.trim().toLowerCase());
  if (form.kind === 'choice') {
    const isSame = (word: unknown): boolean => String(word).toLowerCase() === text.toLowerCase();
    return form.words.find((word) => word === value) ?? form.words.find(isSame);
  }
  return ['count', 'number', 'size'].includes(form.kind) ? findNumber(value) : text;
}

/** Converts a duration, time or size that a program gives to a number. Other values stay as they are. */
export function fromCode(form: LeafForm, value: unknown, needsUnit: boolean): unknown {
  if (form.kind === 'duration') return roundUp(form, toMs(form, value, needsUnit));
  if (form.kind === 'time') return findTimeMs(value);
  // A size string from a program must have a unit, so one that ends in a digit is left to fail validation.
  return form.kind === 'size' && typeof value === 'string' && !/\d$/.test(value) ? toBytes(value) : value;
}

const booleanWords: ReadonlyMap<string, boolean> = new Map([
  ['true', true],
  ['1', true],
  ['false', false],
  ['0', false],
]);

/** Parses a size. A plain number of bytes may have an exponent, such as `1e9`. */
function toBytes(text: string): number | undefined {
  return /\de/i.test(text) ? findNumber(text) : findSizeBytes(text);
}

/**
 * Converts a duration to milliseconds, or returns `undefined` if a required unit is missing. 0 and -1 (no limit) need
 * no unit.
 */
function toMs(form: LeafForm & { kind: 'duration' }, amount: unknown, needsUnit: boolean): number | undefined {
  if (typeof amount !== 'number') return findGivenDurationMs(amount);
  // A plain number has the unit that the field declares. If it declares none, the name decides: `drainMs: 5` means
  // milliseconds, while `drain: 5` is refused, because nothing states the unit.
  const defaultUnit = form.bare ?? (needsUnit ? 'refused' : 'ms');
  if (amount === 0 || amount === -1 || defaultUnit === 'ms') return amount;
  return defaultUnit === 's' ? Math.round(amount * 1000) : undefined;
}

/** A value below the minimum is not rounded, so that a timeout of 0.5, probably meant as seconds, is still refused. */
function roundUp({ hasFractions, min }: LeafForm & { kind: 'duration' }, ms: unknown): unknown {
  return !hasFractions && typeof ms === 'number' && ms >= min ? Math.ceil(ms) : ms;
}

/**
 * Returns the text from which a value is parsed. If a user writes `!file users.txt` for a path, YAML has replaced it
 * with the file's content. The file name is used then, because an error about a missing file would otherwise quote that
 * content, which may hold passwords.
 */
function findTextToParse(form: LeafForm, context: ReadContext): string | undefined {
  return (form.kind === 'path' && !form.takesPem ? findFileName(context) : undefined) ?? findSourceText(context);
}

/**
 * Returns the file name, if the value was loaded with the YAML tag `!file`. That shows in a value (the content) which
 * differs from what the user wrote (the name).
 */
export function findFileName({ value, asWritten: typed }: ReadContext): string | undefined {
  const isContent = typeof value === 'string' || ArrayBuffer.isView(value);
  return isContent && typeof typed === 'string' && typed !== value ? typed : undefined;
}

/** Returns a scalar as the user wrote it. */
function findSourceText({ value, asWritten: typed }: ReadContext): string | undefined {
  if (typeof value === 'string') return value;
  if (typeof value !== 'number' && typeof value !== 'boolean') return undefined;
  return typeof typed === 'string' ? typed : String(value);
}

/** Returns a finite number. It also parses a decimal string, because some programs write every number that way. */
export function findNumber(value: unknown): number | undefined {
  const isDecimal = typeof value === 'string' && /^\s*[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?\s*$/i.test(value);
  const number = isDecimal ? Number(value) : value;
  return typeof number === 'number' && Number.isFinite(number) ? number : undefined;
}

function readSecret(field: Field, form: LeafForm, context: ReadContext): string | LateSecret | undefined {
  const { options } = context;
  const isLate = form.kind === 'secret' && form.isLate;
  try {
    const errorCountBefore = context.errors.length;
    const parts = findSecretParts(context, isLate);
    if (context.errors.length > errorCountBefore) return undefined;
    if (parts === undefined) return recordExpectedError(field, context, 'type');
    for (const part of parts) {
      if (typeof part === 'string' || part.source === 'file') continue;
      checkVariablePrefix(part.name, options.variablePrefix ?? '');
    }
    return isLate ? parts : joinParts(field, parts, options);
  } catch (error) {
    return recordError(context, withoutCode(errorText(error)));
  }
}

/**
 * Returns the parts of a secret, or `undefined` if the value has the wrong type. Placeholders are expanded only in
 * files.
 */
function findSecretParts(context: ReadContext, isLate: boolean): LateSecret | undefined {
  const { value, options } = context;
  const { from = 'code' } = options;
  if (isRecord(value)) return from === 'file' || isLate ? findSecretReference(value, context) : undefined;
  const text = from === 'code' ? value : findSourceText(context);
  if (typeof text !== 'string') return undefined;
  if (from !== 'file') return [text];
  // The line break at the end of a file is not part of the secret.
  if (findFileName(context) !== undefined) return [withoutLineEnd(text)];
  if (options.keepsPlaceholders !== true) return splitSecret(text);
  const warning = findPlaceholderWarning(text);
  if (warning !== undefined) options.warn?.(`${context.path.join('.')}: ${warning}`);
  return [text];
}

/**
 * Reads `{ env: NAME }` or `{ file: PATH }`. Returns `undefined` if neither key is present. If the reference is
 * malformed, records an error and returns an empty list.
 */
function findSecretReference(value: Readonly<Record<string, unknown>>, context: ReadContext): LateSecret | undefined {
  const key = Object.keys(value).find((candidate) => /^(?:env|file)$/i.test(candidate));
  if (key === undefined) return undefined;
  const typed = isRecord(context.asWritten) ? context.asWritten[key] : undefined;
  const name =
    context.options.from === 'file' ? findSourceText({ ...context, value: value[key], asWritten: typed }) : value[key];
  const extraKey = Object.keys(value).find((candidate) => candidate !== key);
  if (extraKey === undefined && typeof name === 'string' && name !== '') {
    return [{ source: /^env$/i.test(key) ? 'env' : 'file', name }];
  }
  const errorContext = { ...context, path: [...context.path, extraKey ?? key] };
  recordError(
    errorContext,
    'give a string, { env: NAME } or { file: PATH }',
    extraKey === undefined ? 'value' : 'name',
  );
  return [];
}

function joinParts({ traits }: Field, parts: LateSecret, options: ReadOptions): string {
  let text = '';
  for (const part of parts) {
    // A variable that is the value of a URL's query parameter is percent-encoded, so that it stays one parameter.
    const isParameter = traits.isUrl === true && typeof part !== 'string' && text.endsWith('=') && text.includes('?');
    const value = resolvePart(part, options);
    text += isParameter ? encodeURIComponent(value) : value;
  }
  return text;
}

function resolvePart(part: SecretPart, { variables, readFile }: ReadOptions): string {
  if (typeof part === 'string') return part;
  if (part.source === 'file') {
    if (readFile === undefined) throw new Error('give a string, { env: NAME } or !file PATH');
    return withoutLineEnd(readFile(part.name));
  }
  if (variables === undefined) return dummyVariableValue;
  const value = Object.hasOwn(variables, part.name) ? variables[part.name] : undefined;
  // Shells and CI systems write a variable that is not set as an empty one.
  if (value === undefined || value === '') throw new Error(`set the variable ${part.name} on this node`);
  return value;
}

/** The dummy value of every variable when a file is only validated. It is long enough for every key. */
export const dummyVariableValue = 'stand-in-for-the-value-of-a-variable';

function withoutLineEnd(text: string): string {
  let end = text.length;
  while (end > 0 && '\r\n'.includes(text.charAt(end - 1))) end -= 1;
  return text.slice(0, end);
}
