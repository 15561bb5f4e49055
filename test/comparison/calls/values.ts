/** The values of generated calls, and a JSON form of them in which no type is lost. */
import assert from 'node:assert/strict';
import { isPlainObject } from '../../../src/base/data.ts';
import type { Random } from '../../../src/base/random.ts';

/** Like the `Decimal` of an ORM. */
export class Money {
  readonly #cents: number;

  constructor(cents: number) {
    this.#cents = cents;
  }

  toJSON(): string {
    return (this.#cents / 100).toFixed(2);
  }
}

/** Like an entity of an ORM, which has no `toJSON`. */
class Row {
  readonly content: unknown;

  constructor(content: unknown) {
    this.content = content;
  }
}

/** An entity that hides a field. */
class User {
  readonly profile: unknown;
  readonly hash = 'secret';

  constructor(profile: unknown) {
    this.profile = profile;
  }

  toJSON(): unknown {
    return { profile: this.profile };
  }
}

export function pick<Item>(random: Random, items: readonly Item[]): Item {
  const [item] = items.slice(random.below(items.length));
  return item ?? assert.fail('an item is missing');
}

type Draw = (random: Random) => unknown;

const constants = [undefined, null, true, false, 0, -1.5, 2 ** 40, 1e21, NaN, Infinity, '', 'tea', 'é"\n\u2028😀'];

const leaves: readonly Draw[] = [
  (random) => constants[random.below(constants.length)],
  (random) => constants[random.below(constants.length)],
  (random) => random.below(1000),
  (random) => 2n ** BigInt(random.below(70)),
  (random) => new Date(random.below(2 ** 31) * 100),
  (random) => Uint8Array.from({ length: random.below(5) }, () => random.below(256)),
  (random) => Buffer.from('tea'.repeat(random.below(3))),
  (random) => Uint8Array.of(random.below(256), 2).buffer,
  (random) => Int16Array.of(random.below(256), -2),
];

const containers: readonly ((parts: readonly unknown[]) => unknown)[] = [
  (parts) => parts,
  (parts) => Object.fromEntries(parts.map((part, at) => [`field${at}`, part])),
  (parts) => Object.fromEntries(parts.map((part, at) => [`field${at}`, part])),
  (parts) => new Map(parts.map((part, at) => [at, part])),
  (parts) => new Set(parts.map((part) => [part])),
  ([part]) => new Row(part),
  ([part]) => new User(part),
];

/** These are sent in fragments. Each is below 1 MiB as JSON. */
const bigValues: readonly Draw[] = [
  (random) => 'é'.repeat(20_000 + random.below(300_000)),
  (random) => new Uint8Array(20_000 + random.below(500_000)).fill(7),
  (random) => Array.from({ length: 5000 }, (_, at) => (at % 500 === 0 ? drawValue(random, 1) : at)),
  (random) => ({ value: 'x'.repeat(400_000), rest: drawValue(random, 1) }),
];

/** A value that other nodes can receive. */
export function drawValue(random: Random, depth = 0): unknown {
  if (depth === 0 && random.below(12) === 0) return pick(random, bigValues)(random);
  if (random.below(4) <= depth) return pick(random, leaves)(random);
  return pick(random, containers)(Array.from({ length: random.below(4) }, () => drawValue(random, depth + 1)));
}

/** A value that other nodes cannot receive. */
export function drawUnsendable(random: Random): unknown {
  const cycle: unknown[] = [];
  cycle.push(cycle);
  return { part: pick(random, [cycle, () => 1, /tea/, Symbol('tea')]) };
}

/** Converts a value to JSON. What JSON has no type for becomes `{ $type, data }`. */
export function describeValue(value: unknown, depth = 0): unknown {
  const describe = (part: unknown): unknown => describeValue(part, depth + 1);
  if (depth > 20) return 'a cycle';
  if (typeof value !== 'object' || value === null) return describePrimitive(value);
  if (Array.isArray(value)) return value.map(describe);
  if (value instanceof Date) return { $type: 'Date', data: value.toISOString() };
  if (value instanceof Map || value instanceof Set) {
    return { $type: value.constructor.name, data: describe([...value]) };
  }
  if (value instanceof Uint8Array || value instanceof ArrayBuffer) {
    return { $type: value.constructor.name, data: { base64: Buffer.from(new Uint8Array(value)).toString('base64') } };
  }
  const fields = Object.fromEntries(Object.entries(value).map(([name, part]) => [name, describe(part)]));
  if (ArrayBuffer.isView(value)) return { $type: value.constructor.name, data: fields };
  if (isPlainObject(value)) return fields;
  return {
    $type: 'instance',
    data: value instanceof Money || value instanceof User ? describe(value.toJSON()) : fields,
  };
}

function describePrimitive(value: unknown): unknown {
  if (typeof value === 'bigint') return { $type: 'bigint', data: String(value) };
  if (typeof value === 'number' && !Number.isFinite(value)) return { $type: String(value), data: null };
  const isJson = value === null || ['string', 'number', 'boolean'].includes(typeof value);
  return isJson ? value : { $type: typeof value, data: null };
}
