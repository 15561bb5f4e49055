import assert from 'node:assert/strict';
import { entries } from '../../bench/contenders.ts';
import { lostOf } from '../../bench/suite/bus.ts';

describe('an event that is lost while all processes are alive', () => {
  it('fails the run for scalebus and the bare sockets, as does a duplicate', () => {
    const strict = entries.filter(({ name }) => /^(?:scalebus|limit)/.test(name));
    assert.ok(strict.length >= 4);
    for (const entry of strict) {
      assert.equal(lostOf(entry, 100, 100), 0);
      assert.throws(() => lostOf(entry, 100, 99), /99 events arrived of 100/, entry.name);
      assert.throws(() => lostOf(entry, 100, 101), /101 events arrived of 100/, entry.name);
    }
  });

  it('is only reported as a figure for the other systems', () => {
    const entry = entries.find(({ name }) => name === 'nats');
    assert.ok(entry !== undefined);
    assert.deepEqual([lostOf(entry, 100, 99), lostOf(entry, 100, 100), lostOf(entry, 100, 101)], [1, 0, 0]);
  });
});
