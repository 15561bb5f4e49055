import assert from 'node:assert/strict';
import { FastPathGate } from '../../../src/io/codec/fast-path-gate.ts';

describe('a fast path', () => {
  const worthAmong = (tries: FastPathGate, count: number): number => {
    let worth = 0;
    for (let index = 0; index < count; index += 1) if (tries.isWorthTrying()) worth += 1;
    return worth;
  };

  it('is always tried until it has failed too often, and then one time in sixteen', () => {
    const tries = new FastPathGate(64);
    assert.equal(worthAmong(tries, 64), 64);
    assert.equal(worthAmong(tries, 160), 10);
  });

  it('is always tried again after a success', () => {
    const tries = new FastPathGate(64);
    worthAmong(tries, 1000);
    tries.succeed();
    assert.equal(worthAmong(tries, 65), 64);
  });
});
