import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import { ReplicaCluster } from './replica-cluster.ts';

const three = ['a', 'b', 'c'];
let nodes: ReplicaCluster;

/** The leader is a. */
async function begin(names: readonly string[], copies: 2 | 3 = 3, records = true): Promise<void> {
  nodes = new ReplicaCluster(names);
  await nodes.start(...names);
  await nodes.define('a', { copies, strict: true, ...(records && { topics: ['/jobs'] }) });
}

function write(ms: number, work: () => unknown = () => undefined): Promise<number> {
  return nodes.measurePause('b', work, ms);
}

async function slowDown(...names: readonly string[]): Promise<void> {
  for (const name of names) nodes.cluster.disk(name).faults.delayMaxMs = 400;
  await write(20_000);
}

/** Cuts a off for the first time, connects it for the second, and so on. */
async function flapLeader(...timesMs: readonly number[]): Promise<void> {
  const { cluster } = nodes;
  for (const [index, ms] of timesMs.entries()) {
    cluster.network.faults.setDark('a', index % 2 === 0);
    await cluster.pass(ms);
  }
  cluster.network.faults.setDark('a', false);
}

async function findReplicas(): Promise<readonly string[]> {
  const { home: leader, copy = leader, copyNodes = [copy] } = await nodes.info('b');
  return [leader, ...copyNodes].toSorted();
}

/** The crash of a leader leaves a gap in the recording. */
async function expectBothRecords(): Promise<void> {
  await nodes.append('c', 'next');
  assert.deepEqual((await nodes.read('c')).filter((value) => value !== 'gap').slice(-2), ['last', 'next']);
}

describe('a strict stream with a degraded replica', () => {
  afterEach(() => nodes.killAll());

  for (const [slow, role] of Object.entries({ a: 'home', c: 'copy' })) {
    it(`does not wait for the slow disk of its ${role}, and counts it again when it recovers`, async () => {
      await begin(three);
      await slowDown(slow);
      assert.ok((await write(3000)) < 30);
      assert.equal((await findReplicas()).includes(slow), false);
      assert.match(healthOf(nodes.cluster.node(slow)).listRaisedWarnings()[0]?.message ?? '', /has a slow disk/);
      nodes.cluster.disk(slow).faults.delayMaxMs = 2;
      await nodes.cluster.pass(12_000);
      assert.deepEqual(await findReplicas(), three);
      assert.deepEqual(healthOf(nodes.cluster.node(slow)).listRaisedWarnings(), []);
      assert.equal((await nodes.read('b')).includes('gap'), false);
    });

    it(`waits only during the first partition of a flapping ${role}`, async () => {
      await begin(three);
      const { cluster } = nodes;
      const flap = async (): Promise<void> => {
        cluster.network.faults.isolate(slow);
        await cluster.pass(4000);
        cluster.network.faults.heal();
      };
      await write(4000, flap);
      for (let turn = 0; turn < 3; turn += 1) assert.ok((await write(4000, flap)) < 30);
    });
  }

  for (const lost of ['a', 'b']) {
    it(`keeps each record, and continues with the slow disk, if ${lost} loses its disk too`, async () => {
      await begin(three);
      await slowDown('c');
      await nodes.append('a', 'last');
      nodes.cluster.kill(lost, 'reset');
      nodes.cluster.disk(lost).erase();
      await expectBothRecords();
    });
  }

  it('is not taken over by the out-of-sync replica', async () => {
    await begin(three);
    await slowDown('c');
    nodes.cluster.kill('c', 'reset');
    await nodes.append('a', 'last');
    nodes.killAll();
    nodes.options = { seeds: [] };
    await nodes.start('c');
    await nodes.cluster.pass(15_000);
    assert.match(
      healthOf(nodes.cluster.node('c')).listRaisedWarnings()[0]?.message ?? '',
      /node a and b may have records/,
    );
    nodes.options = { seeds: ['c:7700'] };
    await nodes.start('a', 'b');
    await expectBothRecords();
  });

  it('stays on a slow leader while the registry could not record a successor', async () => {
    await begin(three);
    for (const name of three) nodes.registry.cutOff(name);
    await slowDown('a');
    assert.equal((await nodes.info('b')).home, 'a');
  });

  describe('whose leader becomes unresponsive', () => {
    /** Without the registry, a cannot hand over. */
    async function degradeLeader(records: boolean): Promise<void> {
      await begin(three, 3, records);
      nodes.registry.cutOff('a');
      await slowDown('a');
    }

    it('is taken over if the leader is degraded, and keeps each record once', async () => {
      await degradeLeader(false);
      const before = await nodes.read('b');
      assert.ok((await write(4000, () => flapLeader(4000))) < 3000);
      nodes.registry.reconnect('a');
      await nodes.append('a', 'last');
      await expectBothRecords();
      const after = await nodes.read('a');
      assert.deepEqual(after.slice(0, before.length), before);
      assert.equal(new Set(after).size, after.length);
      assert.deepEqual(await findReplicas(), ['b', 'c']);
    });

    it('does not resend a record without an id, and accepts the next one', async () => {
      await degradeLeader(false);
      nodes.cluster.network.faults.isolate('a');
      const startMs = nodes.cluster.simulator.now();
      await assert.rejects(
        nodes.use('c', (stream) => stream.append('unknown')),
        { code: 'link-lost' },
      );
      await nodes.append('c', 'next');
      assert.ok(nodes.cluster.simulator.now() - startMs < 3000);
    });

    it('is taken over if the links stay down in the short uptimes in which gossip keeps the leader a member', async () => {
      await begin(three, 3, false);
      assert.ok((await write(8000, () => flapLeader(4000, 1900, 700))) < 8500);
    });

    it('keeps its leader if a failover would lose events of its topics', async () => {
      await degradeLeader(true);
      await flapLeader(2900, 1000);
      assert.equal((await nodes.info('b')).home, 'a');
    });

    it('keeps a leader whose event loop is only blocked repeatedly', async () => {
      await begin(three, 3, false);
      const { loop } = nodes.cluster.network.machine('a');
      for (let turn = 0; turn < 3; turn += 1) await write(5500, () => loop.stall(4500, 'timer'));
      assert.equal((await nodes.info('b')).home, 'a');
    });
  });

  it('keeps all replicas if most disks are slow', async () => {
    await begin(three);
    await slowDown('a', 'c');
    assert.deepEqual(await findReplicas(), three);
  });

  for (const [names, copies] of [[three, 2] as const, [[...three, 'd', 'e'], 3] as const]) {
    it(`has ${copies} disks for each receipt while one of ${names.length} nodes replaces the slow one`, async () => {
      await begin(names, copies);
      const { copy: slow = '' } = await nodes.info('a');
      nodes.cluster.disk(slow).faults.delayMaxMs = 400;
      for (let count = 0; count < 100; count += 1) {
        assert.ok(((await nodes.append('a', `${count}`)).copies ?? 1) >= copies);
      }
      await nodes.cluster.pass(1000);
      const replicas = await findReplicas();
      assert.deepEqual([replicas.length, replicas.includes(slow)], [copies, false]);
    });
  }

  it('has three disks for each receipt while a slow leader hands over in a cluster of five', async () => {
    await begin([...three, 'd', 'e']);
    nodes.cluster.disk('a').faults.delayMaxMs = 400;
    for (let count = 0; count < 100; count += 1) assert.equal((await nodes.append('b', `${count}`)).copies, 3);
    assert.equal((await findReplicas()).includes('a'), false);
  });
});
