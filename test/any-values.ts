/** Generates values of every kind that a program may send, and says what must arrive for them. */
import assert from 'node:assert/strict';
import { inspect } from 'node:util';
import { Decimal } from 'decimal.js';
import * as fc from 'fast-check';
import { readField } from '../src/base/errors.ts';

class Dto {
  describe(): string {
    return 'a row';
  }
}

class Secret {
  readonly #cents = 5;

  cents(): number {
    return this.#cents;
  }
}

class Money {
  readonly currency = 'EUR';
  readonly #cents = 5;

  get cents(): number {
    return this.#cents;
  }
}

class Samples extends Int16Array {}
class Index extends Map<unknown, unknown> {}

function createCycle(): object {
  const order = { lines: new Array<object>() };
  order.lines.push({ order });
  return order;
}

/** Values that would arrive as something else. */
export const refusedValues: readonly unknown[] = [
  new Decimal('0.1'),
  new Secret(),
  new Money(),
  new URLSearchParams('a=1'),
  /a/g,
  new RangeError('too few'),
  new WeakMap(),
  Object(5),
  Symbol('a'),
  2n ** 9000n,
  [(): number => 1],
  { toJSON: (): string => 'a' },
  JSON.parse('{"__proto__":1}'),
  createCycle(),
];

const instant = fc.bigInt(-(10n ** 21n), 10n ** 21n).map((ns) => new Temporal.Instant(ns));
const zoned = fc
  .tuple(
    fc.bigInt(-(4n * 10n ** 18n), 4n * 10n ** 18n),
    fc.constantFrom('UTC', 'Europe/Berlin', 'Africa/Monrovia', '+05:45'),
    fc.constantFrom('iso8601', 'hebrew', 'japanese'),
  )
  .map(([ns, zone, calendar]) => new Temporal.ZonedDateTime(ns, zone, calendar));
const temporal = fc.oneof(
  instant,
  zoned,
  zoned.map((time) => time.toPlainDateTime()),
  zoned.map((time) => time.toPlainDate()),
  zoned.map((time) => time.toPlainTime()),
  zoned.map((time) => time.toPlainDate().toPlainYearMonth()),
  zoned.map((time) => time.toPlainDate().toPlainMonthDay()),
  fc.array(fc.nat(5000), { maxLength: 10 }).map((fields) => new Temporal.Duration(...fields)),
);

const oddStrings = ['\ud800', 'a\udfffb', '\ufeffa', `\ufeff${'é€'.repeat(40)}`, `${'a'.repeat(70)}\ud83d`, '"\\\0'];
const text = fc.oneof(fc.string({ unit: 'binary' }), fc.string(), fc.constantFrom(...oddStrings));
const key = fc.constantFrom('a', 'b', '7', '', 'constructor', 'hasOwnProperty', 'toJSON', ...oddStrings);

const bytes = fc.oneof(
  fc.uint8Array(),
  fc.uint8Array().map((array) => Buffer.from(array)),
  fc.uint8Array().map((array) => array.buffer),
  fc.uint8Array({ minLength: 2 }).map((array) => new DataView(array.buffer, 1)),
  fc.int16Array({ minLength: 1 }).map((array) => array.subarray(1)),
  fc.int16Array().map((array) => new Samples(array)),
  fc.float64Array(),
  fc.float32Array().map((array) => new Float16Array(array)),
  fc.bigInt64Array(),
  fc.uint8ClampedArray(),
);

const leaf: fc.Arbitrary<unknown> = fc.oneof(
  fc.constantFrom(-0, 0, Number.NaN, -Infinity, null, undefined, true, 2 ** 53, -(2 ** 31), 2 ** 32),
  fc.oneof(fc.integer(), fc.double()),
  fc.oneof(fc.bigInt(), fc.constantFrom(0n, 2n ** 63n, -(2n ** 63n) - 1n, 2n ** 64n, 1n - 2n ** 8000n)),
  text,
  fc.oneof(fc.date(), fc.constantFrom(new Date(Number.NaN), new Date(-1), new Date(2 ** 32 * 1000))),
  { arbitrary: temporal, weight: 2 },
  fc.constant(new URL('https://example.com/a b?c=€#d')),
  bytes,
);

function withHole(items: unknown[]): unknown[] {
  items.length += 2;
  return items;
}

const { value } = fc.letrec<{ value: unknown }>((tie) => {
  const items = fc.array(tie('value'), { maxLength: 3 });
  const fields = fc.array(fc.tuple(key, tie('value')), { maxLength: 3 }).map((all) => Object.fromEntries(all));
  const entries = fc.array(fc.tuple(tie('value'), tie('value')), { maxLength: 2 });
  return {
    value: fc.oneof(
      { maxDepth: 3 },
      { arbitrary: leaf, weight: 6 },
      { arbitrary: fields, weight: 3 },
      items,
      items.map((all) => withHole([...all])),
      items.map((all) => new Set(all)),
      fc.oneof(
        entries.map((all) => new Map(all)),
        entries.map((all) => new Index(all)),
      ),
      fields.map((all): unknown => Object.setPrototypeOf({ ...all }, null)),
      tie('value').map((field) => Object.assign(new Dto(), { field })),
    ),
  };
});

/** A value that must arrive as it is. */
export const exactValue: fc.Arbitrary<unknown> = value.filter((one) => one !== undefined);

/** A value to send, and whether that must fail. */
export interface Sample {
  readonly value: unknown;
  readonly isRefused: boolean;
}

export const anySample: fc.Arbitrary<Sample> = fc.oneof(
  { arbitrary: exactValue.map((one) => ({ value: one, isRefused: false })), weight: 6 },
  fc
    .tuple(value, fc.constantFrom(...refusedValues))
    .map(([good, bad]) => ({ value: { good, lines: [bad] }, isRefused: true })),
);

/** Checks the outcome of a sample: the value that has arrived, or an error. */
export function assertOutcome({ value: sent, isRefused }: Sample, outcome: unknown): void {
  if (!isRefused) {
    assertArrived(sent, outcome);
    return;
  }
  assert.equal(readField(outcome, 'code'), 'invalid-value', inspect({ sent, outcome }, { depth: 4 }));
  assert.match(String(readField(outcome, 'message')), /lines\[0\].*; \w+/);
}

export function assertArrived(sent: unknown, received: unknown): void {
  assert.deepEqual(toComparable(received), toComparable(sent));
}

/** `deepEqual` sees nothing inside a value of Temporal, and ignores the order of keys and entries. */
function toComparable(one: unknown): unknown {
  if (typeof one !== 'object' || one === null) return one;
  const tag = Object.prototype.toString.call(one);
  if (one instanceof Temporal.Duration) return [tag, one.toString(), one.seconds, one.milliseconds, one.microseconds];
  if (one instanceof Temporal.ZonedDateTime) return [tag, one.toString(), one.epochNanoseconds];
  if (tag.includes('Temporal') || one instanceof URL) return [tag, JSON.stringify(one)];
  if (one instanceof Date) return [tag, one.getTime()];
  if (one instanceof ArrayBuffer) return [tag, ...new Uint8Array(one)];
  if (one instanceof DataView) return [tag, ...new Uint8Array(one.buffer, one.byteOffset, one.byteLength)];
  if (Array.isArray(one)) return one.map(toComparable);
  if (isIterable(one)) return [tag, Buffer.isBuffer(one), ...Array.from(one, toComparable)];
  return [tag, ...Object.entries(one).map(toComparable)];
}

function isIterable(one: object): one is Iterable<unknown> {
  return Symbol.iterator in one;
}
