import assert from 'node:assert/strict';
import type { BusEvent, BusSubscription } from '../../../../src/cluster/bus/api.ts';
import { hasCode, sum, type BusCases } from './bus-context.ts';

/** What groups must do, wherever their members are. */
export const groupCases: BusCases = {
  'gives each event of a random group to exactly one member, and some to each': async (setup) => {
    const counts = await setup.serveOnce('random');
    assert.equal(counts.includes(0), false, counts.join(' '));
  },

  'gives each event of a local-first group to exactly one member, at the node that publishes if it has one': async (
    setup,
  ) => {
    const counts = await setup.serveOnce('local-first');
    if (setup.isCluster) assert.deepEqual(counts, [60, 0, 0]);
  },

  'gives each event of an oldest group to the same member': async (setup) => {
    assert.deepEqual(await setup.serveOnce('oldest'), [60, 0, 0]);
  },

  'gives each event of a group by key to exactly one member, and some to each': async (setup) => {
    const counts = await setup.serveOnce('by-key');
    assert.equal(counts.includes(0), false, counts.join(' '));
  },

  'gives each event of a least-pending group to exactly one member': async (setup) => {
    await setup.serveOnce('least-pending');
  },

  'keeps the oldest member of a group through joins, and takes the next when it leaves': async (setup) => {
    const got: number[] = [];
    const group = { name: 'o', strategy: 'oldest' } as const;
    const join = (index: 0 | 1 | 2): Promise<BusSubscription> =>
      setup.subscribe(index, '/o', () => void got.push(index), { group });
    const winners = async (): Promise<readonly number[]> => {
      got.length = 0;
      for (const index of [0, 1, 2] as const) setup.publish(index, '/o');
      await setup.until(() => got.length === 3);
      await setup.rest();
      return got;
    };
    const oldest = await join(0);
    assert.deepEqual(await winners(), [0, 0, 0]);
    await join(1);
    await join(2);
    assert.deepEqual(await winners(), [0, 0, 0]);
    oldest.stop();
    // Peers learn of the changes in the order in which they happened.
    await setup.collect(0, ['/later']);
    assert.deepEqual(await winners(), [1, 1, 1]);
  },

  'respects the choice of a group although the node also hosts a subscription outside it': async (setup) => {
    const plain = [await setup.collect(1, ['/h/*']), await setup.collect(2, ['/h/*'])];
    const counts = await setup.group('h', 'random');
    for (let index = 0; index < 50; index += 1) setup.publish(0, `/h/${index}`);
    await setup.until(() => sum(counts) === 50 && plain.every((got) => got.length === 50));
    await setup.rest();
    assert.equal(sum(counts), 50);
  },

  'keeps a key at one member of a group by key': async (setup) => {
    const owners = new Map<unknown, Set<number>>();
    for (const index of [0, 1, 2] as const) {
      const group = { name: 'keys', strategy: 'by-key' } as const;
      await setup.subscribe(index, '/k/*', (event) => addTo(owners, event.value, index), { group });
    }
    for (let index = 0; index < 90; index += 1) {
      const key = `key-${index % 9}`;
      setup.buses[index % 3 === 0 ? 1 : 0].publish(`/k/${index}`, key, { key });
    }
    await setup.until(() => owners.size === 9);
    await setup.rest();
    for (const [key, members] of owners) assert.equal(members.size, 1, String(key));
  },

  'moves to a new member of a group by key its own share of the keys, and no other': async (setup) => {
    const owners = new Map<unknown, number>();
    let handled = 0;
    const join = async (index: 0 | 1 | 2): Promise<void> => {
      const take = (event: BusEvent): void => {
        owners.set(event.value, index);
        handled += 1;
      };
      await setup.subscribe(index, '/n', take, { group: { name: 'n', strategy: 'by-key' } });
    };
    const publishAll = async (): Promise<ReadonlyMap<unknown, number>> => {
      handled = 0;
      for (let key = 0; key < 300; key += 1) setup.buses[0].publish('/n', key, { key: `key-${key}` });
      await setup.until(() => handled === 300);
      return new Map(owners);
    };
    await join(0);
    await join(1);
    const before = await publishAll();
    assert.deepEqual(await publishAll(), before);
    await join(2);
    const moved = [...(await publishAll())].filter(([key, owner]) => before.get(key) !== owner);
    assert.ok(moved.every(([, owner]) => owner === 2));
    // A third, with a tolerance of six standard deviations.
    assert.ok(moved.length > 50 && moved.length < 150, String(moved.length));
  },

  'refuses another strategy for a group that exists': async (setup) => {
    const group = { name: 'one', strategy: 'oldest' } as const;
    await setup.subscribe(1, '/x', () => undefined, { group });
    const other = { group: { name: 'one', strategy: 'random' } } as const;
    assert.throws(() => setup.buses[0].subscribe('/y', () => undefined, other), hasCode('group-conflict'));
  },
};

function addTo(owners: Map<unknown, Set<number>>, key: unknown, member: number): void {
  const members = owners.get(key) ?? new Set();
  members.add(member);
  owners.set(key, members);
}
