import assert from 'node:assert/strict';
import { sleep } from '../../../src/base/time/waiting.ts';
import { OwnedSlots, type OwnedSlotsDeps } from '../../../src/features/broker/cluster/owned-slots.ts';
import type { PlacementRole } from '../../../src/state/placement/api.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { apply, createSlot, messageOf, sampleCommands, toRequest } from './machine/slot-fixture.ts';

function createLargeRecords(length = 2500): readonly (readonly [string, Uint8Array])[] {
  const [open, subscribe] = sampleCommands;
  assert.ok(open !== undefined && subscribe?.kind === 'subscribe');
  const slot = createSlot();
  const more = Array.from({ length }, (_, at) => ({
    ...subscribe,
    subscription: { ...subscribe.subscription, text: `a/${at}`, filter: `a/${at}` },
  }));
  apply(slot, 'a', [open, ...more]);
  const changes = [...(slot.journal.take()?.changes ?? [])];
  return changes.flatMap(([key, value]) => (value === undefined ? [] : [[key, value] as const]));
}

describe('a slot with many filters that loses its lease while it is loaded', () => {
  it('writes nothing meanwhile, and is not reloaded when the lease is back', async () => {
    const clock = new Simulator({ seed: 1 });
    const records = createLargeRecords();
    const { host } = createSlot().journal;
    const state = { hasLease: true, reads: 0, writes: 0 };
    const joined: PlacementRole[] = [];
    const role = {
      slots: 1,
      owned: () => [0],
      isServing: () => state.hasLease,
      records: () => {
        state.reads += 1;
        state.hasLease = false;
        return records;
      },
      writeSlot: async () => ({ copies: (state.writes += 1) }),
    };
    const slots = new OwnedSlots({
      clock,
      host,
      limits: { slots: 1 },
      replication: { copies: 1 },
      placement: {
        join: (given: PlacementRole) => {
          joined.push(given);
          return role;
        },
      },
      missing: { findAbsence: () => undefined },
      notices: { sendToAll: async () => undefined },
    } as unknown as OwnedSlotsDeps);
    joined[0]?.loaded?.(0);
    await clock.runAsync(10);
    assert.deepEqual([slots.served(), state.writes], [[], 0]);
    state.hasLease = true;
    assert.equal(slots.served()[0]?.list('me')[0]?.subscriptions.length, 2500);
    assert.deepEqual([state.reads, host.counters.subscriptions], [1, 2500]);
  });
});

describe('many slots that arrive together', () => {
  it('share the work budget of a turn', async () => {
    const clock = new Simulator({ seed: 1 });
    const records = createLargeRecords(300);
    const { host } = createSlot().journal;
    const indexes = Array.from({ length: 16 }, (_, at) => at);
    const role = {
      slots: 16,
      owned: () => indexes,
      isServing: () => true,
      records: () => records,
      writeSlot: async () => ({ copies: 1 }),
    };
    const joined: PlacementRole[] = [];
    const slots = new OwnedSlots({
      clock,
      host,
      limits: { slots: 16 },
      replication: { copies: 1 },
      placement: { join: (given: PlacementRole) => joined.push(given) && role },
      missing: { findAbsence: () => undefined },
      notices: { sendToAll: async () => undefined },
    } as unknown as OwnedSlotsDeps);
    for (const index of indexes) joined[0]?.loaded?.(index);
    assert.equal(slots.served().length, 3);
    await clock.runAsync(10);
    assert.deepEqual([slots.served().length, host.counters.subscriptions], [16, 16 * 300]);
  });
});

describe('a slot in which a large session ends', () => {
  for (const fate of ['stays', 'loses its lease', 'is released'] as const) {
    it(`is confirmed only if it is stored, when it ${fate} before the next turn`, async () => {
      const clock = new Simulator({ seed: 1 });
      const records = createLargeRecords(5100);
      const state = { hasLease: true, writes: 0 };
      const joined: PlacementRole[] = [];
      const role = {
        slots: 1,
        isServing: () => state.hasLease,
        records: () => records,
        writeSlot: async () => ({ copies: (state.writes += 1) }),
      };
      const slots = new OwnedSlots({
        clock,
        host: createSlot().journal.host,
        limits: { slots: 1 },
        replication: { copies: 1 },
        placement: {
          join: (given: PlacementRole) => {
            joined.push(given);
            return role;
          },
        },
        missing: { findAbsence: () => undefined },
        notices: { send: () => undefined, sendToAll: async () => undefined, broadcastRoute: async () => undefined },
        offline: { onOpen: () => undefined },
        revoked: { isEmpty: true },
        runJob: () => new Promise(() => undefined),
      } as unknown as OwnedSlotsDeps);
      joined[0]?.loaded?.(0);
      await clock.runAsync(10);
      const [open] = sampleCommands;
      assert.ok(open?.kind === 'open');
      const connection = { ...open.connection, id: 'second', at: open.connection.at + 1 };
      state.writes = 0;
      const reply = slots.serve(toRequest('b', [{ ...open, start: 'clean', connection }]), 'a');
      assert.deepEqual({ ...state }, { hasLease: true, writes: 0 });
      if (fate === 'loses its lease') state.hasLease = false;
      if (fate === 'is released') joined[0]?.released?.(0, 'lost');
      await clock.runAsync(10);
      assert.deepEqual([(await reply).confirmed, state.writes > 0], fate === 'stays' ? [[0], true] : [[], false]);
    });
  }
});

