import assert from 'node:assert/strict';
import { failuresInRowMax, runOnEach } from '../../../../web/views/devices/run-on-each.ts';

describe('a bulk operation on devices', () => {
  const items = Array.from({ length: 500 }, (_, index) => index);
  const { signal } = new AbortController();
  const failFrom = (first: number) => async (item: number) => assert.ok(item < first, `no ${item}`);

  it('reports each failure, and continues', async () => {
    const { done, failures, state } = await runOnEach(items, async (item) => assert.ok(item % 2 === 0, 'odd'), {
      signal,
    });
    assert.deepEqual([done, failures.length, failures[0], state], [250, 250, { item: 1, why: 'odd' }, 'ended']);
  });

  it('counts exactly what was done before a stop', async () => {
    const abort = new AbortController();
    const begun: number[] = [];
    const result = await runOnEach(items, async (item) => begun.push(item) === 10 && abort.abort(), abort);
    assert.deepEqual(result, { done: 10, failures: [], state: 'stopped' });
    assert.equal(begun.length, 10);
  });

  it('aborts after too many consecutive failures, unless givesUp is false', async () => {
    const { state, failures } = await runOnEach(items, failFrom(5), { signal });
    assert.equal(state, 'gave-up');
    assert.ok(failures.length < failuresInRowMax + 10);
    assert.equal((await runOnEach(items, failFrom(5), { signal, givesUp: false })).failures.length, 495);
  });
});
