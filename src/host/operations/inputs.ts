/**
 * Building blocks for declaring the inputs of operations and commands. Each input is a `Field`, which validates a
 * value. `about` is its description for `--help` and the reference.
 */
import type { Field, Given, Presence, PresenceIn, Resolved } from '../../config/field.ts';
import { boolean, converted, count, data, either, list, text } from '../../config/kinds.ts';
import { findDurationMs } from '../../config/units.ts';
import { textToTime, timeFromNow } from '../../base/date-text.ts';
import { readPairs } from '../commands/read-pairs.ts';
import { isRecord } from '../../config/field-errors.ts';

/**
 * The type of `F` with a description. A field accepts a `Given` value and yields a `Resolved` one. Its `Presence` says
 * whether it is required, optional or has a default.
 */
type Described<F extends Field, Is extends Presence = PresenceIn<F>> = Field<Given<F>, Resolved<F>, Is>;
type Text<Is extends Presence> = Field<string, string, Is>;

/** Any string, even an empty one. The handler can give a better error than a length check could. */
export const anyText = text({ min: 0 });

/** A required input. It is a string unless `field` says otherwise. */
export function required(about: string): Text<'required'>;
export function required<F extends Field>(about: string, field: F): Described<F, 'required'>;
export function required(about: string, { form, traits }: Field = anyText): Field {
  return { form, traits: { ...traits, about, required: true } };
}

/** An optional input. */
export function optional(about: string): Text<'optional'>;
export function optional<F extends Field>(about: string, field: F): Described<F>;
export function optional(about: string, { form, traits }: Field = anyText): Field {
  return { form, traits: { ...traits, about } };
}

/** An input that the command line takes as a flag, such as `--count <N>`. A list is a flag that can be repeated. */
export function flag(spelling: string, about: string): Text<'optional'>;
export function flag<F extends Field>(spelling: string, about: string, field: F): Described<F>;
export function flag(spelling: string, about: string, { form, traits }: Field = anyText): Field {
  return { form, traits: { ...traits, about, flag: spelling } };
}

/** A non-negative integer. */
export const nonNegativeInteger = count({ min: 0, expected: 'an integer' });

/** A point in time. JSON may also give it in milliseconds since 1970, as responses do. */
export const instant = either([anyText, nonNegativeInteger], { expected: 'a date, or milliseconds since 1970' });

/** A positive integer. */
export const positiveInteger = count({ expected: 'an integer above 0' });

/** A flag without a value. */
export const toggle = boolean({ defaultValue: false });

/** The flag `--json`. */
export const json = flag('--json', 'print JSON lines', toggle);

/** The strings of a flag that can be repeated. */
export const repeated = list(anyText, { defaultValue: [] });

/** A short list of names. */
export const names = list(anyText, { max: 100 });

/** `NAME=VALUE` strings, converted to an object. `what` names the pair in errors. */
export function pairs(what: string): Field<readonly string[], Readonly<Record<string, string>>, 'defaulted'> {
  return converted(repeated, (strings) => readPairs(strings, what));
}

/** A value that is passed on unchanged, because the responding node validates it. */
export function unchecked<Value>(field?: Field): Field<unknown, Value, 'optional'>;
export function unchecked(field: Field = data({ takesNull: true })): Field {
  return field;
}

/**
 * Like `unchecked`, for an object whose `null` fields count as absent. `nestedFields` names the fields that contain
 * further such objects, or lists of them.
 */
export function uncheckedFields<Value>(...nestedFields: readonly string[]): Field<unknown, Value, 'optional'> {
  return unchecked<Value>(data({ takesNull: true, prepare: (value) => withoutNulls(value, nestedFields) }));
}

function withoutNulls(value: unknown, nestedFields: readonly string[]): unknown {
  if (Array.isArray(value)) return value.map((item) => withoutNulls(item, nestedFields));
  if (!isRecord(value)) return value;
  const presentFields = Object.entries(value).filter(([, part]) => part !== null);
  return Object.fromEntries(
    presentFields.map(([name, part]) => [name, nestedFields.includes(name) ? withoutNulls(part, []) : part]),
  );
}

/** Parses a date, or a duration before now such as `2h`, to a timestamp. */
export function findStartTime(given: string): number | undefined {
  const agoMs = findDurationMs(given);
  return agoMs === undefined ? textToTime(given) : timeFromNow(-agoMs);
}
