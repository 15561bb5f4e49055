import assert from 'node:assert/strict';
import { Usage } from '../../../../src/cluster/access/usage.ts';
import type { BrokerSlot } from '../../../../src/features/broker/machine/slot/broker-slot.ts';
import { responseToCode } from '../../../../src/features/broker/cluster/slot-outbox.ts';
import type { Command } from '../../../../src/features/broker/machine/slot/commands.ts';
import { codes } from '../../../../src/io/mqtt/machine/reason-codes.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { apply, createSlot, messageOf, sampleCommands } from './slot-fixture.ts';

const message = messageOf('t/1', 'x', { qos: 1, publisher: 'sender' });
const terms = { qos: 1, retain: false, subscriptionIds: undefined, shared: undefined } as const;
const commands: readonly Command[] = [
  { kind: 'publish', message, job: undefined },
  { kind: 'give', clientId: 'me', message, terms, job: undefined },
];

describe('a message for which the heap had no capacity', () => {
  for (const command of commands) {
    it(`is not acknowledged when its ${command.kind} is retried later, even at the next owner`, () => {
      const usage = new Usage({
        clock: new Simulator({ seed: 1 }),
        readHeap: () => ({ liveBytes: 0, limitBytes: 1e6 }),
      });
      const payer = { owner: 'ann', quotas: {} };
      const host = { quotaAccounting: { usage, payerOf: () => payer }, isDurable: () => true };
      const slot = createSlot([], {}, undefined, host);
      apply(slot, 'own', sampleCommands.slice(0, 2));
      const queues = usage.open(payer, 'stored');
      queues.add('queued', 0, 1e6);
      // The other command changes the slot, so that it notes the whole request as seen.
      const request = [
        { kind: 'retain', message: messageOf('r', 'x', { retain: true }), job: undefined } as const,
        command,
      ];
      const send = (to: BrokerSlot, sent: readonly Command[]): number | undefined =>
        apply(to, 'other', sent).map(responseToCode).at(-1);
      assert.equal(send(slot, request), codes.busy);
      queues.close();
      const records = [...(slot.journal.take()?.changes ?? [])].flatMap(([key, value]) =>
        value ? [[key, value] as const] : [],
      );
      for (const owner of [slot, createSlot(records, {}, undefined, host)]) {
        assert.equal(send(owner, request), codes.busy);
        // The client sends it again, and the answer to that is lost too.
        assert.deepEqual(
          [1, 2].map(() => send(owner, [...request, command])),
          [codes.success, codes.success],
        );
        assert.equal(
          owner.list('me').reduce((sum, { queued, inFlight }) => sum + queued + inFlight, 0),
          1,
        );
      }
    });
  }
});

describe('a retained message for which the state store had no capacity', () => {
  it('is not acknowledged when its command is retried later, even at the next owner', () => {
    let isFull = true;
    const slot = createSlot([], {}, undefined, { isStoreFull: () => isFull });
    const retain = { kind: 'retain', message: messageOf('r', 'x', { retain: true }), job: undefined } as const;
    // A job changes the slot, so that it notes the whole request as seen.
    const will = { ...retain, message: messageOf('w', 'x', { retain: true }), job: { source: 'job', number: 1 } };
    const send = (to: BrokerSlot, ...more: readonly Command[]): number | undefined =>
      apply(to, 'other', [will, retain, ...more])
        .map(responseToCode)
        .at(-1);
    assert.equal(send(slot), codes.busy);
    isFull = false;
    const records = [...(slot.journal.take()?.changes ?? [])].flatMap(([key, value]) =>
      value ? [[key, value] as const] : [],
    );
    for (const owner of [slot, createSlot(records)]) {
      assert.deepEqual([send(owner), owner.retained.find('r')], [codes.busy, undefined]);
      assert.deepEqual([send(owner, retain), send(owner, retain)], [codes.success, codes.success]);
      assert.ok(owner.retained.find('r'));
    }
  });
});
