import assert from 'node:assert/strict';
import type { ValueModel } from '../../../../src/features/devices/api/product.ts';
import { ValueCheck } from '../../../../src/features/devices/models/value-check.ts';
import { readModelField, sampleOf, sampleReport, valueWithUnit } from '../../../../web/views/devices/model-values.ts';

describe('the values of a model in the console', () => {
  it('have samples that the model accepts', () => {
    const models: ValueModel[] = [
      { type: 'number', min: 100 },
      { type: 'number', min: 0.1, max: 0.2 },
      { type: 'integer', max: -2.5 },
      { type: 'integer', min: 2.5, max: 9 },
      { type: 'text', lengthMax: 1 },
      { type: 'text', oneOf: ['eco'] },
      { type: 'time' },
      { type: 'list', items: { type: 'object', fields: { on: { type: 'boolean', required: true } } } },
    ];
    for (const model of models) {
      const check = new ValueCheck(true);
      check.value('sample', sampleOf(model, 1_800_000_000_000), model);
      assert.equal(check.firstError, undefined);
    }
    assert.deepEqual(sampleReport(undefined, 0), { temperature: 21.5 });
  });

  it('are read from a form with their types, and without the empty ones', () => {
    const fields: Record<string, ValueModel> = {
      'a/b': { type: 'text' },
      on: { type: 'boolean' },
      level: { type: 'integer', oneOf: [5, 0] },
      count: { type: 'integer' },
      zero: { type: 'number' },
      list: { type: 'list', title: 'Days' },
      inner: { type: 'object', fields: { x: { type: 'number' } } },
    };
    const read = (texts: Record<string, string>): unknown =>
      readModelField(texts, 'v', 'v', { type: 'object', fields });
    assert.deepEqual(
      read({
        'v/a%2Fb': '007',
        'v/on': '1',
        'v/level': '1',
        'v/count': '18446744073709551615',
        'v/zero': '0',
        'v/list': '[1]',
        'v/inner/x': '',
      }),
      { 'a/b': '007', on: false, level: 0, count: '18446744073709551615', zero: 0, list: [1] },
    );
    assert.throws(() => read({ 'v/list': '1,2' }), /Days is not JSON/);
  });

  it('have a unit only if they are numbers', () => {
    const model: ValueModel = { type: 'number', unit: 'V' };
    assert.deepEqual(
      [0, 230.15, null, 'broken'].map((value) => valueWithUnit(value, model)),
      ['0 V', '230.15 V', 'null', 'broken'],
    );
  });
});
