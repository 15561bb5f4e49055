import assert from 'node:assert/strict';
import type { SinkEntry } from '../../../src/state/sinks/sink-entry.ts';
import { SinkIndex } from '../../../src/state/sinks/sink-index.ts';

function toEntry(index: number): SinkEntry {
  const partition = { group: 'all', index, count: 4, keyLevels: 3 };
  return { kind: 'stream', name: `all.part-${index}`, patterns: ['/device/**'], partition };
}

describe('the index of sinks', () => {
  it('matches a topic only to its partition, and lets the bus skip the others only while that one is listed', () => {
    const index = new SinkIndex();
    const [first, last] = [toEntry(0), toEntry(3)];
    const none = { sinks: [], groups: [], subscriptions: [] };
    const expect = (device: string, entry?: SinkEntry): void => {
      const wanted = entry === undefined ? none : { ...none, sinks: [entry], subscriptions: ['stream all'] };
      // The match of a repeated topic is cached.
      for (let count = 0; count < 4; count += 1) assert.deepEqual(index.find(`/device/boiler/${device}/x`), wanted);
    };
    index.add(first);
    expect('b1', first);
    expect('b2');
    index.add(last);
    expect('b2', last);
    index.remove(first);
    expect('b1');
    expect('b2', last);
  });
});
