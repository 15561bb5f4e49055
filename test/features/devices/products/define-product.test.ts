import assert from 'node:assert/strict';
import { toStandardJsonSchema } from '@valibot/to-json-schema';
import { type } from 'arktype';
import * as fc from 'fast-check';
import * as v from 'valibot';
import { z } from 'zod';
import { silentLogger } from '../../../../src/base/logger.ts';
import { must } from '../../../../src/base/assert.ts';
import type { ProductDescription } from '../../../../src/features/devices/api/product-contract.ts';
import type { Product } from '../../../../src/features/devices/api/product.ts';
import { CheckedProduct } from '../../../../src/features/devices/models/checked-product.ts';
import { readProductFiles } from '../../../../src/features/devices/products/product-files.ts';
import { defineProduct } from '../../../../src/index.ts';
import { noMetrics } from '../../../../src/io/metrics/no-metrics.ts';

const yaml = `
name: boiler
title: Boiler
ifInvalid: refuse
silentAfter: 5m
properties:
  temperature: { type: number, unit: Cel, min: -40, max: 150 }
  starts: { type: integer, min: 0 }
  mode: { type: text, oneOf: [eco, full], write: true }
  pipes: { type: list, lengthMax: 2, items: { open: { type: boolean, required: true }, name: text } }
events:
  leak: { title: Leak, data: { liters: { type: number, required: true } } }
  opened: {}
commands:
  fan: { input: { on: { type: boolean, required: true }, speed: { type: number, max: 3 } }, output: boolean }
  reset: {}
requests:
  tariff: { input: { type: text, lengthMax: 4 }, output: number }
settings:
  limit: { type: number, unit: Cel }
`;

const common = { title: 'Boiler', ifInvalid: 'refuse', silentAfter: '5m' } as const;
const json = toStandardJsonSchema;
const twins = {
  zod: defineProduct('boiler', {
    ...common,
    properties: {
      temperature: z.number().min(-40).max(150).meta({ unit: 'Cel' }),
      starts: z.int().min(0),
      mode: { schema: z.enum(['eco', 'full']), write: true },
      pipes: z.array(z.object({ open: z.boolean(), name: z.string().optional() })).max(2),
    },
    events: { leak: { title: 'Leak', data: z.object({ liters: z.number() }) }, opened: {} },
    commands: {
      fan: { input: z.object({ on: z.boolean(), speed: z.number().max(3).optional() }), output: z.boolean() },
      reset: {},
    },
    requests: { tariff: { input: z.string().max(4), output: z.number() } },
    settings: { limit: { schema: z.number(), unit: 'Cel' } },
  }),
  arktype: defineProduct('boiler', {
    ...common,
    properties: {
      temperature: { schema: type('-40 <= number <= 150'), unit: 'Cel' },
      starts: type('number.integer >= 0'),
      mode: { schema: type("'eco' | 'full'"), write: true },
      pipes: type({ open: 'boolean', 'name?': 'string' }).array().atMostLength(2),
    },
    events: { leak: { title: 'Leak', data: type({ liters: 'number' }) }, opened: {} },
    commands: { fan: { input: type({ on: 'boolean', 'speed?': 'number <= 3' }), output: type('boolean') }, reset: {} },
    requests: { tariff: { input: type('string <= 4'), output: type('number') } },
    settings: { limit: { schema: type('number'), unit: 'Cel' } },
  }),
  valibot: defineProduct('boiler', {
    ...common,
    properties: {
      temperature: { schema: json(v.pipe(v.number(), v.minValue(-40), v.maxValue(150))), unit: 'Cel' },
      starts: json(v.pipe(v.number(), v.integer(), v.minValue(0))),
      mode: { schema: json(v.picklist(['eco', 'full'])), write: true },
      pipes: json(v.pipe(v.array(v.object({ open: v.boolean(), name: v.optional(v.string()) })), v.maxLength(2))),
    },
    events: { leak: { title: 'Leak', data: json(v.object({ liters: v.number() })) }, opened: {} },
    commands: {
      fan: {
        input: json(v.object({ on: v.boolean(), speed: v.optional(v.pipe(v.number(), v.maxValue(3))) })),
        output: json(v.boolean()),
      },
      reset: {},
    },
    requests: { tariff: { input: json(v.pipe(v.string(), v.maxLength(4))), output: json(v.number()) } },
    settings: { limit: { schema: json(v.number()), unit: 'Cel' } },
  }),
};

