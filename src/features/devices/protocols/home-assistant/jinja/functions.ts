/**
 * The built-in filters, methods, functions and tests of the Jinja interpreter, which runs the templates that Home
 * Assistant devices announce. `undefined` is the missing value, which most built-ins pass on.
 *
 * Templates are untrusted, so each evaluation (`run`) has a budget of steps, and throws when it is exhausted. A
 * built-in that does more work than one pass over its arguments must pay for it: `run.charge(n)` uses up `n` steps, and
 * `run.chargeFor(value)` uses up steps according to the size of a value, and returns the value.
 */
import { findNumber } from '../../../../../config/read-leaf.ts';
import { isLongInteger } from '../../../../../base/parse-json.ts';
import { findIsoTimeMs } from '../../../../../base/time/epoch.ts';
import { hasFields } from '../../../../../base/value-paths.ts';
import { findOwn } from '../../../../../base/own-property.ts';
import { findJson } from '../../payloads.ts';
import { formatTime, formatWithBraces, formatWithPercent, timeToValue } from './formats.ts';
import { matchesOf } from './patterns.ts';
import {
  calculate,
  charactersPerStep,
  compare,
  comparisons,
  failure,
  findMember,
  isTrue,
  type Operator,
  type Run,
  toList,
  toNumber,
  toSearchString,
  toText,
} from './values.ts';

/** The arguments of a call. The caller has already charged for reading each of them once. */
export interface Call {
  readonly run: Run;
  readonly positional: readonly unknown[];
  readonly named: Readonly<Record<string, unknown>>;
}

/** A filter, a method or a function. For a function, `value` is its first argument. */
export type Callable = (value: unknown, call: Call) => unknown;

/** Returns an argument that may be given by position (`at`) or by name. */
function getArgument({ positional: list, named }: Call, at: number, name: string): unknown {
  return at < list.length ? list[at] : findOwn(named, name);
}

/** Falls back to the call's `default` argument, at position `at`, if the value is missing. */
const orDefault = (value: unknown, call: Call, at = 0): unknown => value ?? getArgument(call, at, 'default');

/** Makes a built-in from a function on strings. A missing value stays missing. */
function stringBuiltIn(transform: (text: string, call: Call) => unknown): Callable {
  return (value, call) => (value === undefined ? undefined : transform(toText(value), call));
}

/**
 * Like `stringBuiltIn`, for work on single characters, which is slower than copying. It costs one step per four
 * characters.
 */
function perCharacterBuiltIn(transform: (text: string, call: Call) => unknown): Callable {
  return stringBuiltIn((text, call) => {
    call.run.charge(
      call.positional.reduce((sum: number, one) => sum + (typeof one === 'string' ? one.length : 0), text.length) / 4,
    );
    return transform(text, call);
  });
}

function fromJson(text: string, { run }: Call): unknown {
  const value = findJson(text);
  // Charge for the exception that the parser may have thrown.
  if (value === undefined) run.charge(200);
  return value;
}

/** Makes a built-in from a function on lists. A missing value stays missing. */
function listBuiltIn(transform: (items: readonly unknown[], call: Call) => unknown): Callable {
  return (value, call) => {
    if (typeof value === 'string') call.run.charge(value.length);
    return value === undefined ? undefined : transform(toList(value), call);
  };
}

/** Makes a filter that applies a binary operator to the value and the first argument. */
function operatorToFilter(operator: Operator): Callable {
  return (value, { positional: list }) => operator(value, list[0]);
}

function bitwise(operation: (left: bigint, right: bigint) => bigint): Callable {
  const onIntegers = (left: number, right: number): number =>
    Number.isSafeInteger(left) && Number.isSafeInteger(right)
      ? Number(operation(BigInt(left), BigInt(right)))
      : Number.NaN;
  return operatorToFilter(calculate(onIntegers));
}

