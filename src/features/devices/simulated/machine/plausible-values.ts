/**
 * Generates realistic values for simulated devices from the model of their product. A number starts within a range that
 * is typical for its unit or name, such as 18 to 26 for a temperature, and then drifts slowly within it.
 */
import { drawUnit, findRandom, type Random } from '../../../../base/random.ts';
import type { ValueModel } from '../../api/product.ts';

/** Inputs for generating values. */
export interface ValueSource {
  readonly random: Random;
  readonly wallMs: number;
}

/** The range in which a simulated number moves. */
interface Band {
  readonly low: number;
  readonly high: number;
  /** Whether the value is a counter, which never decreases. */
  readonly grows: boolean;
}

/**
 * Typical ranges, selected by the unit or else by a word in the name. The first matching row wins. `/^$/` means that
 * the row is not selected by that column.
 */
const typicalBands: readonly (readonly [name: RegExp, unit: RegExp, low: number, high: number, grows?: true])[] = [
  [/energy|total|count$|counter|uptime/i, /^k?Wh$/i, 100, 10_000, true],
  [/humid/i, /^%RH$/i, 35, 65],
  [/^$/, /^(°F|\[degF\]|degreeFahrenheit)$/, 64, 79],
  [/temp/i, /^(Cel|°C|℃|celsiusDegrees|degreeCelsius)$/, 18, 26],
  [/batt/i, /^$/, 60, 100],
  [/volt/i, /^V$/, 225, 235],
  [/current/i, /^A$/, 1, 10],
  [/power/i, /^W$/, 200, 2000],
  [/freq/i, /^Hz$/, 49.9, 50.1],
  [/^$/, /^bar$/, 1, 3],
  [/pressure/i, /^hPa$/, 990, 1030],
  [/rssi/i, /^dBm$/, -90, -50],
  [/co2/i, /^ppm$/, 420, 1000],
  [/^lat(itude)?$/i, /^$/, 48, 48.1],
  [/^(lon|lng|longitude)$/i, /^$/, 11.5, 11.6],
];

/** A boolean or enum changes on average once in this many reports. */
const reportsPerChange = 20;
/** Maximum change of a number in one report, as a fraction of its range. */
const stepShare = 0.03;
/** Nesting depth from which a list has only one item, so that deeply nested models still yield small values. */
const wideDepthMax = 2;
/** Bound on the limits of a range, so that its width is finite. */
const numberMax = 1e300;

const bands = new WeakMap<ValueModel, Map<string, Band>>();

/** Generates a random value that the model accepts, or `undefined` if it accepts none. */
export function drawValue(name: string, model: ValueModel, source: ValueSource, depth = 0): unknown {
  const { type, oneOf, items, lengthMax = Infinity } = model;
  const { random } = source;
  if (oneOf !== undefined) {
    return findRandom(
      random,
      oneOf.filter((choice) => acceptsPlain(model, choice)),
    );
  }
  if (type === 'boolean') return random.below(2) === 1;
  if (type === 'time') return source.wallMs;
  if (type === 'text') return `${name}-${random.below(1000)}`.slice(0, lengthMax);
  if (type === 'object') return drawObject(model, source, depth);
  if (type === 'list') {
    const length = Math.min(lengthMax, depth < wideDepthMax ? 3 : 1);
    const drawn = Array.from({ length }, () => drawValue(name, items ?? anyNumber, source, depth + 1));
    return drawn.filter((item) => item !== undefined);
  }
  const band = bandOf(name, model);
  return findNumber(band.low + (band.high - band.low) * drawUnit(random), band, model);
}

/**
 * Returns the value for the next report. Numbers move a little, and booleans and enums change rarely. Strings and
 * writable properties stay the same.
 */
