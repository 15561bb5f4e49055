/**
 * Reads SenML (RFC 8428), a standard format in which sensors send a pack, which is a list of measurements. A record has
 * a name `n`, a time `t` in seconds, a sum `s`, and a value: `v` for a number, `vs` for a string, `vb` for a boolean or
 * `vd` for data. The base fields `bn`, `bt`, `bv` and `bs` are added to the name, time, value and sum of that record
 * and the following ones.
 */
import { isRecord } from '../../../config/field-errors.ts';

/** The values of a pack that were measured at the same time. */
export interface SenmlReport {
  /** Time of the measurement, or `undefined` for now. */
  readonly timeMs: number | undefined;
  readonly properties: Readonly<Record<string, unknown>>;
}

type Fields = Readonly<Record<string, unknown>>;

const recordsMax = 10_000;
const timesMax = 1000;
/**
 * Maximum length of a resolved name. Each record repeats the base name, so without a limit a small pack could become
 * huge.
 */
const nameLengthMax = 256;
/** Times below this value are relative to now (RFC 8428, section 4.5.3). */
const absoluteS = 2 ** 28;

/** Field labels, in the order of their CBOR integer keys, starting at -6 (RFC 8428, section 6). */
const labels = ['bs', 'bv', 'bu', 'bt', 'bn', 'bver', 'n', 'u', 'v', 'vs', 'vb', 's', 't', 'ut', 'vd'];
const byNumber: ReadonlyMap<string, string> = new Map(labels.map((label, index) => [String(index - 6), label]));

/** Converts a SenML pack (RFC 8428) to reports, oldest first, or returns an error message. Units are ignored. */
export function readSenml(pack: unknown, nowMs: number): readonly SenmlReport[] | string {
  if (!Array.isArray(pack) || pack.length > recordsMax || !pack.every(isRecord)) {
    return `a pack of SenML is a list of up to ${recordsMax} objects`;
  }
  const records = pack.map(withLabels);
  const bases = new Set(records.flatMap(({ bn }) => (bn === undefined ? [] : [bn])));
  const byTime = new Map<number, [string, unknown][]>();
  let base: Fields = {};
  for (const record of records) {
    const error = findRecordError(record);
    if (error !== undefined) return error;
    base = toBase(base, record);
    const values = toValues(record, base, bases.size === 1);
    if (typeof values === 'string') return values;
    if (values.length === 0) continue;
    const timeS = Number(base['bt'] ?? 0) + Number(record['t'] ?? 0);
    const valuesAtTime = byTime.get(timeS) ?? [];
    valuesAtTime.push(...values);
    if (byTime.set(timeS, valuesAtTime).size > timesMax) return `a pack of SenML has at most ${timesMax} times`;
  }
  return [...byTime]
    .map(([timeS, values]) => ({
      timeMs: timeS === 0 ? undefined : Math.round(1000 * timeS + (timeS < absoluteS ? nowMs : 0)),
      properties: Object.fromEntries(values),
    }))
    .toSorted((one, other) => (one.timeMs ?? nowMs) - (other.timeMs ?? nowMs));
}

function withLabels(record: Fields): Fields {
  return Object.fromEntries(Object.entries(record).map(([key, value]) => [byNumber.get(key) ?? key, value]));
}

/** A base field applies until a later record overrides it. */
function toBase(before: Fields, record: Fields): Fields {
  const { bn = before['bn'], bt = before['bt'], bv = before['bv'], bs = before['bs'] } = record;
  return { bn, bt, bv, bs };
}

function findRecordError(record: Fields): string | undefined {
  // A label that ends with `_` is an extension that a reader must not ignore (RFC 8428, section 4.4).
  const mandatory = Object.keys(record).find((label) => label.endsWith('_'));
  if (mandatory !== undefined) {
    return `the SenML field ${mandatory.slice(0, 64)} must be understood, and is not known here`;
  }
  const isWrong = (label: string, type: string): boolean => label in record && typeof record[label] !== type;
  const wrong =
    ['bver', 'bt', 'bv', 'bs', 't'].find((label) => isWrong(label, 'number')) ??
    ['bn', 'n', 'vs', 'vd'].find((label) => isWrong(label, 'string'));
  if (wrong !== undefined) return `the SenML field ${wrong} has a wrong type`;
  return Number(record['bver'] ?? 10) > 10 ? 'SenML is read up to version 10' : undefined;
}

function toValues(record: Fields, { bn = '', bv, bs }: Fields, hasOneBase: boolean): [string, unknown][] | string {
  const { n = '', v, vs, vb, vd, s } = record;
  // Omit the base name if it is a single URN, which only identifies the device, as the path does already.
  const name = hasOneBase && n !== '' && String(bn).startsWith('urn:') ? String(n) : String(bn) + String(n);
  const found = [v === undefined ? (vs ?? vb ?? vd) : withBase(v, bv), withBase(s, bs)];
  const values = found.filter((value) => value !== undefined);
  if (values.length > 0 && (name === '' || name.length > nameLengthMax)) {
    return `a record of SenML needs a name of 1 to ${nameLengthMax} characters`;
  }
  // A record can have both a value and a sum. The sum then gets the suffix `_sum`.
  return values.map((value, index) => [index === 0 ? name : `${name}_sum`, value]);
}

/** Adds the base value and rounds the sum, because 0.1 + 0.2 would give 0.30000000000000004. */
function withBase(value: unknown, base: unknown): unknown {
  if (typeof value !== 'number' || typeof base !== 'number') return value;
  const sum = value + base;
  return Number.isInteger(sum) ? sum : Number(sum.toPrecision(15));
}