function toInteger(value: unknown, call: Call): unknown {
  const text = toText(value).trim();
  // An integer too long for a number stays a string, so that it keeps all its digits.
  if (isLongInteger(text)) return text;
  const base = toNumber(getArgument(call, 1, 'base') ?? 10);
  const prefix = typeof value === 'string' ? radixPrefixes.get(base) : undefined;
  const number = prefix === undefined ? toNumber(value) : Number(prefix + text.toLowerCase().replace(prefix, ''));
  return orDefault(findNumber(Math.trunc(number)), call);
}

const radixPrefixes = new Map([
  [2, '0b'],
  [8, '0o'],
  [16, '0x'],
]);

function round(value: unknown, call: Call): unknown {
  const scale = 10 ** toNumber(getArgument(call, 0, 'precision') ?? 0);
  const method = getArgument(call, 1, 'method');
  const scaled = toNumber(value) * scale;
  const rounded = method === 'floor' ? Math.floor(scaled) : method === 'ceil' ? Math.ceil(scaled) : Math.round(scaled);
  return orDefault(findNumber(rounded / scale), call, 2);
}

function toBoolean(value: unknown, call: Call): unknown {
  if (typeof value === 'number') return value !== 0;
  const text = toText(value).trim();
  if (/^(?:true|yes|on|enable|1)$/i.test(text)) return true;
  return /^(?:false|no|off|disable|0)$/i.test(text) ? false : orDefault(undefined, call);
}

function useDefault(value: unknown, call: Call): unknown {
  const isMissing = value === undefined || (isTrue(getArgument(call, 1, 'boolean')) && !isTrue(value));
  return isMissing ? getArgument(call, 0, 'default_value') : value;
}

function join(items: readonly unknown[], separator: string, run: Run): string {
  run.charge((items.length * separator.length) / charactersPerStep);
  return items.map(toText).join(separator);
}

function split(text: string, call: Call): readonly string[] {
  const separator = getArgument(call, 0, 'sep') ?? undefined;
  const splitsMax = toNumber(getArgument(call, 1, 'maxsplit') ?? -1);
  const parts = separator === undefined ? (text.match(/\S+/g) ?? []) : text.split(toSearchString(separator));
  call.run.charge(parts.length);
  return splitsMax >= 0 && parts.length > splitsMax + 1
    ? [...parts.slice(0, splitsMax), parts.slice(splitsMax).join(toText(separator ?? ' '))]
    : parts;
}

function strip(sides: 'start' | 'end' | 'both'): Callable {
  return stringBuiltIn((text, { run, positional: [characters] }) => {
    run.charge(toText(characters).length / 4);
    const unwanted = new Set(toText(characters ?? ' \t\r\n'));
    let [start, end] = [0, text.length];
    if (sides !== 'end') while (start < end && unwanted.has(text.charAt(start))) start += 1;
    if (sides !== 'start') while (end > start && unwanted.has(text.charAt(end - 1))) end -= 1;
    run.charge((text.length - end + start) / 4);
    return text.slice(start, end);
  });
}

function truncate(text: string, call: Call): string {
  const length = toNumber(getArgument(call, 0, 'length') ?? 255);
  const end = toText(getArgument(call, 2, 'end') ?? '...');
  if (text.length <= length + toNumber(getArgument(call, 3, 'leeway') ?? 5)) return text;
  const head = text.slice(0, Math.max(0, length - end.length));
  const space = isTrue(getArgument(call, 1, 'killwords')) ? -1 : head.lastIndexOf(' ');
  return (space < 0 ? head : head.slice(0, space)) + end;
}

function findAll(text: string, call: Call): readonly unknown[] {
  return Array.from(matchesOf(call.run, text, call.positional[0], isTrue(call.named['ignorecase'])), ({ groups }) =>
    groups.length > 2 ? groups.slice(1) : groups.at(-1),
  );
}