export function driftValue(name: string, model: ValueModel, value: unknown, source: ValueSource): unknown {
  const { type } = model;
  const { random } = source;
  if (model.write === true) return value;
  if (model.oneOf !== undefined || type === 'boolean') {
    return random.below(reportsPerChange) === 0 ? drawValue(name, model, source) : value;
  }
  if (type === 'time') return source.wallMs;
  if (typeof value === 'number') {
    const band = bandOf(name, model);
    const stepMax = Math.max((band.high - band.low) * stepShare, type === 'integer' ? 1 : 0);
    if (band.grows) return findNumber(value + Math.min(stepMax, 1) * drawUnit(random), band, model);
    const moved = value + stepMax * (2 * drawUnit(random) - 1);
    return findNumber(Math.min(band.high, Math.max(band.low, moved)), band, model);
  }
  if (Array.isArray(value)) return value.map((item) => driftValue(name, model.items ?? anyNumber, item, source));
  if (typeof value !== 'object' || value === null) return value;
  const fieldModels = new Map(fieldsOf(model));
  return Object.fromEntries(
    Object.entries(value).map(([key, part]) => [key, driftValue(key, fieldModels.get(key) ?? anyNumber, part, source)]),
  );
}

/** Whether the model accepts a string, number or boolean without conversion. */
export function acceptsPlain(model: ValueModel, value: string | number | boolean): boolean {
  const { type, min = -Infinity, max = Infinity, lengthMax = Infinity, oneOf } = model;
  if (oneOf?.includes(value) === false) return false;
  if (type === 'any') return true;
  if (typeof value === 'string') return type === 'text' && value.length <= lengthMax;
  if (typeof value === 'boolean') return type === 'boolean';
  return (type === 'number' || (type === 'integer' && Number.isInteger(value))) && value >= min && value <= max;
}

const anyNumber: ValueModel = { type: 'number' };

/** The fields to generate for an object. One with arbitrary keys (`items`) gets a single field. */
function fieldsOf({ fields, items }: ValueModel): readonly (readonly [string, ValueModel])[] {
  if (fields !== undefined) return Object.entries(fields);
  return items === undefined ? [] : [['first', items]];
}

function drawObject(model: ValueModel, source: ValueSource, depth: number): unknown {
  const drawn: [string, unknown][] = [];
  for (const [name, field] of fieldsOf(model)) {
    const value = drawValue(name, field, source, depth + 1);
    if (value !== undefined) drawn.push([name, value]);
    else if (field.required === true) return undefined;
  }
  return Object.fromEntries(drawn);
}

/** The nearest number that the model accepts, with as few digits as a sensor would send. */
function findNumber(
  target: number,
  { low, high, grows }: Band,
  { type, min = -Infinity, max = Infinity }: ValueModel,
): number | undefined {
  const isInteger = type === 'integer';
  const [lowerBound, upperBound] = isInteger ? [Math.ceil(min), Math.floor(max)] : [min, max];
  if (lowerBound > upperBound) return undefined;
  // Enough decimals for three significant digits of the range's width, and at least two for a counter.
  const decimals = Math.max(grows ? 2 : 0, Math.min(12, 2 - Math.floor(Math.log10(high - low))));
  const rounded = Number(target.toFixed(isInteger ? 0 : decimals));
  // Adding 0 turns -0 into 0.
  return Math.min(upperBound, Math.max(lowerBound, rounded)) + 0;
}

function bandOf(name: string, model: ValueModel): Band {
  let byName = bands.get(model);
  if (byName === undefined) bands.set(model, (byName = new Map<string, Band>()));
  let band = byName.get(name);
  if (band === undefined) byName.set(name, (band = chooseBand(name, model)));
  return band;
}

/**
 * Uses the typical range if it fits the model's limits. Otherwise it takes the middle half between two limits, or a
 * range of 100 next to a single limit.
 */
function chooseBand(name: string, { unit, min = -Infinity, max = Infinity }: ValueModel): Band {
  const typical =
    typicalBands.find(([, units]) => unit !== undefined && unit !== '' && units.test(unit)) ??
    typicalBands.find(([names]) => names.test(name));
  const [, , low = 0, high = 100, grows = false] = typical ?? [];
  const hasBothLimits = Number.isFinite(min) && Number.isFinite(max);
  if (low >= min && high <= max && (typical !== undefined || !hasBothLimits)) return { low, high, grows };
  const [lowerBound, upperBound] = [Math.max(min, -numberMax), Math.min(max, numberMax)];
  if (hasBothLimits) {
    return { low: lowerBound + (upperBound - lowerBound) / 4, high: upperBound - (upperBound - lowerBound) / 4, grows };
  }
  return Number.isFinite(min)
    ? { low: lowerBound, high: lowerBound + 100, grows }
    : { low: upperBound - 100, high: upperBound, grows };
}
