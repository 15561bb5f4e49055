import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { RecordBytes } from '../../../../src/cluster/access/record-bytes.ts';
import { loadDevices } from '../../../../src/features/devices/api/directory.ts';
import { DirectoryOwner } from '../../../../src/features/devices/directory/directory-owner.ts';
import { OwnedRecords } from '../../../../src/features/devices/directory/owned-records.ts';
import { SlotQueries } from '../../../../src/features/devices/directory/slot-queries.ts';
import { withReplication } from '../../../../src/testing/sim-cluster.ts';
import { startFleet } from './fleet-fixture.ts';

type Site = Awaited<ReturnType<typeof startFleet>>;

const slots = 1024;
const nodes = ['n1', 'n2', 'n3'];
const options = withReplication(nodes);
const names = Array.from({ length: 30 }, (_, id) => `p/${id}`).toSorted();

async function startSite(): Promise<Site> {
  const site = await startFleet({ slots, options });
  await site.cluster.settle(Promise.all(names.map((name) => site.devices.put(name))));
  return site;
}

/** Lists and counts all devices, and returns how many slots these two queries have requested one by one. */
async function countSlotQueries({ cluster }: Site): Promise<number> {
  const { mock: calls } = mock.method(DirectoryOwner.prototype, 'call');
  const { devices } = cluster.node('n1');
  const [page, counts] = await cluster.settle(Promise.all([devices.list(), devices.count()]));
  assert.deepEqual(
    page.devices.map(({ device }) => device),
    names,
  );
  assert.equal(counts.unknown, names.length);
  return calls.callCount();
}

describe('the work of the device directory for empty slots', () => {
  afterEach(() => mock.restoreAll());

  it('is no query of each slot for a list or a count at a start', async () => {
    const site = await startSite();
    site.cluster.failPower();
    await site.cluster.settle(Promise.all(nodes.map((name) => site.fleet.start(name, options))));
    const count = await countSlotQueries(site);
    assert.ok(count > 0 && count < slots / 8, `${count} queries`);
  });

  it('is no query of each slot in a failover, and scans no slot twice', async () => {
    const site = await startSite();
    site.cluster.kill('n3', 'reset');
    const { mock: scans } = mock.method(SlotQueries.prototype, 'count');
    const count = await countSlotQueries(site);
    assert.ok(count > 0 && count < slots / 2, `${count} queries`);
    assert.equal(scans.callCount(), slots);
  });

  it('does not query a node again that has failed to respond', async () => {
    const site = await startSite();
    const { queries } = await loadDevices(site.cluster.node('n2'));
    const { mock: lists } = mock.method(queries, 'listOwned', () => Promise.reject(new Error('no response')));
    await countSlotQueries(site);
    assert.equal(lists.callCount(), 1);
  });

  it('is no sweep after a failover, but their bytes are released', async () => {
    const { cluster, node } = await startSite();
    const { records } = await loadDevices(node);
    const { mock: walks } = mock.method(OwnedRecords.prototype, 'walk');
    const { mock: releases } = mock.method(RecordBytes.prototype, 'release');
    cluster.kill('n3', 'reset');
    await cluster.pass(10_000);
    const countSlots = ({ calls }: typeof walks | typeof releases): number =>
      new Set(calls.map((call) => call.arguments[0])).size;
    assert.equal(countSlots(walks), new Set(names.map((name) => records.role.slotOf(name))).size);
    assert.equal(countSlots(releases), slots);
  });
});
