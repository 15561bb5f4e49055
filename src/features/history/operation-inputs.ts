/**
 * The input fields of the `scalebus readings` and `scalebus timeline` commands and of their HTTP endpoints, and the
 * functions that convert them to requests of the history service and apply the caller's permissions.
 */
import { choice, list } from '../../config/kinds.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { isLongInteger } from '../../base/parse-json.ts';
import { hasFields } from '../../base/value-paths.ts';
import { aggregateNames, entryKinds, fills } from './method-options.ts';
import { readPairs } from '../../host/commands/read-pairs.ts';
import {
  positiveInteger,
  anyText,
  flag,
  instant,
  optional,
  pairs as pairsOf,
  toggle,
  unchecked,
} from '../../host/operations/inputs.ts';
import type { Requester, PermissionHolder } from '../../host/operations/operation-request.ts';
import type { HistoryAggregate, HistoryEntryKind, HistoryQuery, HistorySelection, HistoryWrittenPoint } from './api.ts';
import { isLong, isTooHeavy } from './intake/reading-limits.ts';
import type { ScopedInput } from './wires.ts';

const strings = list(anyText, { max: 1000 });

/** The inputs that choose devices and times. */
export const rangeInputs = {
  device: flag('--device <PRODUCT/ID>', 'only this device; can be repeated', strings),
  product: flag('--product <NAME>', 'only devices of this product'),
  label: flag('--label <NAME=VALUE>', 'only devices with this label; can be repeated', strings),
  parent: flag('--parent <DEVICE>', 'only devices behind this one'),
  from: flag('--from <TIME>', 'a date, or a duration before now such as 2h; one hour before the end by default'),
  to: flag('--to <TIME>', 'the end, which is not included; now by default'),
  zone: flag('--zone <NAME>', 'the time zone of dates and periods, such as Europe/Berlin; UTC by default'),
  history: flag('--history <NAME>', 'read this history, such as the one that a product had before'),
};

/** The inputs that choose readings. */
export const selectionInputs = {
  ...rangeInputs,
  property: flag('--property <PATH>', 'only this property, such as motor.speed; can be repeated', strings),
};

/** The inputs of a query for aggregates. */
export const queryInputs = {
  ...selectionInputs,
  every: flag(
    '--every <PERIOD>',
    'a duration such as 5m, or day, week or month; the whole range by default',
    unchecked<NonNullable<HistoryQuery['every']>>(anyText),
  ),
  aggregate: flag(
    '--aggregate <NAME>',
    `${aggregateNames.join(', ')}; mean by default; can be repeated`,
    list(choice(aggregateNames)),
  ),
  by: flag(
    '--by <GROUP>',
    'one series for each device, for all, or for each value of label:NAME',
    unchecked<NonNullable<HistoryQuery['by']>>(anyText),
  ),
  fill: flag('--fill <WAY>', `how to fill a period without readings: ${fills.join(', ')}`, choice(fills)),
  state: flag('--state <VALUE>', 'the value whose time hoursInState counts; true and all numbers but 0 by default'),
};

/** The inputs that choose timeline entries: events, commands, connects and alarms. */
export const entryInputs = {
  ...rangeInputs,
  kind: flag('--kind <KIND>', `${entryKinds.join(', ')}; all by default; can be repeated`, list(choice(entryKinds))),
  name: flag('--name <NAME>', 'only this event, command or rule'),
};

const correctionInputs = {
  history: flag('--history <NAME>', 'change this history, such as the one that a product had before'),
  dryRun: flag('--dry-run', 'count the readings, and change nothing', toggle),
};

/** The inputs that choose readings to delete. */
export const removedRangeInputs = {
  time: flag('--time <TIME>', 'the time of one reading, instead of a range', instant),
  from: flag('--from <TIME>', 'a date, or a duration before now such as 2h', instant),
  to: flag('--to <TIME>', 'the end, which is not included', instant),
  zone: flag('--zone <NAME>', 'the time zone of dates, such as Europe/Berlin; UTC by default'),
  property: selectionInputs.property,
  ...correctionInputs,
};

/** The inputs of `readings mv`, which moves the history of one device to another. */
export const moveInputs = {
  meter: flag(
    '--meter <PATH>',
    'this meter was replaced, so the step between the two does not count as consumption; can be repeated',
    strings,
  ),
  merge: flag('--merge', 'allow the readings of the two devices to overlap in time', toggle),
  ...correctionInputs,
};

/** The inputs that say how a file is read. */
export const importInputs = {
  dryRun: flag('--dry-run', 'check every row, and store nothing', toggle),
  device: flag('--device <PRODUCT/ID>', 'the device of rows that specify none'),
  product: flag('--product <NAME>', 'the product of rows that specify none'),
  zone: flag('--zone <NAME>', 'the time zone of times that specify none, such as Europe/Berlin'),
  timeColumn: flag(
    '--time-column <TITLE>',
    'the column with the time; repeat it for a date and a time of day; found by its cells by default',
    list(anyText, { max: 2 }),
  ),
  rename: flag(
    '--rename <TITLE=NAME>',
    'read a column as device, property, value or another property; can be repeated',
    pairsOf('column'),
  ),
  prefixColumn: flag(
    '--prefix-column <TITLE>',
    'put the cells of a column before the names of the properties, such as a measurement or tag of InfluxDB; can be repeated',
    list(anyText, { max: 100 }),
  ),
  skipColumn: flag('--skip-column <TITLE>', 'ignore a column; can be repeated', list(anyText, { max: 1000 })),
  unit: flag(
    '--unit <PROPERTY=UNIT>',
    'read cells such as 950 W and 1.2 kW as numbers in this unit; can be repeated',
    pairsOf('property'),
  ),
  dateFormat: flag(
    '--date-format <FORMAT>',
    'the order dmy, mdy or ymd, or days1900 or days1904 for the serial numbers of a spreadsheet',
    choice(['dmy', 'mdy', 'ymd', 'days1900', 'days1904']),
  ),
  repeatedHour: flag(
    '--repeated-hour <WHICH>',
    'first or second: which occurrence of a repeated daylight saving hour to use, if the row order is ambiguous',
    choice(['first', 'second']),
  ),
  delimiter: flag('--delimiter <TEXT>', 'cell delimiter; detected from the header by default'),
  sheet: flag('--sheet <NAME>', 'the sheet of a workbook that has several'),
  decimalComma: flag('--decimal-comma', 'numbers are written as 1.234,5', toggle),
  decimalPoint: flag('--decimal-point', 'numbers are written as 1,234.5', toggle),
};