/** The product on a node that has only a document. */
async function openDocument(text: string, schemas?: ProductDescription['schemas']): Promise<Product> {
  const model = must((await readProductFiles([{ file: 'p.yaml', text }]))[0], 'a product');
  const byName = new Map(schemas && [[model.name, schemas]]);
  return new CheckedProduct(model, { metrics: noMetrics, logger: silentLogger, schemas: byName });
}

const openContract = ({ text, schemas }: ProductDescription): Promise<Product> => openDocument(text, schemas);

const scalar = fc.constantFrom(0, 1, 2.5, -41, 4, 151, '1', '21.5', 'eco', 'other', true, 'false');
const field = fc.oneof({ arbitrary: scalar, weight: 5 }, { arbitrary: fc.constant(null), weight: 1 });
const some = (fields: Record<string, fc.Arbitrary<unknown>>) =>
  fc.record(fields, { requiredKeys: [], noNullPrototype: true });
const pipes = fc.oneof(field, fc.array(some({ open: field, name: field, other: field }), { maxLength: 3 }));
const properties = some({ temperature: field, starts: field, mode: field, pipes, other: field });
const data = fc.oneof(scalar, some({ liters: field, other: field }), some({ on: field, speed: field }));

describe('a product in TypeScript', () => {
  for (const [library, contract] of Object.entries(twins)) {
    it(`has the model of its twin in YAML, with ${library}`, async () => {
      assert.deepEqual((await openContract(contract)).model, (await openDocument(yaml)).model);
    });

    it(`accepts, converts and refuses the same values as its twin in YAML, with ${library}`, async () => {
      const [typed, twin] = [await openContract(contract), await openDocument(yaml)];
      const names = fc.constantFrom('leak', 'opened', 'fan', 'reset', 'tariff', 'other');
      const agree = (check: (product: Product) => unknown): void => assert.deepEqual(check(typed), check(twin));
      await fc.assert(
        fc.property(properties, names, data, (values, name, value) => {
          agree((product) => product.checkReport(values));
          agree((product) => product.checkCommand('write', values));
          agree((product) => product.checkEvent(name, value));
          agree((product) => product.checkCommand(name, value));
          agree((product) => product.checkRequest(name, value));
        }),
        { numRuns: 1000, seed: 1 },
      );
    });
  }

  it('has a model that accepts whatever its schemas accept', async () => {
    const tree = z.object({
      get children() {
        return z.array(tree);
      },
    });
    const cases: readonly (readonly [z.ZodType, unknown])[] = [
      [z.number().nullable(), null],
      [z.number().optional(), undefined],
      [z.object({ on: z.boolean() }).optional(), undefined],
      [z.object({ name: z.string().nullable(), any: z.unknown() }), { name: null, any: null }],
      [z.object({ name: z.string().default('a') }), {}],
      [z.object({ type: z.string(), unit: z.string() }), { type: 'a', unit: 'b' }],
      [z.looseObject({ a: z.number() }), { a: 1, b: 2 }],
      [z.record(z.string(), z.number()), { a: 1 }],
      [z.union([z.number(), z.string()]), 'a'],
      [z.discriminatedUnion('k', [z.object({ k: z.literal('a') }), z.object({ k: z.literal('b') })]), { k: 'b' }],
      [z.enum(['', 'a', '007']), ''],
      [z.enum(['a', '007']), '007'],
      [z.literal([1, 2]), 2],
      [z.tuple([z.number(), z.string()], z.boolean()), [1, 'a', true]],
      [z.int().positive(), 1],
      [z.iso.datetime(), '2027-01-31T08:00:00.5Z'],
      [z.date(), new Date(0)],
      [z.string().transform(Number), '5'],
      [z.object({ a: z.number().meta({ id: 'Shared' }) }), { a: 1 }],
      [tree, { children: [{ children: [] }] }],
    ];
    for (const [schema, value] of cases) {
      const { text } = defineProduct('p', { properties: { a: schema }, commands: { set: { input: schema } } });
      const product = await openDocument(text);
      assert.deepEqual(product.checkCommand('set', value), { value, why: undefined, isRefused: false }, text);
      assert.deepEqual(
        product.checkReport({ a: value }),
        { value: { a: value }, why: undefined, isRefused: false },
        text,
      );
    }
  });

  it('applies refinements after the model, and passes on the value and not the output of its schema', async () => {
    const even = z.number().refine((value) => value % 2 === 0, 'give an even number');
    const contract = defineProduct('p', {
      properties: { a: { schema: even.transform(String), write: true } },
      commands: { set: { input: z.object({ to: even }) } },
    });
    const product = await openContract(contract);
    assert.deepEqual(product.checkReport({ a: '2' }), { value: { a: 2 }, why: undefined, isRefused: false });
    assert.deepEqual(product.checkReport({ a: 3 }), {
      value: { a: 3 },
      why: 'a: give an even number',
      isRefused: false,
    });
    assert.equal(product.checkCommand('write', { a: 3 }).isRefused, true);
    assert.equal(product.checkCommand('set', { to: 3 }).why, 'input.to: give an even number');
    assert.equal((await openDocument(contract.text)).checkCommand('set', { to: 3 }).isRefused, false);
  });

  it('keeps the type of a value whose refinement JSON Schema cannot express', async () => {
    const product = await openContract(
      defineProduct('p', {
        properties: {
          a: json(
            v.pipe(
              v.number(),
              v.check((value) => value > 1),
            ),
          ),
        },
      }),
    );
    assert.deepEqual(product.model.properties, { a: { type: 'number' } });
    assert.notEqual(product.checkReport({ a: 1 }).why, undefined);
  });

  it('checks by a schema that has no JSON Schema, and gives its value the type any', async () => {
    const product = await openContract(defineProduct('p', { properties: { a: { schema: v.number(), unit: 'V' } } }));
    assert.deepEqual(product.model.properties, { a: { type: 'any', unit: 'V' } });
    assert.equal(product.checkReport({ a: 1 }).why, undefined);
    assert.match(product.checkReport({ a: 'x' }).why ?? '', /^a: Invalid type/);
  });

  it('refuses a value whose schema is asynchronous or throws, and says so', async () => {
    const throwing = v.pipe(
      v.number(),
      v.check(() => assert.fail('broken')),
    );
    const later = z.number().refine(() => Promise.resolve(true));
    const product = await openContract(
      defineProduct('p', { commands: { a: { input: later }, b: { input: throwing } } }),
    );
    assert.match(product.checkCommand('a', 1).why ?? '', /its schema must be synchronous/);
    assert.match(product.checkCommand('b', 1).why ?? '', /its schema has thrown: .*broken/);
  });

  it('refuses a wrong definition', () => {
    const cases: readonly (readonly [string, object, RegExp])[] = [
      ['a/b', {}, /the name of a product/],
      ['p', { comands: {} }, /did you mean commands/],
      ['p', { properties: { a: 'number' } }, /properties\.a: give a schema/],
      ['p', { commands: { a: { inptu: z.number() } } }, /did you mean input/],
    ];
    for (const [name, parts, message] of cases) {
      assert.throws(() => defineProduct(name, parts), { code: 'invalid-options', message });
    }
  });
});
