import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { SeededRandom } from '../../../../../src/base/random.ts';
import type { ValueModel } from '../../../../../src/features/devices/api/product.ts';
import { ValueCheck } from '../../../../../src/features/devices/models/value-check.ts';
import { drawValue, driftValue } from '../../../../../src/features/devices/simulated/machine/plausible-values.ts';

const wallMs = 1_700_000_000_000;
const names = fc.constantFrom('temperature', 'energy', 'humidity', 'rssi', 'lat', 'x', 'constructor');
const limit = fc.oneof(fc.integer({ min: -200, max: 200 }), fc.double({ noNaN: true, noDefaultInfinity: true }));
const lengthMax = fc.integer({ min: 1, max: 12 });

/** Each of these models accepts at least one value. */
const numbers = fc
  .tuple(
    fc.constantFrom('number', 'integer'),
    limit,
    limit,
    fc.constantFrom('min', 'max', 'both', 'none'),
    fc.boolean(),
  )
  .map(([type, one, other, sides, hasChoices]): ValueModel => {
    const [min, max] = [Math.min(one, other), Math.max(one, other)];
    const inside = type === 'integer' ? Math.ceil(min) : min;
    return {
      type,
      ...((sides === 'min' || sides === 'both') && { min }),
      ...((sides === 'max' || sides === 'both') && { max: Math.max(max, inside) }),
      ...(hasChoices && { oneOf: [min - 1.5, inside, max + 1.5] }),
    };
  });

const { model: models } = fc.letrec<{ model: ValueModel }>((tie) => ({
  model: fc.oneof(
    { maxDepth: 4 },
    numbers,
    numbers,
    fc.record({ type: fc.constantFrom('boolean', 'time', 'any', 'object', 'list') }),
    fc.record(
      { type: fc.constant('text'), lengthMax, oneOf: fc.constant(['a', 'a longer choice']) },
      { requiredKeys: ['type'] },
    ),
    fc.record({ type: fc.constantFrom('list', 'object'), items: tie('model'), lengthMax }),
    fc.record({
      type: fc.constant('object'),
      fields: fc.dictionary(
        names,
        tie('model').map((field) => ({ ...field, required: true })),
        { maxKeys: 3 },
      ),
    }),
  ),
}));

function series(name: string, model: ValueModel, length: number, seed = 1): unknown[] {
  const source = { random: new SeededRandom(seed), wallMs };
  const values = [drawValue(name, model, source)];
  while (values.length < length) values.push(driftValue(name, model, values.at(-1), source));
  return values;
}

describe('plausible values', () => {
  it('pass the validation of any model unchanged, even after many reports and as JSON', async () => {
    await fc.assert(
      fc.property(names, models, fc.nat(), (name, model, seed) => {
        for (const value of series(name, model, 20, seed)) {
          const sent: unknown = JSON.parse(JSON.stringify(value));
          // The check of commands also refuses null and unknown fields.
          const check = new ValueCheck(true);
          assert.deepEqual([check.value(name, sent, model), check.firstError], [sent, undefined]);
          assert.doesNotMatch(JSON.stringify(value), /null/);
        }
      }),
      { numRuns: 1000 },
    );
  });

  it('are omitted if the model accepts none', () => {
    const none: ValueModel = { type: 'integer', min: 0.2, max: 0.8 };
    assert.deepEqual(series('x', none, 1), [undefined]);
    assert.deepEqual(series('x', { type: 'object', fields: { a: none } }, 1), [{}]);
    assert.deepEqual(series('x', { type: 'object', fields: { a: { ...none, required: true } } }, 1), [undefined]);
  });

  it('suit the name or the unit, and move in small steps', () => {
    for (const [name, model, low, high] of [
      ['roomTemperature', { type: 'number', min: -40, max: 150 }, 18, 26],
      ['temperature', { type: 'number', min: 40, max: 100 }, 55, 85],
      ['l1', { type: 'number', unit: 'V' }, 225, 235],
    ] as const) {
      const values = series(name, model, 500).map(Number);
      assert.ok(Math.min(...values) >= low && Math.max(...values) <= high && new Set(values).size > 20, name);
      assert.ok(values.slice(1).every((value, at) => Math.abs(value - (values[at] ?? 0)) < (high - low) / 20));
    }
  });

  it('rarely change for a switch', () => {
    const source = { random: new SeededRandom(1), wallMs };
    const values = Array.from({ length: 1000 }, () => driftValue('on', { type: 'boolean' }, true, source));
    const changes = values.filter((value) => value !== true).length;
    assert.ok(changes > 0 && changes < 100, `${changes} changes`);
  });

  it('never decrease for a counter, and stay constant for a writable property', () => {
    const energy = series('energy', { type: 'number' }, 100).map(Number);
    assert.deepEqual(
      energy,
      energy.toSorted((one, other) => one - other),
    );
    assert.ok(new Set(energy).size > 50);
    assert.equal(new Set(series('target', { type: 'number', write: true }, 100)).size, 1);
  });
});
