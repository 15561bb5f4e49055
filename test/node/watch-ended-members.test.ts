import assert from 'node:assert/strict';
import { RsocketLink } from '../../src/cluster/link/rsocket-link.ts';
import { hostOf } from '../../src/host/host-of.ts';
import type { Connection } from '../../src/io/transport/connections.ts';
import type { NodeOptions } from '../../src/node/options/node-options.ts';
import { advertisesOwnSocket } from '../../src/node/watch-ended-members.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const nodes = names.map((name) => ({ name, address: `${name}:7700` }));
let sim: SimCluster;

async function start(last: NodeOptions = {}, others: NodeOptions = {}): Promise<void> {
  sim = new SimCluster(1, names);
  await sim.settle(sim.start('c', last));
  await sim.startAll(others);
  await sim.pass(3000);
}

function connectionOf(from: string, to: string): Connection {
  const link = hostOf(sim.node(from)).clusterParts.links.findLink(to);
  assert.ok(link instanceof RsocketLink);
  return link.connection;
}

/** Simulated connections never report a FIN by themselves. */
function endByFin(from: string, to: string): void {
  Object.assign(connectionOf(from, to), { wasClosedByPeer: true });
}

/** Cuts c off like a firewall that rejects: it drops datagrams, resets connections and refuses dials. */
function reject(): void {
  const { faults } = sim.network;
  for (const name of names) faults.setDialFate(name, 'refuse');
  for (const name of ['a', 'b']) {
    faults.setEdge(name, 'c', { mtuBytes: 0 });
    faults.setEdge('c', name, { mtuBytes: 0 });
    connectionOf(name, 'c').destroy();
  }
}

async function countLost(): Promise<readonly number[]> {
  await sim.pass(80_000);
  return sim.running.toSorted().map((name) => sim.node(name).cluster.partition.lostCount);
}

describe('a member whose process has exited', () => {
  it('does not count as lost on any node, if one has seen a FIN and then a refused connection', async () => {
    await start();
    endByFin('a', 'c');
    sim.kill('c', 'reset');
    assert.deepEqual(await countLost(), [0, 0]);
    assert.equal(sim.node('b').cluster.partition.knownCount, 2);
  });

  for (const [options, lost] of [
    [{ data: '/data' }, 1],
    [{ advertise: 'c:7700' }, 0],
  ] as const) {
    it(`is ${lost === 0 ? 'not' : 'still'} lost with the option ${Object.keys(options).join()}`, async () => {
      await start(options);
      endByFin('a', 'c');
      sim.kill('c', 'reset');
      assert.deepEqual(await countLost(), [lost, lost]);
    });
  }

  it('cannot be proven dead if it advertised a host or port other than its own', () => {
    const isOwn = (address: string): boolean =>
      advertisesOwnSocket(address, { host: '0.0.0.0', port: 7700 }, { addresses: ['192.0.2.1'] });
    assert.deepEqual(['192.0.2.1:7700', '192.0.2.1:7701', '192.0.2.2:7700'].map(isOwn), [true, false, false]);
  });

  it('is no longer lost when a node of another name has its address', async () => {
    await start();
    sim.kill('c', 'reset');
    assert.deepEqual(await countLost(), [1, 1]);
    await sim.settle(sim.start('c', { name: 'next' }));
    assert.deepEqual(await countLost(), [0, 0, 0]);
  });

  it('is not lost after a graceful shutdown with a fixed list', async () => {
    await start({ nodes }, { nodes });
    await sim.settle(sim.stop('c'));
    assert.deepEqual(await countLost(), [0, 0]);
  });
});

describe('a member of a fixed list that was never reached', () => {
  it('is lost, so a node that starts in a minority has no quorum', async () => {
    sim = new SimCluster(1, names);
    const { cluster } = await sim.settle(sim.start('a', { nodes }));
    assert.throws(() => cluster.requireQuorum(), { code: 'quorum-lost' });
    await sim.settle(sim.start('b', { nodes }));
    await sim.pass(10_000);
    assert.deepEqual(cluster.partition, { knownCount: 3, lostCount: 1, partitioned: false, quorum: true });
  });
});

describe('a member that still runs', () => {
  for (const [kind, options] of Object.entries({ gossip: {}, 'a fixed list': { nodes } })) {
    it(`is lost behind a firewall that rejects, so only one side has a quorum: ${kind}`, async () => {
      await start(options, options);
      reject();
      assert.deepEqual(await countLost(), [1, 1, 2]);
      assert.deepEqual(
        names.map((name) => sim.node(name).cluster.partition.quorum),
        [true, true, false],
      );
      sim.network.faults.clearEdges();
      for (const name of names) sim.network.faults.setDialFate(name, 'open');
      assert.deepEqual(await countLost(), [0, 0, 0]);
    });
  }

  it('is lost if a FIN is followed by silence', async () => {
    await start();
    endByFin('a', 'c');
    sim.network.faults.isolate('c');
    assert.deepEqual(await countLost(), [1, 1, 2]);
  });

  it('is lost if the FIN came from its relay', async () => {
    await start();
    const { faults } = sim.network;
    faults.partition(['a'], ['c']);
    await sim.pass(10_000);
    endByFin('a', 'c');
    endByFin('c', 'a');
    faults.heal();
    faults.setEverywhere({ mtuBytes: 0 });
    for (const name of names) faults.setDialFate(name, 'refuse');
    sim.kill('b', 'reset');
    assert.deepEqual(await countLost(), [2, 2]);
  });
});
