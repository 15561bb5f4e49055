import assert from 'node:assert/strict';
import { findVoterWarnings } from '../../../../src/state/registry/embedded/voter-warnings.ts';
import { invokeOnNode } from '../../../../src/host/operations-service/operations-contract.ts';
import { readinessOf } from '../../../../src/host/readiness.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const seeds = Number(process.env['SCALEBUS_TEST_SEEDS'] ?? 2);

/** Restarts `c` where nobody can dial it, as while DNS has its old address. */
async function startMoved(seed: number): Promise<SimCluster> {
  const cluster = new SimCluster(seed, names);
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, withReplication(names)))));
  await cluster.pass(3000);
  await cluster.settle(cluster.stop('c'));
  cluster.network.faults.setDialFate('c', 'silence');
  await cluster.settle(cluster.start('c', withReplication(names)));
  await cluster.pass(12_000);
  return cluster;
}

async function readVoterConcerns(cluster: SimCluster): Promise<string> {
  const reports = await cluster.settle(cluster.node('a').resources.status());
  const all = reports.flatMap(({ concerns = [] }) => concerns);
  return all.flatMap(({ subject, message }) => (subject.startsWith('voter') ? `${subject}: ${message}` : [])).join();
}

function drain(cluster: SimCluster, node: string): Promise<void> {
  return cluster.settle(invokeOnNode(cluster.node(node).rpc, { node, timeoutMs: 20_000 }, 'drain', { waitMs: 10_000 }));
}

describe('a voter that nobody can dial @slow', function undialed() {
  this.timeout(120_000);

  for (let seed = 1; seed <= seeds; seed += 1) {
    for (const [next, rest] of [
      ['a', 'b'],
      ['b', 'a'],
    ] as const) {
      const how = seed % 2 === 1 ? 'stops' : 'is killed';
      it(`keeps the majority when ${next} ${how}, and leaves the leadership to ${rest} (seed ${seed})`, async () => {
        const cluster = await startMoved(seed);
        if (how === 'stops') await cluster.settle(cluster.stop(next));
        else cluster.kill(next, 'reset');
        await cluster.pass(5000);
        for (const name of [rest, 'c']) await cluster.settle(cluster.node(name).registry.put('/key', name));
        await cluster.pass(15_000);
        for (const name of [rest, 'c']) assert.deepEqual(readinessOf(cluster.node(name)), { isReady: true });
      });
    }
  }

  it('is told to wait for DNS only if its address has a name', () => {
    const remedyOf = (address: string): string =>
      findVoterWarnings([{ id: 'c', address }], () => 'undialed')[0]?.remedy ?? '';
    assert.match(remedyOf('1c.example:7700'), /wait until DNS/);
    for (const address of ['10.0.0.3:7700', '[fd00::3]:7700']) assert.match(remedyOf(address), /voters remove/);
  });

  it('is reported in the status, and blocks the drain of another voter, until it can be dialed', async () => {
    const cluster = await startMoved(1);
    assert.match(await readVoterConcerns(cluster), /^voter c:7700: .*its address does not lead to it[^:]*$/);
    await assert.rejects(drain(cluster, 'a'), /lose its majority, as the voter c:7700 does not answer/);
    cluster.network.faults.setDialFate('c', 'open');
    await cluster.pass(5000);
    assert.equal(await readVoterConcerns(cluster), '');
    await drain(cluster, 'a');
  });

  it('can be drained itself', async () => {
    await drain(await startMoved(1), 'c');
  });
});
