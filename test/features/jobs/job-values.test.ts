import assert from 'node:assert/strict';
import { endedToInfo, endedToStatus } from '../../../src/features/jobs/job-records.ts';
import { readJobValue, resultToJobValue, toJobValue } from '../../../src/features/jobs/job-values.ts';
import { Order, plainOrder, Price } from '../../database-rows.ts';

const at = new Date(5000);

describe('the values of jobs', () => {
  it('are stored as plain JSON if that is lossless', () => {
    assert.deepEqual(toJobValue('it', { id: new Order().id }), { json: { id: plainOrder.id } });
  });

  it('include JSON alongside their exact form', () => {
    const input = { at, price: new Price('2'), count: 7n };
    const { json, packed } = toJobValue('it', input);
    assert.deepEqual(json, { at: at.toISOString(), price: '2', count: '7' });
    assert.deepEqual(readJobValue(json, packed), input);
  });

  it('stay JSON in a result without plainData, apart from registered classes', () => {
    assert.deepEqual(resultToJobValue({ at, run: () => 1 }, false), { json: { at: at.toISOString() } });
    const { json, packed } = resultToJobValue([new Price('2'), '1', at], false);
    assert.deepEqual(readJobValue(json, packed), [new Price('2'), '1', at.toISOString()]);
  });

  it('are limited in size in both forms', () => {
    const prices = Array.from({ length: 3000 }, () => new Price('1'));
    for (const input of [Buffer.alloc(13_000), prices]) {
      assert.throws(() => toJobValue('it', input), { code: 'too-large' });
    }
  });

  it('are listed as JSON if their class cannot decode them, while the status reports the error', () => {
    const { packed } = toJobValue('it', new Set(['scalebus.class', ['Price', 'much']]));
    const ended = { id: 'a', state: 'done', attempt: 1, node: 'n', endedAtMs: 0, result: 'much', packed } as const;
    assert.equal(endedToInfo(ended).result, 'much');
    assert.throws(() => endedToStatus(ended), /Price cannot be decoded/);
  });
});
