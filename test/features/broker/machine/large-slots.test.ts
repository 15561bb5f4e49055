import assert from 'node:assert/strict';
import { countSteps } from '../../../../src/base/time/slices.ts';
import { BrokerSlot } from '../../../../src/features/broker/machine/slot/broker-slot.ts';
import type { Command } from '../../../../src/features/broker/machine/slot/commands.ts';
import { toEnvelope } from '../../../../src/features/broker/machine/slot/slot-delayed.ts';
import { messageToBytes } from '../../../../src/features/broker/machine/slot/stored-message.ts';
import { apply, applyPart, createSlot, messageOf, sampleCommands, startMs, toRequest } from './slot-fixture.ts';

const [open, subscribe] = sampleCommands;
assert.ok(open?.kind === 'open' && subscribe !== undefined);
const length = 600;
const retain = (message: Uint8Array): Command => ({ kind: 'retain', message, job: undefined });

describe('a slot', () => {
  it('accepts at most 256 retained messages per turn', () => {
    const commands = Array.from({ length: 4096 }, (_, at) => retain(messageOf(`r/${at}`, 'on', { retain: true })));
    const { length: taken } = applyPart(createSlot(), toRequest('a', commands));
    assert.ok(taken > 128 && taken <= 256, `${taken} were taken`);
  });
});

describe('a slot that is taken over', () => {
  const kinds: Record<string, (at: number) => Command> = {
    sessions: (at) => ({ ...open, clientId: `c${at}`, connection: { ...open.connection, id: `c${at}` } }),
    'queued messages': (at) => ({ kind: 'publish', message: messageOf('t/1', `${at}`), job: undefined }),
    'retained messages': (at) => retain(messageOf(`r/${at}`, 'on', { retain: true })),
    'delayed messages': (at) => retain(messageToBytes(toEnvelope(messageOf('t', 'on'), startMs + 1000, `${at}`), 0)),
  };
  for (const [name, make] of Object.entries(kinds)) {
    it(`reads its ${name} in slices`, () => {
      const first = createSlot();
      apply(first, 'a', [open, subscribe, ...Array.from({ length }, (_, at) => make(at))]);
      const changes = [...(first.journal.take()?.changes ?? [])];
      const records = changes.flatMap(([key, value]) => (value === undefined ? [] : [[key, value] as const]));
      const next = new BrokerSlot(0, createSlot().journal.host, startMs);
      const slices = [...next.load({ records: records.toReversed() }, countSteps(400))].length;
      assert.ok(slices >= length / 50, `${slices} slices`);
      const show = (slot: BrokerSlot) => ({
        clients: new Map(slot.list(undefined).map((client) => [client.clientId, client.queued + client.inFlight])),
        queue: Array.from(slot.clients.all.get('me')?.session?.deliveries() ?? [], ({ stored }) => stored?.id),
        retained: slot.retained.topicsAfter('#', '', length),
        delayed: slot.journal.host.counters.delayed,
      });
      assert.deepEqual(show(next), show(first));
    });
  }
});