function findFirstMatchOffset(text: string, call: Call): number | undefined {
  const [first] = matchesOf(call.run, text, call.positional[0], isTrue(getArgument(call, 1, 'ignorecase')));
  return first?.start;
}

function replaceMatches(text: string, call: Call): string {
  const { run } = call;
  const replacement = toText(getArgument(call, 1, 'replace'));
  let [result, at] = ['', 0];
  for (const { groups, start } of matchesOf(
    run,
    text,
    getArgument(call, 0, 'find'),
    isTrue(getArgument(call, 2, 'ignorecase')),
  )) {
    const filled = run
      .chargeFor(replacement)
      .replaceAll(/\\(\d)/g, (_all, group: string) => run.chargeFor(groups[Number(group)] ?? ''));
    result += text.slice(at, start) + filled;
    at = start + (groups[0]?.length ?? 0);
  }
  return result + text.slice(at);
}

/**
 * Implements `select`, `reject`, `selectattr` and `rejectattr`. `isSelected` keeps the items that pass the test, and
 * `hasAttribute` tests a field of each item instead of the item.
 */
function selectFilter(isSelected: boolean, hasAttribute: boolean): Callable {
  return listBuiltIn((items, { run, positional: list }) => {
    const [name, other] = hasAttribute ? list.slice(1) : list;
    const test = name === undefined ? isTrue : findOwn(tests, toText(name));
    if (test === undefined) throw failure(`the test ${toText(name).slice(0, 40)} is not supported`);
    return items.filter(
      (item) =>
        isTrue(test(hasAttribute ? findMember(item, run.chargeFor(list[0])) : item, run.chargeFor(other))) ===
        isSelected,
    );
  });
}

function map(items: readonly unknown[], { run, positional: [name, ...list], named }: Call): readonly unknown[] {
  if (name === undefined) {
    return items.map((item) => findMember(item, run.chargeFor(named['attribute'])) ?? named['default']);
  }
  const filter = name === 'map' ? undefined : findOwn(filters, toText(name));
  if (filter === undefined) throw failure(`the filter ${toText(name).slice(0, 40)} is not supported`);
  return items.map((item) =>
    run.chargeFor(filter(item, { run, positional: run.chargeFor(list), named: run.chargeFor(named) })),
  );
}

/** Implements `max` (`sign` 1) and `min` (`sign` -1). */
function minOrMax(sign: number): Callable {
  return (value, call) => {
    const items = call.positional.length > 0 ? [value, ...call.positional] : Array.isArray(value) ? value : [];
    return items.reduce(
      (best: unknown, item) => (sign * compare(item, call.run.chargeFor(best)) > 0 ? item : best),
      items[0],
    );
  };
}

function toObject(pairs: unknown, { named }: Call): object {
  const entries = Array.isArray(pairs) ? pairs : hasFields(pairs) ? Object.entries(pairs) : [];
  return {
    ...Object.fromEntries(entries.map((pair) => [toText(findMember(pair, 0)), findMember(pair, 1)])),
    ...named,
  };
}

function range(first: unknown, { run, positional: [second, third = 1] }: Call): readonly number[] {
  const [from, to, step] = [second === undefined ? 0 : toNumber(first), toNumber(second ?? first), toNumber(third)];
  const length = Math.max(0, Math.ceil((to - from) / step));
  if (Number.isNaN(length)) throw failure('range() needs numbers');
  run.charge(length);
  return Array.from({ length }, (_, at) => from + at * step);
}

/** The cost of parsing or formatting a date, in steps. */
const timeSteps = 16;

function toTimeMs(value: unknown, run: Run): number {
  run.charge(timeSteps);
  // A number is a Unix time in seconds. Templates represent times as ISO 8601 strings.
  return findIsoTimeMs(toText(value)) ?? toNumber(value) * 1000;
}

function writeTime(timeMs: number, run: Run): string | undefined {
  run.charge(timeSteps);
  return timeToValue(timeMs);
}

