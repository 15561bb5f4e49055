import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import type { ConfirmListener } from '../../../../src/cluster/bus/outlet.ts';
import { PendingConfirms, type PendingConfirm } from '../../../../src/cluster/bus/lanes/pending-confirms.ts';

describe('bus/pending-confirms', () => {
  it('behaves like a map ordered by number, in whatever order entries end', async () => {
    const step = fc.oneof(
      { weight: 4, arbitrary: fc.record({ kind: fc.constant('push' as const), by: fc.integer({ min: 1, max: 3 }) }) },
      { weight: 3, arbitrary: fc.record({ kind: fc.constant('end' as const), by: fc.nat(600) }) },
      { weight: 1, arbitrary: fc.record({ kind: fc.constant('all' as const), by: fc.constant(0) }) },
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 700, size: 'max' }), (steps) => {
        const pending = new PendingConfirms();
        const model = new Map<number, PendingConfirm>();
        let last = 0;
        for (const { kind, by } of steps) {
          if (kind === 'push') {
            last += by;
            const one = owed(last);
            pending.push(one);
            model.set(last, one);
          } else if (kind === 'end') {
            const found = pending.find(by);
            assert.equal(found, model.get(by));
            if (found !== undefined) assert.ok(pending.close(found));
            model.delete(by);
          } else if (steps.length % 7 === 0) {
            assert.equal(pending.takeAll().length, model.size);
            model.clear();
            last = 0;
          }
          assert.equal(pending.size, model.size);
          assert.equal(pending.first(), model.values().next().value);
        }
      }),
      { numRuns: 30 },
    );
  });

  it('ends each confirmation once, and releases its waiter', () => {
    const pending = new PendingConfirms();
    const one = owed(1);
    const { confirming } = one;
    pending.push(one);
    assert.equal(pending.close(one), confirming);
    assert.deepEqual([pending.close(one), one.confirming, pending.size], [undefined, undefined, 0]);
    assert.equal(pending.first(), undefined);
  });

  it('needs memory only for open confirmations, even if an old one never ends', () => {
    const pending = new PendingConfirms();
    const slow = owed(1);
    pending.push(slow);
    for (let number = 2; number < 5000; number += 1) {
      const quick = owed(number);
      pending.push(quick);
      pending.close(quick);
    }
    assert.equal(pending.first(), slow);
    assert.equal(pending.find(4999), undefined);
    assert.ok(pending.backingLength < 600, `${pending.backingLength} places`);
  });
});

function owed(number: number): PendingConfirm {
  const confirming: ConfirmListener = {
    level: 'handled',
    settle: () => undefined,
    resent: () => undefined,
    whenOver: () => undefined,
  };
  return { number, copy: { node: 'b', won: [] }, confirming };
}