/** Renames the repeatable flag `property` to `properties`, like `toQuery`. */
export function toRemovedRange<Input extends Pick<RepeatableFlags, 'property'>>({
  property,
  ...rest
}: Input): Omit<Input, 'property'> & Pick<QueryLists, 'properties'> {
  return { ...rest, ...withoutUndefined({ properties: unlessEmpty(property) }) };
}

/** Renames the repeatable flag `meter` to `meters`, like `toQuery`. */
export function toMove<Input extends { readonly meter?: readonly string[] }>({
  meter = [],
  ...rest
}: Input): Omit<Input, 'meter'> & { readonly meters: readonly string[] } {
  return { ...rest, meters: meter };
}

/** The inputs of a page. */
export const pageInputs = {
  after: optional('next of the page before'),
  limit: optional('maximum number of items, up to 10000; 1000 by default', positiveInteger),
};

/** The repeatable flags under their singular names. */
interface RepeatableFlags {
  readonly device?: readonly string[];
  readonly label?: readonly string[];
  readonly property?: readonly string[];
  readonly aggregate?: readonly HistoryAggregate[];
  readonly kind?: readonly HistoryEntryKind[];
}

type QueryLists = Pick<HistorySelection, 'devices' | 'labels' | 'properties'> & Pick<HistoryQuery, 'aggregates'>;

/**
 * Converts flags or URL parameters to a query. Repeatable ones have singular names, which become the plural fields of
 * the query.
 */
export function toQuery<Input extends RepeatableFlags>(
  input: Input,
): Omit<Input, keyof RepeatableFlags> & QueryLists & { readonly kinds?: readonly HistoryEntryKind[] } {
  const { device, label, property, aggregate, kind, ...rest } = input;
  const lists = withoutUndefined({
    devices: unlessEmpty(device),
    labels: unlessEmpty(label) && readLabels(label ?? []),
    properties: unlessEmpty(property),
    aggregates: unlessEmpty(aggregate),
    kinds: unlessEmpty(kind),
  });
  return { ...rest, ...lists };
}

/** Sets the scope of an input to the devices that the caller may access. A scope in the input itself is overwritten. */
export function inScope<Input>(input: Input, { deviceScope }: Requester): Input & ScopedInput<object> {
  return { ...input, scope: deviceScope };
}

/**
 * Applies the separate permission for alarms. Without it, alarms are omitted, or the query is refused if it names them.
 */
export function withAllowedKinds<Input extends { readonly kinds?: readonly HistoryEntryKind[] | undefined }>(
  input: Input,
  caller: PermissionHolder,
): Input {
  if (caller.allows('view', 'alarms')) return input;
  const { kinds = entryKinds.filter((kind) => kind !== 'alarm') } = input;
  // Accept only the exact words, because the service ignores letter case, which could bypass the check below.
  if (!Array.isArray(kinds) || kinds.some((kind) => !entryKinds.includes(kind))) {
    throw new ClusterError('invalid-options', `kinds: give a list of ${entryKinds.join(', ')}`);
  }
  if (kinds.includes('alarm')) caller.require('view', 'alarms');
  return { ...input, kinds };
}

/**
 * Converts the strings in which JSON carries large integers to `bigint`, so that meters still count as numbers. The
 * points are not validated yet, so invalid ones are left unchanged.
 */
export function withLongIntegers(points: readonly HistoryWrittenPoint[]): readonly HistoryWrittenPoint[] {
  if (!Array.isArray(points)) return points;
  return points.map((point: HistoryWrittenPoint) => {
    const properties = readField(point, 'properties');
    // Properties that take too much heap (`isTooHeavy`) are rejected later, so they are not worth copying.
    if (!hasFields(properties) || isTooHeavy(properties)) return point;
    // Copy only if needed, because each new property name in a copy creates a hidden class in V8.
    if (Object.values(properties).every((value) => findLong(value) === undefined)) return point;
    const pairs = Object.entries(point.properties).map(([path, value]) => [path, findLong(value) ?? value] as const);
    return { ...point, properties: Object.fromEntries(pairs) };
  });
}

/** Parses a string that is a 64-bit integer, which has at most 20 characters. */
function findLong(value: unknown): bigint | undefined {
  if (typeof value !== 'string' || value.length > 20 || !isLongInteger(value)) return undefined;
  return isLong(BigInt(value)) ? BigInt(value) : undefined;
}

/**
 * Parses `NAME=VALUE` pairs, and refuses two values for one label. The user would expect either value to match, but
 * only the last one would count.
 */
function readLabels(pairs: readonly string[]): Readonly<Record<string, string>> {
  const labels = readPairs(pairs, 'label');
  if (Object.keys(labels).length === new Set(pairs).size) return labels;
  throw new ClusterError('invalid-options', 'label: all must match, so give one value for each, or ask by label:NAME');
}

function unlessEmpty<Item>(items: readonly Item[] | undefined): readonly Item[] | undefined {
  return items?.length === 0 ? undefined : items;
}