const toTime: Callable = (value, call) => orDefault(writeTime(toTimeMs(value, call.run), call.run), call);
const capitalize = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1).toLowerCase();
const sum = (items: readonly unknown[]): number => items.reduce((total: number, item) => total + toNumber(item), 0);
const toJsonText: Callable = (value) => (value === undefined ? undefined : JSON.stringify(value));
const length: Callable = (value) =>
  typeof value === 'string' ? value.length : value === undefined ? undefined : toList(value).length;
const pairsOf: Callable = (value) => (hasFields(value) ? Object.entries(value) : undefined);
const isNumber = (value: unknown): boolean => findNumber(value) !== undefined;

/** Filters that are also string methods. */
const stringFilters: Readonly<Record<string, Callable>> = {
  lower: stringBuiltIn((text) => text.toLowerCase()),
  upper: stringBuiltIn((text) => text.toUpperCase()),
  capitalize: stringBuiltIn(capitalize),
  title: perCharacterBuiltIn((text) => text.replaceAll(/\p{L}+/gu, capitalize)),
  replace: stringBuiltIn((text, { run, positional: [from, to, splitsMax = -1] }) =>
    join(split(text, { run, positional: [toText(from), splitsMax], named: {} }), toText(to), run),
  ),
};

/** Filters that are also functions. */
const conversions: Readonly<Record<string, Callable>> = {
  float: (value, call) => orDefault(findNumber(toNumber(value)), call),
  int: toInteger,
  bool: toBoolean,
  is_number: isNumber,
  min: minOrMax(-1),
  max: minOrMax(1),
  sqrt: (value) => findNumber(Math.sqrt(toNumber(value))),
  log: (value, { positional: [base = Math.E] }) => findNumber(Math.log(toNumber(value)) / Math.log(toNumber(base))),
  iif: (value, { positional: [whenTrue = true, otherwise = false] }) => (isTrue(value) ? whenTrue : otherwise),
  as_datetime: toTime,
  as_local: toTime,
  as_timestamp: (value, call) => orDefault(findNumber(toTimeMs(value, call.run) / 1000), call),
};

/** The filters of Jinja and of Home Assistant that need no state of Home Assistant. */
export const filters: Readonly<Record<string, Callable>> = {
  ...stringFilters,
  ...conversions,
  round,
  abs: (value) => findNumber(Math.abs(toNumber(value))),
  multiply: operatorToFilter(calculate((left, right) => left * right)),
  add: operatorToFilter(calculate((left, right) => left + right)),
  bitwise_and: bitwise((left, right) => left & right),
  bitwise_or: bitwise((left, right) => left | right),
  default: useDefault,
  d: useDefault,
  is_defined: (value) => value,
  string: stringBuiltIn((text) => text),
  trim: strip('both'),
  truncate: stringBuiltIn(truncate),
  format: perCharacterBuiltIn((text, { run, positional: list }) => formatWithPercent(run, text, list)),
  tojson: toJsonText,
  to_json: toJsonText,
  from_json: stringBuiltIn(fromJson),
  length,
  count: length,
  items: pairsOf,
  list: listBuiltIn((items) => items),
  first: listBuiltIn((items) => items[0]),
  last: listBuiltIn((items) => items.at(-1)),
  sum: listBuiltIn((items) => findNumber(sum(items))),
  average: listBuiltIn((items) => findNumber(sum(items) / items.length)),
  join: listBuiltIn((items, { run, positional: list }) => join(items, toText(list[0]), run)),
  map: listBuiltIn(map),
  select: selectFilter(true, false),
  reject: selectFilter(false, false),
  selectattr: selectFilter(true, true),
  rejectattr: selectFilter(false, true),
  regex_findall: stringBuiltIn(findAll),
  regex_findall_index: stringBuiltIn((text, call) =>
    findMember(findAll(text, call), getArgument(call, 1, 'index') ?? 0),
  ),
  regex_match: stringBuiltIn((text, call) => findFirstMatchOffset(text, call) === 0),
  regex_search: stringBuiltIn((text, call) => findFirstMatchOffset(text, call) !== undefined),
  regex_replace: stringBuiltIn(replaceMatches),
  timestamp_utc: toTime,
  timestamp_local: toTime,
  timestamp_custom: (value, { run, positional: [form = '%Y-%m-%d %H:%M:%S'] }) => {
    run.charge(toText(form).length / 4);
    const time = writeTime(toTimeMs(value, run), run);
    return time && formatTime(time, toText(form));
  },
};