describe('a slot whose changes need several writes', () => {
  it('sends their notices before those of later changes that are confirmed in the same turn', async () => {
    const clock = new Simulator({ seed: 1 });
    const confirmations: (() => void)[] = [];
    const receivers: string[] = [];
    const joined: PlacementRole[] = [];
    const role = {
      slots: 1,
      owned: () => [0],
      isServing: () => true,
      records: () => [],
      writeSlot: () => new Promise((resolve) => void confirmations.push(() => resolve({ copies: 1 }))),
    };
    const slots = new OwnedSlots({
      clock,
      host: createSlot().journal.host,
      limits: { slots: 1 },
      replication: { copies: 1 },
      placement: { join: (given: PlacementRole) => joined.push(given) && role },
      missing: { findAbsence: () => undefined },
      notices: { send: (node: string) => receivers.push(node), sendToAll: async () => undefined },
      revoked: { isEmpty: true },
    } as unknown as OwnedSlotsDeps);
    joined[0]?.loaded?.(0);
    await clock.runAsync(10);
    const journal = slots.served()[0]?.journal;
    assert.ok(journal !== undefined);
    const replies = Object.entries({ first: 8 * 1024 * 1024, second: 1 }).map(([node, size]) => {
      for (const key of ['m1', 'm2']) journal.write(key, new Uint8Array(size));
      journal.notify(node, { kind: 'moved', slot: 0 });
      return slots.serve(toRequest(node, [{ kind: 'probe', filter: 'a' }]), node);
    });
    for (const confirm of confirmations) confirm();
    await Promise.all(replies);
    assert.deepEqual(receivers, ['first', 'second']);
  });
});

describe('a search for retained messages', () => {
  for (const [event, isCovered] of [
    ['is at rest', true],
    ['is loaded only during the search', false],
    ['is handed over during the search', false],
    ['is loaded again during the search', false],
    ['is written during the search', true],
    ['waits for its first write', false],
  ] as const) {
    it(`${isCovered ? 'covers' : 'does not cover'} a slot that ${event}`, async () => {
      const clock = new Simulator({ seed: 1 });
      const joined: PlacementRole[] = [];
      const writeSlot = async (): Promise<{ copies: number }> => {
        await sleep(clock, event === 'waits for its first write' ? 100 : 5);
        return { copies: 1 };
      };
      const role = { slots: 1, isServing: () => true, isServingAll: () => true, records: () => [], writeSlot };
      const slots = new OwnedSlots({
        clock,
        host: createSlot().journal.host,
        limits: { slots: 1 },
        replication: { copies: 1 },
        placement: { join: (given: PlacementRole) => joined.push(given) && role },
        missing: { findAbsence: () => undefined },
        notices: { sendToAll: async () => undefined },
      } as unknown as OwnedSlotsDeps);
      if (event !== 'is loaded only during the search') joined[0]?.loaded?.(0);
      await clock.runAsync(10);
      const response = slots.search(() => sleep(clock, 2).then(() => [[]]));
      if (event.startsWith('is loaded')) joined[0]?.loaded?.(0);
      if (event.startsWith('is handed over')) joined[0]?.released?.(0, 'handed-over');
      if (event.startsWith('is written')) {
        slots.change(0, ({ retained }) => {
          for (const payload of ['on', '']) retained.set(messageOf('state', payload), false);
        });
      }
      await clock.runAsync(10);
      const servedSlots = Uint8Array.of(isCovered ? 1 : 0);
      assert.deepEqual(await response, { kind: 'matches', servedSlots, slotsByFilter: [[]] });
    });
  }
});
