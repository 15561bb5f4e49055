import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { mock } from 'node:test';
import { DenyList } from '../../../src/features/broker/access/deny-list.ts';
import { SharedDenyList } from '../../../src/features/broker/shared-deny-list.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { fillStore } from '../../fill-store.ts';

const client = { clientId: 'meter-7-b', user: 'anna', remote: '10.1.2.3:4711' };
const anna = { by: 'user', value: 'anna' } as const;

async function start(cluster: SimCluster, name: string): Promise<{ list: DenyList; shared: SharedDenyList }> {
  const node = await cluster.settle(cluster.start(name, { data: '/data' }));
  const list = new DenyList(node.parts.clock);
  const shared = new SharedDenyList(node, list, () => undefined);
  await cluster.settle(shared.start());
  await cluster.pass(1000);
  return { list, shared };
}

describe('the deny list of a cluster', () => {
  it('is enforced on a full disk, and is stored when there is space again', async () => {
    const cluster = new SimCluster(1, ['a']);
    const { list, shared } = await start(cluster, 'a');
    const { faults, names } = cluster.disk('a');
    faults.totalBytes = names.usedBytes;
    for (const rule of [{ by: 'user', value: 'ben' } as const, anna]) {
      await assert.rejects(cluster.settle(shared.deny(rule)), { code: 'disk-full' });
    }
    await cluster.pass(11_000);
    assert.ok(list.denies(client));
    faults.totalBytes = Number.MAX_SAFE_INTEGER;
    await cluster.pass(11_000);
    cluster.failPower();
    assert.ok((await start(cluster, 'a')).list.denies(client));
  });

  it('is stored even in a full state store, and purges entries that ended long ago', async () => {
    const cluster = new SimCluster(1, ['a']);
    const first = await start(cluster, 'a');
    fillStore(cluster.node('a'));
    await cluster.settle(first.shared.deny(anna));
    cluster.failPower();
    const { list, shared } = await start(cluster, 'a');
    assert.ok(list.denies(client));
    await cluster.settle(shared.allow(anna));
    const { clock, storage } = cluster.node('a').parts;
    const laterMs = clock.wallMs() + 31 * 86_400_000;
    mock.method(clock, 'wallMs', () => laterMs);
    await cluster.pass(6000);
    mock.restoreAll();
    assert.equal(storage?.state.table('mqtt-deny-1').size, 0);
  });

  it('refuses by id, user, address and pattern on every node, until the entry expires', async () => {
    const cluster = new SimCluster(1, ['a', 'b']);
    const [a, b] = [await start(cluster, 'a'), await start(cluster, 'b')];
    const rules = [
      ['client', 'meter-7-b', 'meter-7'],
      ['user', 'anna', 'ann*'],
      ['address', '::ffff:10.1.2.3', '10.1.2.4'],
      ['address', '10.0.0.0/15', '10.0.0.0/16'],
      ['address', '::/0', 'fd00::/8'],
      ['client-pattern', 'meter-*-*', 'meter-*-a'],
      ['user-pattern', '*nn*', 'ann*na'],
    ] as const;
    for (const [by, value, other] of rules) {
      await cluster.settle(a.shared.deny({ by, value: other }));
      assert.equal(b.list.denies(client), false, other);
      const untilMs = cluster.node('a').parts.clock.wallMs() + 1000;
      assert.deepEqual(await cluster.settle(a.shared.deny({ by, value, untilMs })), { missing: [] });
      assert.equal(b.list.denies(client), true, value);
      await cluster.pass(1000);
    }
    await assert.rejects(a.shared.deny({ by: 'address', value: '10.0.0.256' }), /not an IP address/);
  });

  it('survives a power failure, and a node that was down does not resurrect a removed entry', async () => {
    const cluster = new SimCluster(2, ['a', 'b']);
    const [first] = [await start(cluster, 'a'), await start(cluster, 'b')];
    await cluster.settle(first.shared.deny(anna));
    cluster.failPower('a', 'b');
    const a = await start(cluster, 'a');
    assert.deepEqual(a.list.rules, [anna]);
    await cluster.settle(a.shared.allow(anna));
    const ben = { by: 'user', value: 'ben' } as const;
    await cluster.settle(a.shared.deny(ben));
    const b = await start(cluster, 'b');
    await cluster.pass(11_000);
    assert.deepEqual([a.list.rules, b.list.rules, a.list.digest], [[ben], [ben], b.list.digest]);
  });

  it('reads a record of version 1', async () => {
    const cluster = new SimCluster(3, ['a']);
    await start(cluster, 'a');
    cluster
      .node('a')
      .parts.storage?.state.table('mqtt-deny-1')
      .put('address 16776970/24', readFileSync('test/fixtures/mqtt-deny-1.txt'));
    await cluster.settle(cluster.stop('a'));
    assert.equal((await start(cluster, 'a')).list.denies(client), true);
  });
});
