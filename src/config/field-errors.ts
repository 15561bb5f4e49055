/**
 * Builds the error messages for invalid configuration values, such as `port: give an integer from 1 to 65535, not 0`. A
 * field is the declaration of one value, and its form is its kind with the constraints. Errors are collected in the
 * read context, so that the user sees several in one run. A value that may be a secret is never quoted.
 */
import { describeGiven } from '../base/option-checks.ts';
import {
  type Field,
  type FieldError,
  type FieldPath,
  formOf,
  holdsSecret,
  type ReadContext,
  findShortName,
} from './field.ts';
import { durationToText, hasCalendarUnits, sizeToText } from './units.ts';

/** Formats a field path, such as `retry.backoff` or `logins[0].kind`. */
export function pathToText(path: FieldPath): string {
  return path.map((step, index) => (typeof step === 'number' ? `[${step}]` : index === 0 ? step : `.${step}`)).join('');
}

/** Records an error for the value being read. `advice` tells the user how to fix it. */
export function recordError(
  { path, options, errors: faults }: ReadContext,
  advice: string,
  about: FieldError['about'] = 'value',
): undefined {
  // The options of a function are named after it, as in "the options of createNode" or "option port".
  const { ownerName: of } = options;
  const name = pathToText([...(options.path ?? []), ...path]);
  const subject = of === undefined ? name : name === '' ? `the options of ${of}` : `option ${name}`;
  faults.push({ path, about, message: subject === '' ? advice : `${subject}: ${advice}` });
  return undefined;
}

/** Records an error that says what the field expects and what was given. */
export function recordExpectedError(field: Field, context: ReadContext, about: FieldError['about']): undefined {
  const advice = `give ${expectedOf(field)}, not ${describeValue(field, context)}`;
  const hint = findDurationHint(field, context);
  return recordError(context, hint === undefined ? advice : `${advice}; ${hint}`, about);
}

/** Explains why a value that a program means as a duration is refused. */
function findDurationHint(field: Field, context: ReadContext): string | undefined {
  const form = formOf(field);
  if (form.kind === 'either') return form.choices.map((choice) => findDurationHint(choice, context)).find(Boolean);
  const { value, needsUnit, declaredName = '', options } = context;
  if (form.kind !== 'duration' || (options.from ?? 'code') !== 'code') return undefined;
  if (hasCalendarUnits(value)) return 'months and years have no fixed length, so use days';
  const lacksUnit = typeof value === 'number' && needsUnit === true && form.bare === undefined;
  return lacksUnit && /Ms(?:Max)?$/.test(declaredName) ? `for milliseconds, use ${declaredName}` : undefined;
}

function describeValue(field: Field, { value, asWritten: typed, options }: ReadContext): string {
  if (value === null && options.from === 'file') return 'nothing';
  if (typeof value === 'object' || value === undefined || value === '') return describeGiven(value);
  // A field that is not declared as a secret may still have got one: inside a URL, or as the content of a file that was
  // included with `!file`. In the second case, the user has written a file name, which differs from the value.
  const mayBeSecret = typeof value === 'string' && (mayHoldSecret(value) || (typed ?? value) !== value);
  // A scalar in place of a boolean or a collection may be a secret on the wrong line, so callers can have it hidden.
  const isHidden =
    options.hidesMisplacedScalars === true && ['boolean', 'list', 'map', 'group'].includes(formOf(field).kind);
  return mayBeSecret || isHidden || holdsSecret(field) ? `a value of type ${typeof value}` : describeGiven(value);
}

/** Whether a string has several lines, like a PEM key, or is a URL with credentials or a query. */
export function mayHoldSecret(text: string): boolean {
  return text.includes('\n') || (text.includes('://') && /[@?]/.test(text));
}

/** Describes what a field accepts, for error messages and the reference. */
export function expectedOf(field: Field): string {
  if (field.traits.expected !== undefined) return field.traits.expected;
  const form = formOf(field);
  if ('min' in form) return expectedInRange(form);
  if (form.kind === 'choice') return form.words.length === 1 ? form.words.join('') : `one of ${form.words.join(', ')}`;
  if (form.kind === 'path') return form.takesPem ? 'a PEM text, or a path such as ./node.pem' : 'a path';
  if (form.kind === 'group') {
    // Deprecated fields are not suggested. Durations and sizes are listed under their name without the unit.
    const current = Object.entries(form.shape).filter(([, { traits }]) => traits.isOld !== true);
    return `an object of ${current.map(([name, member]) => findShortName(form.shape, name, member) ?? name).join(', ')}`;
  }
  if (form.kind === 'union') return `an object whose ${form.tag} is one of ${Object.keys(form.groups).join(', ')}`;
  if (form.kind === 'either') {
    return form.choices
      .filter(({ traits }) => traits.isOld !== true)
      .map(expectedOf)
      .join(', or ');
  }
  return expectedByKind[form.kind];
}

const expectedByKind = {
  name: 'a name',
  boolean: 'true or false',
  address: 'host:port, or [ipv6]:port',
  time: 'a Date, a Temporal.Instant, an ISO string with an offset, or milliseconds since 1970',
  data: 'a value',
  lazy: 'a value',
  code: 'a value of a program',
  map: 'an object of names and values',
};

function expectedInRange(form: Extract<Field['form'], { readonly min: number }>): string {
  const { kind, min } = form;
  const max = 'max' in form && form.max < Number.MAX_SAFE_INTEGER ? form.max : undefined;
  // Without a maximum, an obvious minimum is not mentioned, such as one character for a string.
  const range = (impliedMin: number, show: (limit: number) => string = String, unit = ''): string => {
    if (max !== undefined) return ` from ${show(min)} to ${show(max)}${unit}`;
    return min > impliedMin ? ` of at least ${show(min)}${unit}` : '';
  };
  if (kind === 'count') return `an integer${range(Number.MIN_SAFE_INTEGER)}`;
  if (kind === 'number') return `a number${range(-Number.MAX_VALUE)}`;
  if (kind === 'duration') return `a time${range(0, durationToText)}, with a unit such as ms, s, m, h or d`;
  if (kind === 'size') return `a size${range(0, sizeToText)}, in bytes or with a unit such as KiB, MiB or GiB`;
  if (form.kind === 'list') return `a list${range(0, String, ' items')}, each item ${expectedOf(form.item)}`;
  const pattern = form.kind === 'text' && form.pattern !== undefined ? ` that matches ${form.pattern.source}` : '';
  return `a string${range(1, String, ' characters')}${pattern}`;
}

/** Whether a value is an object other than an array or a typed array. */
export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !ArrayBuffer.isView(value);
}
