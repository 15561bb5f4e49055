import assert from 'node:assert/strict';
import { Receiver } from '../../bench/child/bus.ts';
import type { Setup } from '../../bench/contender.ts';
import { iotEvent } from '../../bench/payload.ts';

const setup: Setup = {
  payload: 'iot',
  variant: '',
  port: 0,
  broker: undefined,
  peers: [],
  count: 2,
  index: 0,
  grouped: false,
};

describe('a bench subscriber', () => {
  it('counts an out-of-sequence event as wrong', () => {
    assert.deepEqual(seenBy(undefined, [iotEvent(0), iotEvent(1), iotEvent(2)]), { count: 3, wrong: 0 });
    assert.deepEqual(seenBy(undefined, [iotEvent(0), iotEvent(2)]), { count: 2, wrong: 1 });
  });

  it('counts only events that were never published as wrong if it is in a group', () => {
    const { headers, ...rest } = iotEvent(7);
    const changed = { ...rest, headers: { ...headers, gateway: 'another' } };
    assert.deepEqual(seenBy('workers', [iotEvent(3), iotEvent(9)]), { count: 2, wrong: 0 });
    assert.deepEqual(seenBy('workers', [iotEvent(3), changed, undefined]), { count: 3, wrong: 2 });
  });

  it('ignores the time, which is stamped by the publisher', () => {
    assert.deepEqual(seenBy('workers', [{ ...iotEvent(3), time: 1 }]), { count: 1, wrong: 0 });
  });
});

function seenBy(
  group: string | undefined,
  events: readonly unknown[],
): { readonly count: number; readonly wrong: number } {
  const receiver = new Receiver({ module: '', setup, topics: ['one'], group }, 'bytes');
  receiver.reset(true);
  for (const event of events) receiver.onEvent(0, event);
  const { count, wrong } = receiver.seen();
  return { count, wrong };
}
