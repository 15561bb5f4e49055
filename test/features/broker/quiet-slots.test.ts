import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { OwnedSlots, type OwnedSlotsDeps } from '../../../src/features/broker/cluster/owned-slots.ts';
import { RevokedSessions } from '../../../src/features/broker/cluster/revoked-sessions.ts';
import type { PlacementRole } from '../../../src/state/placement/api.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { apply, createSlot, sampleCommands } from './machine/slot-fixture.ts';

const indexes = Array.from({ length: 64 }, (_, index) => index);
/** The other slots are empty. */
const withClient = [5, 40];

async function start() {
  const clock = new Simulator({ seed: 1 });
  const revoked = new RevokedSessions('a', clock);
  const joined: PlacementRole[] = [];
  const state = { hasLease: true };
  const isServing = mock.fn((_index: number) => state.hasLease);
  const writeSlot = async () => ({ copies: 1 });
  const sample = createSlot();
  apply(sample, 'a', sampleCommands.slice(0, 1));
  const stored = [...(sample.journal.take()?.changes ?? [])];
  const records = (index: number) => (withClient.includes(index) ? stored : []);
  const role = { slots: indexes.length, owned: () => indexes, records, isServing, writeSlot, hasFullNode: () => false };
  const slots = new OwnedSlots({
    clock,
    revoked,
    host: createSlot().journal.host,
    limits: { slots: indexes.length },
    replication: { copies: 1 },
    placement: { join: (given: PlacementRole) => joined.push(given) && role },
    missing: { findAbsence: () => undefined, update: () => undefined },
    notices: { sendToAll: async () => undefined },
  } as unknown as OwnedSlotsDeps);
  for (const index of indexes) joined[0]?.loaded?.(index);
  await clock.runAsync(10);
  slots.tick(0);
  /** Returns the slots that the tick has visited. */
  const tick = (sweeps = 0): readonly number[] => {
    isServing.mock.resetCalls();
    slots.tick(sweeps);
    return isServing.mock.calls.map(({ arguments: [index] }) => index);
  };
  return { clock, isServing, revoked, slots, state, tick };
}

describe('the tick of a broker with idle slots', () => {
  it('visits only those that it sweeps, and those with clients after five seconds', async () => {
    const { clock, tick } = await start();
    assert.deepEqual([tick(), tick(2)], [[], [1, 2]]);
    await clock.runAsync(5000);
    assert.deepEqual([tick(), tick()], [withClient, []]);
  });

  it('visits a slot after a change, and again at its deadline', async () => {
    const { clock, slots, tick } = await start();
    const dueAt = clock.wallMs() + 1000;
    slots.change(7, ({ clients }) => void Object.defineProperty(clients, 'dueAt', { value: dueAt }));
    assert.deepEqual([tick(), tick(), slots.dueMs], [[7], [], dueAt]);
    await clock.runAsync(1000);
    assert.deepEqual(tick(), [7]);
  });

  it('visits all after a revocation', async () => {
    const { revoked, tick } = await start();
    revoked.add('session', 'meter');
    assert.deepEqual([tick(), tick()], [indexes, []]);
  });

  it('visits those with clients when the brokers change, and again if they had no lease', async () => {
    const { slots, state, tick } = await start();
    state.hasLease = false;
    slots.onBrokers();
    assert.deepEqual([tick(), slots.dueMs], [withClient, 0]);
    state.hasLease = true;
    assert.deepEqual([tick(), tick()], [withClient, []]);
  });

  it('visits none to learn that no state store is full', async () => {
    const { isServing, slots } = await start();
    isServing.mock.resetCalls();
    assert.deepEqual([slots.hasFullStore(), isServing.mock.callCount()], [false, 0]);
  });

  it('is not needed for a listing to check expiry against the current time', async () => {
    const { clock, slots } = await start();
    await clock.runAsync(3000);
    slots.list({ kind: 'messages', filter: '#', after: '' });
    assert.equal(slots.served()[0]?.journal.expiryNow, Math.floor(clock.wallMs()));
  });
});
