import assert from 'node:assert/strict';
import { endedToInfo, endedToStatus } from '../../../src/features/jobs/job-records.ts';
import {
  inputToJobValue,
  progressToFields,
  readJobValue,
  resultToJobValue,
  showProgress,
} from '../../../src/features/jobs/job-values.ts';
import { Order, plainOrder, Price } from '../../database-rows.ts';

const at = new Date(5000);

describe('the values of jobs', () => {
  it('are stored as plain JSON if that is lossless', () => {
    assert.deepEqual(inputToJobValue(new Order().term), { json: plainOrder.term });
  });

  for (const toJobValue of [inputToJobValue, resultToJobValue]) {
    it(`include JSON alongside their exact form in ${toJobValue.name}`, () => {
      const value = { at, price: new Price('2'), count: 7n };
      const { json, packed } = toJobValue(value);
      assert.deepEqual(json, { at: at.toISOString(), price: '2', count: '7' });
      assert.deepEqual(readJobValue(json, packed), value);
    });

    it(`keep what JSON drops without an error in ${toJobValue.name}`, () => {
      for (const value of [{ note: undefined }, [undefined], Number.NaN, new Map([['a', 1]]), null, undefined]) {
        const { json, packed } = toJobValue(value);
        assert.deepEqual(readJobValue(json, packed), value);
      }
    });
  }

  it('are limited in size in both forms', () => {
    const prices = Array.from({ length: 3000 }, () => new Price('1'));
    for (const value of [Buffer.alloc(13_000), prices]) {
      assert.throws(() => progressToFields(value), { code: 'too-large' });
      assert.equal(inputToJobValue(value).needsStream, true);
    }
  });

  it('fit into a commit of ZooKeeper, even as the largest result', () => {
    for (const value of ['x'.repeat(262_142), { at, text: '"'.repeat(262_000) }, new Uint8Array(262_000)]) {
      const stored = resultToJobValue(value);
      assert.ok(Buffer.byteLength(JSON.stringify(stored)) < 400_000);
      assert.deepEqual(readJobValue(stored.json, stored.packed), value);
    }
    for (const value of ['x'.repeat(262_143), new Uint8Array(262_145)]) {
      assert.throws(() => resultToJobValue(value), { code: 'too-large' });
    }
  });

  it('show the progress that a node of 0.4.0 has stored over an exact one', () => {
    const fields = progressToFields({ at });
    assert.deepEqual(showProgress(JSON.parse(JSON.stringify(fields))), { at });
    assert.deepEqual(showProgress({ ...fields, progress: { at: 'later' } }), { at: 'later' });
  });

  it('are listed as JSON if their class cannot decode them, while the status reports the error', () => {
    const { packed } = resultToJobValue(new Set(['scalebus.class', ['Price', 'much']]));
    const ended = { id: 'a', state: 'done', attempt: 1, node: 'n', endedAtMs: 0, result: 'much', packed } as const;
    assert.equal(endedToInfo(ended).result, 'much');
    assert.throws(() => endedToStatus(ended), /Price cannot be decoded/);
  });
});
