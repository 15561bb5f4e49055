import assert from 'node:assert/strict';
import { toMonotonicMs } from '../../../../src/base/clock.ts';
import type { Command } from '../../../../src/features/broker/machine/slot/commands.ts';
import { apply, createSlot, messageOf, sampleCommands, startMs } from './slot-fixture.ts';

function publish(topic: string, expiresAtMs?: number): Command {
  const expiresAt = expiresAtMs === undefined ? undefined : toMonotonicMs(expiresAtMs);
  return { kind: 'publish', message: messageOf(topic, '0123456789', { expiresAt }), job: undefined };
}

describe('messages that seem expired while the clock is uncertain', () => {
  it('are dropped first when the queue reaches its byte limit', () => {
    const dropped: string[] = [];
    const slot = createSlot([], { queueBytesMax: 30 }, undefined, {
      clockUncertaintyMs: () => 3_600_000,
      onDropped: (why, _clientId, topic) => void dropped.push(`${topic} ${why}`),
    });
    const doubted = ['t/a', 't/b', 't/c'].map((topic) => publish(topic, startMs - 1));
    const valid = ['t/in flight', 't/1', 't/2'].map((topic) => publish(topic));
    apply(slot, 'source', [...sampleCommands.slice(0, 2), ...doubted, ...valid]);
    assert.deepEqual(dropped, ['t/a queue-full', 't/b queue-full']);
    const waiting = slot.clients.all.get('me')?.session?.deliveries() ?? [];
    assert.deepEqual(
      Array.from(waiting, ({ message }) => message.topic),
      ['t/in flight', 't/c', 't/1', 't/2'],
    );
  });
});
