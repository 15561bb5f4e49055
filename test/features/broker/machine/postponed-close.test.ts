import assert from 'node:assert/strict';
import type { BrokerSlot } from '../../../../src/features/broker/machine/slot/broker-slot.ts';
import type { Command, OpenCommand } from '../../../../src/features/broker/machine/slot/commands.ts';
import { apply, createSlot, messageOf, sampleCommands } from './slot-fixture.ts';

const [sampleOpen, subscribe] = sampleCommands;
assert.ok(sampleOpen?.kind === 'open' && subscribe?.kind === 'subscribe');
const open: OpenCommand = { ...sampleOpen, will: undefined };
const close = {
  kind: 'close',
  clientId: 'me',
  connection: 'first',
  expiryMs: open.expiryMs,
  keepsWill: false,
} as const;

function takeKeys({ journal }: BrokerSlot): readonly string[] {
  return [...(journal.take()?.changes.keys() ?? [])].filter((key) => key !== 't');
}

function createClosed(before: readonly Command[], last: Command = close): BrokerSlot {
  const slot = createSlot();
  apply(slot, 'before', before);
  takeKeys(slot);
  apply(slot, 'close', [last]);
  return slot;
}

describe('the record of a closed connection', () => {
  it('waits until it is released, and needs no command number', () => {
    const slot = createClosed([open, subscribe]);
    assert.deepEqual([takeKeys(slot), slot.list('me')[0]?.isConnected], [[], false]);
    assert.deepEqual([slot.journal.releasePostponed(), takeKeys(slot)], [true, ['cme']]);
    assert.equal(slot.journal.releasePostponed(), false);
  });

  it('is part of the next write of its slot', () => {
    const slot = createClosed([open]);
    apply(slot, 'next', [{ kind: 'retain', message: messageOf('r', 'x', { retain: true }), job: undefined }]);
    assert.deepEqual([takeKeys(slot), slot.journal.releasePostponed()], [['cme', 'rr', 'pnext'], false]);
  });

  const shared = { ...subscribe, subscription: { ...subscribe.subscription, text: '$share/g/t/#', group: 'g' } };
  for (const [what, before, last] of [
    ['cancels a will', [sampleOpen], close],
    ['publishes a will', [sampleOpen], { ...close, keepsWill: true }],
    ['changes the expiry', [open], { ...close, expiryMs: 5 }],
    ['takes a member from a shared subscription', [open, shared], close],
  ] as const) {
    it(`is written immediately if the disconnect ${what}`, () => {
      assert.ok(takeKeys(createClosed(before, last)).includes('cme'));
    });
  }
});
