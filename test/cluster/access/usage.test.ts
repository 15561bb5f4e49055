import assert from 'node:assert/strict';
import { LiveAccess } from '../../../src/cluster/access/live-access.ts';
import { AccountAccess, noPermissions } from '../../../src/cluster/access/account-access.ts';
import { mergeQuotas } from '../../../src/cluster/access/quota-fields.ts';
import type { ResourceKind, Payer, Quotas } from '../../../src/cluster/access/machine/quotas.ts';
import { Usage } from '../../../src/cluster/access/usage.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

const payer = (owner: string, quotas: Quotas = {}): Payer => ({ owner, quotas });

describe('the usage of a node', () => {
  it('refuses the largest owner first, then all, and recovers with the heap', async () => {
    const clock = new Simulator({ seed: 1 });
    let reading = { liveBytes: 0, limitBytes: 1000, isOld: false };
    const usage = new Usage({ clock, readHeap: () => reading });
    usage.open(payer('large')).add('filters', 1, 200);
    usage.open(payer('small')).add('filters', 1, 30);
    const refusedAt = async (liveBytes: number, kind: ResourceKind = 'filters', isOld = false): Promise<string[]> => {
      reading = { ...reading, liveBytes, isOld };
      await clock.runAsync(100);
      return ['large', 'small', 'new'].filter((owner) => usage.findRefusal(payer(owner), kind)?.limit === 'heap');
    };
    assert.deepEqual(await refusedAt(890), []);
    assert.deepEqual(await refusedAt(910), ['large']);
    assert.deepEqual(await refusedAt(970), ['large', 'small', 'new']);
    assert.deepEqual(await refusedAt(970, 'queued'), []);
    assert.deepEqual(await refusedAt(970, 'filters', true), []);
    assert.deepEqual(await refusedAt(400), []);
  });

  it('stops the largest queues when their payloads fill the memory outside of the heap', async () => {
    const clock = new Simulator({ seed: 1 });
    let memory = { residentBytes: 0, externalBytes: 0, limitBytes: 1000 };
    const usage = new Usage({ clock, readHeap: () => ({ liveBytes: 0, limitBytes: 1000 }), readMemory: () => memory });
    const [large, small] = [usage.open(payer('large'), 'stored'), usage.open(payer('small'), 'stored')];
    large.add('queued', 500, 1);
    small.add('queued', 90, 1);
    const stateAt = async (residentBytes: number, externalBytes = 600): Promise<string> => {
      memory = { ...memory, residentBytes, externalBytes };
      await clock.runAsync(100);
      assert.equal(usage.hasHeavyQueues('small'), false);
      const steps = {
        publishers: usage.hasHeavyQueues('large'),
        clean: large.findRefusal('queued') !== undefined,
        stored: usage.findQueueingRefusal(large.payer, 1, true) !== undefined,
        strict: usage.findStrictRefusal(large.payer, 1) !== undefined,
      };
      return [usage.findQueueState(), ...Object.entries(steps).flatMap(([name, is]) => (is ? [name] : []))].join(' ');
    };
    assert.equal(await stateAt(640), 'light');
    assert.equal(await stateAt(660), 'heavy publishers');
    assert.equal(await stateAt(810), 'full publishers clean');
    assert.equal(await stateAt(860), 'full publishers clean stored');
    assert.equal(await stateAt(960), 'full publishers clean stored strict');
    assert.match(large.findRefusal('queued')?.why ?? '', /memory of its machine or container/);
    assert.equal(large.findRefusal('connections'), undefined);
    // Many sessions hold the same few payloads.
    assert.equal(await stateAt(960, 50), 'light');
    // A process seldom gives memory back.
    large.add('queued', -450, 0);
    assert.equal(await stateAt(960), 'light');
    // So the next queue becomes heavy in a memory that is full already. What is on its way to it must still fit.
    large.add('queued', 60, 0);
    assert.equal(await stateAt(860), 'full publishers clean');
    assert.equal(await stateAt(960), 'full publishers clean stored strict');
    large.add('queued', 50, 0);
    assert.equal(await stateAt(860, 110), 'full publishers clean');
    assert.equal(await stateAt(860), 'full publishers clean stored');
  });

  it('limits the open requests of each owner and of all, but not small ones', () => {
    const readHeap = () => ({ liveBytes: 0, limitBytes: 80e6 });
    const usage = new Usage({ clock: new Simulator({ seed: 1 }), readHeap });
    const open = (owner: string, bytes: number): (() => void) => usage.openRequest(payer(owner), bytes);
    const close = open('ann', 6e6);
    assert.throws(() => open('ann', 6e6), { code: 'overloaded' });
    open('bea', 15e6);
    assert.throws(() => open('cy', 1e6), { code: 'overloaded' });
    open('cy', 1000);
    close();
    open('ann', 6e6);
  });

  it('refuses nothing because of memory that the program itself uses', () => {
    const readHeap = () => ({ liveBytes: 900, limitBytes: 1000 });
    const fleet = new Usage({ clock: new Simulator({ seed: 1 }), readHeap }).open(payer('fleet'), 'stored');
    fleet.add('sessions', 1, 30);
    for (const kind of ['connections', 'sessions', 'queued'] as const) assert.equal(fleet.findRefusal(kind), undefined);
  });

  it('counts the record that a device leaves behind once, up to the measured heap usage', async () => {
    const clock = new Simulator({ seed: 1 });
    const usage = new Usage({ clock, readHeap: () => ({ liveBytes: 750, limitBytes: 1000 }) });
    const fleet = usage.open(payer('fleet'));
    for (let round = 0; round < 100; round += 1) fleet.chargeLeftover('boiler/1', 10);
    assert.equal(fleet.findRefusal('devices'), undefined);
    for (let id = 0; id < 100; id += 1) fleet.chargeLeftover(`boiler/${id}`, 10);
    assert.equal(fleet.findRefusal('devices')?.limit, 'heap');
  });

  it('counts the records that devices leave behind for as long as the directory retains them', async () => {
    const clock = new Simulator({ seed: 1 });
    const usage = new Usage({ clock, readHeap: () => ({ liveBytes: 750, limitBytes: 1000 }) });
    const leave = (owner: string, count: number): void => {
      const holding = usage.open(payer(owner));
      for (let id = 0; id < count; id += 1) holding.chargeLeftover(`${owner}/${id}`, 10);
      holding.close();
    };
    const findRefused = (): string[] => ['early', 'late'].filter((owner) => usage.isShortOfHeap(owner));
    const passDays = async (count: number): Promise<void> => {
      for (let day = 0; day < count; day += 1) await clock.runAsync(86_400_000).then(findRefused);
    };
    leave('early', 70);
    await passDays(6);
    leave('late', 10);
    assert.deepEqual(findRefused(), ['early']);
    await passDays(2);
    leave('early', 70);
    await passDays(7);
    assert.deepEqual(findRefused(), ['early']);
    await passDays(7);
    assert.deepEqual(findRefused(), []);
  });

  it('counts stored data twice, for the replicas that the node may have to load', () => {
    const isRefused = (place: 'memory' | 'stored'): boolean => {
      const readHeap = () => ({ liveBytes: 0, limitBytes: 1000 });
      const holding = new Usage({ clock: new Simulator({ seed: 1 }), readHeap }).open(payer('ann'), place);
      holding.add('sessions', 1, 400);
      return holding.findRefusal('sessions') !== undefined;
    };
    assert.deepEqual([isRefused('memory'), isRefused('stored')], [false, true]);
  });

  it('releases a whole holding once, and ignores later calls', () => {
    const usage = new Usage({ clock: new Simulator({ seed: 1 }) });
    const ann = payer('ann', { devicesMax: 2 });
    const [one, two] = [usage.open(ann), usage.open(ann)];
    for (const holding of [one, two]) holding.add('devices', 1, 0);
    assert.equal(two.findRefusal('devices')?.why, 'the quota devicesMax of ann is 2');
    one.close();
    one.close();
    one.add('devices', -1, 0);
    assert.deepEqual(
      [1, 2].map((more) => two.findRefusal('devices', more)?.limit),
      [undefined, 'devicesMax'],
    );
  });

  it('has one rate limit per owner, which an oversized message does not consume', async () => {
    const clock = new Simulator({ seed: 1 });
    const usage = new Usage({ clock });
    const ann = payer('ann', { messagesPerSecondMax: 1, messageBytesMax: 5 });
    const limits = [6, 5, 5].map((bytes) => usage.takeMessage(ann, bytes)?.limit);
    assert.deepEqual(limits, ['messageBytesMax', undefined, 'messagesPerSecondMax']);
    await clock.runAsync(1000);
    assert.equal(usage.takeMessage(ann, 5), undefined);
  });
});

describe('the quotas of an account', () => {
  it('take precedence over those of its roles', () => {
    const merged = mergeQuotas([{ filtersMax: 1, devicesMax: undefined }, undefined, { filtersMax: 2, devicesMax: 3 }]);
    assert.deepEqual(merged, { filtersMax: 1, devicesMax: 3 });
    assert.equal(mergeQuotas([undefined, {}]), undefined);
  });

  it('apply after a change, which preserves its stored sessions', () => {
    const toAccess = (quotas: Quotas): AccountAccess =>
      new AccountAccess(new Map([['ann', { key: new Uint8Array(32), rights: { ...noPermissions, quotas } }]]));
    const access = new LiveAccess(toAccess({ filtersMax: 1 }));
    const kept: boolean[] = [];
    access.principalOf('ann').revoked.listen(({ keepsSessions }) => void kept.push(keepsSessions));
    access.set('ann', toAccess({ filtersMax: 2 }));
    assert.deepEqual([kept, access.principalOf('ann').quotas], [[true], { filtersMax: 2 }]);
  });
});