/** The methods of strings, objects and times. */
export const methods: Readonly<Record<string, Callable>> = {
  ...stringFilters,
  get: (value, { positional: [key, otherwise = null] }) => {
    const found = findMember(value, key);
    return found === undefined && value !== undefined ? otherwise : found;
  },
  keys: (value) => (hasFields(value) ? Object.keys(value) : undefined),
  values: (value) => (hasFields(value) ? Object.values(value) : undefined),
  items: pairsOf,
  split: stringBuiltIn(split),
  strip: strip('both'),
  lstrip: strip('start'),
  rstrip: strip('end'),
  startswith: stringBuiltIn((text, { positional: list }) =>
    list.flat().some((start) => text.startsWith(toText(start))),
  ),
  endswith: stringBuiltIn((text, { positional: list }) => list.flat().some((end) => text.endsWith(toText(end)))),
  find: stringBuiltIn((text, { positional: list }) => text.indexOf(toSearchString(list[0]))),
  isdigit: stringBuiltIn((text) => /^\d+$/.test(text)),
  join: stringBuiltIn((text, { run, positional: list }) => join(toList(list[0]), text, run)),
  format: perCharacterBuiltIn((text, { run, positional: list }) => formatWithBraces(run, text, list)),
  strftime: perCharacterBuiltIn((time, { positional: list }) => formatTime(time, toText(list[0]))),
  isoformat: (time) => time,
  timestamp: (time, { run }) => findNumber(toTimeMs(time, run) / 1000),
};

const now: Callable = (_value, { run }) => writeTime(run.nowMs, run);

/** The global functions. */
export const functions: Readonly<Record<string, Callable>> = {
  ...conversions,
  now,
  utcnow: now,
  range,
  dict: toObject,
  // Zigbee2MQTT calls this with a list of pairs, and expects the same result as from `dict`.
  'dict.from_keys': toObject,
  zip: listBuiltIn((items, { positional: list }) => {
    const others = toList(list[0]);
    return items.slice(0, others.length).map((item, at) => [item, others[at]]);
  }),
  namespace: (value, call) => {
    const namespace = toObject(value, call);
    call.run.namespaces.add(namespace);
    return namespace;
  },
};

const testNames = { eq: '==', equalto: '==', ne: '!=', lt: '<', le: '<=', gt: '>', ge: '>=' };

/** The tests that can follow `is`. */
export const tests: Readonly<Record<string, Operator>> = {
  ...comparisons,
  ...Object.fromEntries(
    Object.entries(testNames).map(([name, sign]): [string, Operator] => [name, (a, b) => comparisons[sign]?.(a, b)]),
  ),
  defined: (value) => value !== undefined,
  undefined: (value) => value === undefined,
  none: (value) => value === null,
  true: (value) => value === true,
  false: (value) => value === false,
  boolean: (value) => typeof value === 'boolean',
  number: (value) => typeof value === 'number',
  integer: (value) => Number.isInteger(value),
  string: (value) => typeof value === 'string',
  mapping: hasFields,
  list: (value) => Array.isArray(value),
  iterable: (value) => typeof value === 'string' || (typeof value === 'object' && value !== null),
  is_number: isNumber,
  odd: (value) => Math.abs(toNumber(value) % 2) === 1,
  even: (value) => toNumber(value) % 2 === 0,
};
