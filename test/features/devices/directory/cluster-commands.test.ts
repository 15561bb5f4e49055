import assert from 'node:assert/strict';
import { endOf, startFleet } from './fleet-fixture.ts';

/** Enough devices that each node owns the record of at least one. */
const names = Array.from({ length: 12 }, (_, n) => `p/d${n}`);

/** Starts a fleet whose devices are expected back, because their node n3 has restarted. Commands come from n1. */
async function startWithAwaitedDevices() {
  const { fleet, cluster, node, devices } = await startFleet();
  for (const name of names) fleet.connect('n3', name).subscribe();
  await cluster.pass(1000);
  await cluster.settle(cluster.stop('n3'));
  await cluster.settle(fleet.start('n3'));
  await cluster.pass(10_000);
  const send = async (name: string, timeoutMs: number): Promise<{ end: unknown; tookMs: number }> => {
    const startMs = node.parts.clock.now();
    const end = await endOf(devices.command(name, 'fan', timeoutMs, { timeoutMs }));
    return { end, tookMs: node.parts.clock.now() - startMs };
  };
  const sendToAll = (timeoutMs: number) => cluster.settle(Promise.all(names.map((name) => send(name, timeoutMs))));
  return { fleet, cluster, send, sendToAll };
}

function endsOf(results: readonly { end: unknown }[]): readonly unknown[] {
  return [...new Set(results.map(({ end }) => end))];
}

describe('a command for a device that is expected back', () => {
  it('reaches the device before its record shows the new connection', async () => {
    const { fleet, sendToAll } = await startWithAwaitedDevices();
    for (const name of names) fleet.connect('n2', name).subscribe();
    assert.deepEqual(endsOf(await sendToAll(300)), ['replied']);
  });

  for (const holder of ['n1', 'n2']) {
    it(`follows the waiting commands if the device has connected to ${holder} since the last poll`, async () => {
      const { fleet, cluster, send } = await startWithAwaitedDevices();
      const first = send('p/d0', 10_000);
      await cluster.pass(2000);
      fleet.connect(holder, 'p/d0').subscribe();
      await cluster.pass(50);
      assert.deepEqual(endsOf(await cluster.settle(Promise.all([first, send('p/d0', 300)]))), ['replied']);
      assert.deepEqual(fleet.received, [10_000, 300]);
    });
  }

  it('reaches the device if a failover of its record has left no time to wait', async () => {
    const { fleet, cluster, sendToAll } = await startWithAwaitedDevices();
    cluster.kill('n2', 'silent');
    for (const name of names) fleet.connect('n3', name).subscribe();
    const results = await sendToAll(300);
    assert.ok(results.some(({ tookMs }) => tookMs > 300));
    assert.deepEqual(endsOf(results), ['replied']);
  });

  it('follows the waiting commands within its timeout while its record is unavailable', async () => {
    const { fleet, cluster, send, sendToAll } = await startWithAwaitedDevices();
    const earlier = [10_000, 9000].flatMap((timeoutMs) => names.map((name) => send(name, timeoutMs)));
    await cluster.pass(1000);
    cluster.kill('n2', 'silent');
    for (const name of names) fleet.connect('n3', name).subscribe();
    await cluster.pass(50);
    const results = await sendToAll(300);
    assert.deepEqual(
      results.filter(({ tookMs }) => tookMs > 300),
      [],
    );
    assert.deepEqual(endsOf([...results, ...(await cluster.settle(Promise.all(earlier)))]), ['replied']);
  });

  it('keeps its place in a burst that reaches the device before its record does', async () => {
    const { fleet, cluster, send } = await startWithAwaitedDevices();
    fleet.connect('n2', 'p/d0').subscribe();
    const timeoutsMs = Array.from({ length: 10 }, (_, n) => 200 + n);
    const results = await cluster.settle(Promise.all(timeoutsMs.map((timeoutMs) => send('p/d0', timeoutMs))));
    assert.deepEqual(endsOf(results), ['replied']);
    assert.deepEqual(fleet.received, timeoutsMs);
  });

  it('fails as offline within its timeout if no node has the device', async () => {
    const { sendToAll } = await startWithAwaitedDevices();
    const results = await sendToAll(300);
    assert.deepEqual(endsOf(results), ['offline']);
    assert.ok(results.every(({ tookMs }) => tookMs <= 300));
  });

  it('fails as unreachable within its timeout if a node that may have the device does not respond', async () => {
    const { fleet, cluster, sendToAll } = await startWithAwaitedDevices();
    cluster.network.faults.partition(['n2'], ['n1', 'n3']);
    for (const name of names) fleet.connect('n2', name).subscribe();
    // The other commands wait for the records that n2 owns.
    const inTime = (await sendToAll(300)).filter(({ tookMs }) => tookMs <= 300);
    assert.deepEqual(endsOf(inTime), ['unreachable']);
  });

  it('fails within its timeout if the device has not subscribed, and its record is unavailable', async () => {
    const { fleet, cluster, sendToAll } = await startWithAwaitedDevices();
    for (const name of names) fleet.connect('n1', name).publish('report', {});
    await cluster.pass(100);
    cluster.kill('n2', 'silent');
    const results = await sendToAll(300);
    assert.deepEqual(endsOf(results), ['unreachable']);
    assert.ok(results.every(({ tookMs }) => tookMs <= 300));
  });
});
