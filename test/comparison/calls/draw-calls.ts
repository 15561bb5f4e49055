/** Generates calls: the contract, what the caller sends, what the handler does, and the way that the call takes. */
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { z } from 'zod';
import type { Random } from '../../../src/base/random.ts';
import { plainData } from '../../../src/index.ts';
import { drawUnsendable, drawValue, Money, pick } from './values.ts';
import { isPlainDataSchema } from '../../../src/cluster/rpc/plain-data.ts';

/** `forwarded` clients are connected to a node that does not serve the method. */
export const callers = ['local', 'remote', 'HTTP', 'forwarded HTTP', 'RSocket', 'forwarded RSocket'] as const;

export interface Way {
  readonly caller: (typeof callers)[number];
  readonly kind: 'unary' | 'stream';
}

/** How a handler ends, if it makes no call itself. */
export const endings = [
  'responds',
  'declared error',
  'ClusterError',
  'unavailable',
  'not executed',
  'bug',
  'refused connection',
  'thrown string',
  'hangs',
] as const;

/** What is served for a caller that has version 1.1.0 of the contract. */
const targets = ['no method', 'no service', 'older version', 'newer version', 'both versions', 'other major'] as const;

/** A value, with the schema that is applied to it. */
interface Checked {
  readonly value: unknown;
  readonly schema: StandardSchemaV1 | undefined;
  readonly isUnsendable?: boolean;
}

export interface GeneratedCall {
  /** Also the name of its service. Each call has its own, so that no rate limit hides its log lines. */
  readonly name: string;
  readonly way: Way;
  readonly target: (typeof targets)[number] | 'served';
  readonly input: Checked;
  readonly output: Checked;
  readonly ending: (typeof endings)[number];
  readonly style: 'synchronous' | 'asynchronous' | 'Observable';
  readonly isIdempotent: boolean;
  readonly timeoutMs: number | undefined;
  readonly tenant: string | undefined;
  /** The call that the handler makes, and whose result it returns. */
  readonly nested: GeneratedCall | undefined;
}

const order = z.object({ item: z.string(), count: z.int().min(1).default(1), note: z.string().optional() });
const when = z.union([z.date(), z.iso.datetime()]).transform((time) => new Date(time));

/** Each schema accepts the JSON form of its value too, as a schema for external clients must. */
const checkedValues: readonly ((random: Random) => Checked)[] = [
  (random) => ({ schema: plainData(), value: drawValue(random) }),
  (random) => ({ schema: order, value: { item: 'tea', note: undefined, stripped: drawValue(random) } }),
  (random) => ({ schema: z.object({ at: when }), value: { at: new Date(random.below(1e9)) } }),
  (random) => ({ schema: plainData(), value: { price: new Money(random.below(1000)) } }),
  (random) => ({ schema: z.array(order), value: [{ item: 'tea' }, { item: 'jam', count: random.below(2) }] }),
  (random) => ({ schema: order, value: { item: random.below(9), count: 0.5 } }),
  () => ({ schema: z.string().default('nothing'), value: undefined }),
  () => ({ schema: z.string().transform((text) => JSON.parse(text)), value: 'a bug in the schema' }),
];

/** Only the sender of an output applies a schema that converts a decimal. */
const checkedOutputs: typeof checkedValues = [
  ...checkedValues,
  (random) => ({ schema: z.string().transform(Number), value: new Money(random.below(1000)) }),
  (random) => ({ schema: z.object({ price: z.string() }), value: { price: new Money(random.below(1000)), id: 1 } }),
];

function drawChecked(random: Random, { mayWait, mayBeUnsendable, isOutput }: Record<string, boolean>): Checked {
  if (mayBeUnsendable && random.below(20) === 0) {
    return { schema: undefined, value: drawUnsendable(random), isUnsendable: true };
  }
  if (random.below(2) === 0) return { schema: undefined, value: drawValue(random) };
  const checked = pick(random, isOutput ? checkedOutputs : checkedValues)(random);
  if (!mayWait || random.below(4) > 0 || checked.schema === undefined) return checked;
  // A caller recognizes this schema, but not a wrapper of it.
  if (isPlainDataSchema(checked.schema)) return checked;
  const standard = checked.schema['~standard'];
  return { ...checked, schema: { '~standard': { ...standard, validate: async (value) => standard.validate(value) } } };
}

function drawCall(random: Random, name: string, depth: number): GeneratedCall {
  // A nested call takes the same way on both sides, so it needs no variety there.
  const caller = depth === 0 ? pick(random, callers) : pick(random, ['local', 'remote'] as const);
  const way = { caller, kind: pick(random, ['unary', 'stream'] as const) };
  const isTyped = caller === 'local' || caller === 'remote';
  const style = pick(random, ['synchronous', 'asynchronous', 'Observable'] as const);
  const ending = random.below(2) === 0 ? 'responds' : pick(random, endings);
  const nested = depth < 2 && random.below(4) === 0 ? drawCall(random, `${name}-inner`, depth + 1) : undefined;
  return {
    name,
    way,
    // A call by name has no version.
    target: random.below(5) > 0 ? 'served' : pick(random, isTyped ? targets : targets.slice(0, 2)),
    input: drawChecked(random, { mayWait: true, mayBeUnsendable: isTyped && depth === 0 }),
    output: drawChecked(random, {
      isOutput: true,
      mayWait: style !== 'Observable',
      mayBeUnsendable: depth === 0 && ending === 'responds',
    }),
    ending,
    style,
    isIdempotent: random.below(3) === 0,
    // An inner timeout is much shorter than an outer one, so that they never race.
    timeoutMs: ending === 'hangs' || random.below(3) === 0 ? 8000 / 2 ** depth : undefined,
    tenant: random.below(2) === 0 ? `tenant ${random.below(100)}` : undefined,
    nested,
  };
}

const callsPerSeed = 150;

export function drawCalls(random: Random): readonly GeneratedCall[] {
  return Array.from({ length: callsPerSeed }, (_, n) => drawCall(random.fork(`${n} of the calls`), `s${n}`, 0));
}
