import type { Field, Given, Presence, PresenceIn, Resolved } from '../../config/field.js';
import { boolean, converted, count, data, either, list, text } from '../../config/kinds.js';
import { findDurationMs } from '../../config/units.js';
import { textToTime, timeFromNow } from '../../base/date-text.js';
import { readPairs } from '../commands/read-pairs.js';
import { isRecord } from '../../config/faults.js';

type Described<F extends Field, Is extends Presence = PresenceIn<F>> = Field<Given<F>, Resolved<F>, Is>;
type Text<Is extends Presence> = Field<string, string, Is>;

/** Any text. The handler knows what is wrong with it, and says more than a check of its length could. */
export const anyText = text({ least: 0 });

/** An input that must be given. It is a text unless `field` says otherwise. */
export function required(about: string): Text<'required'>;
export function required<F extends Field>(about: string, field: F): Described<F, 'required'>;
export function required(about: string, { form, traits }: Field = anyText): Field {
  return { form, traits: { ...traits, about, required: true } };
}

/** An input that may be left out. */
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

/** An integer from 0. */
export const whole = count({ least: 0, expected: 'an integer' });

/** A point in time. JSON may also give it in milliseconds since 1970, as answers do. */
export const instant = either([anyText, whole], { expected: 'a date, or milliseconds since 1970' });

/** An integer from 1. */
export const aboveZero = count({ expected: 'an integer above 0' });

/** A flag without a value. */
export const toggle = boolean({ usual: false });

/** The flag `--json`. */
export const json = flag('--json', 'print JSON lines', toggle);

/** The texts of a flag that can be repeated. */
export const repeated = list(anyText, { usual: [] });

/** A short list of names. */
export const names = list(anyText, { most: 100 });

/** `NAME=VALUE` texts as an object. `what` says in an error what a pair is. */
export function pairs(what: string): Field<readonly string[], Readonly<Record<string, string>>, 'usual'> {
  return converted(repeated, (texts) => readPairs(texts, what));
}

/** A value that is passed on as it is, because the node that answers checks it. */
export function unchecked<Value>(field?: Field): Field<unknown, Value, 'optional'>;
export function unchecked(field: Field = data({ takesNull: true })): Field {
  return field;
}

/** `unchecked` for an object whose `null` fields count as absent. `inner` names its fields with further such objects, or lists of them. */
export function uncheckedFields<Value>(...inner: readonly string[]): Field<unknown, Value, 'optional'> {
  return unchecked<Value>(data({ takesNull: true, prepare: (value) => withoutNulls(value, inner) }));
}

function withoutNulls(value: unknown, inner: readonly string[]): unknown {
  if (Array.isArray(value)) return value.map((item) => withoutNulls(item, inner));
  if (!isRecord(value)) return value;
  const given = Object.entries(value).filter(([, part]) => part !== null);
  return Object.fromEntries(given.map(([name, part]) => [name, inner.includes(name) ? withoutNulls(part, []) : part]));
}

/** The time that a date means, or a duration before now such as `2h`. */
export function findStartTime(given: string): number | undefined {
  const agoMs = findDurationMs(given);
  return agoMs === undefined ? textToTime(given) : timeFromNow(-agoMs);
}
