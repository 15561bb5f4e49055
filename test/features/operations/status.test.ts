import assert from 'node:assert/strict';
import { invokeOnNode } from '../../../src/host/operations-service/operations-contract.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];

/** As the console asks, or `scalebus status`. */
async function readConcerns(cluster: SimCluster, through: string): Promise<string> {
  const reports = await cluster.settle(cluster.node(through).resources.status());
  const all = reports.flatMap(({ concerns = [] }) => concerns);
  return all.map(({ kind, subject, message }) => `${subject} ${kind}: ${message}`).join('\n');
}

async function start(options = withReplication(names)): Promise<SimCluster> {
  const cluster = new SimCluster(1, [...names, 'd']);
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, options))));
  await cluster.pass(5000);
  return cluster;
}

describe('the status of a cluster', function status() {
  this.timeout(120_000);

  it('reports each dead voter and the missing replicas, until the node is back', async () => {
    const cluster = await start();
    await cluster.settle(cluster.node('a').streams.define('orders', {}));
    for (const [name, through] of [
      ['a', 'b'],
      ['b', 'c'],
      ['c', 'a'],
    ] as const) {
      await cluster.pass(15_000);
      assert.equal(await readConcerns(cluster, through), '');
      cluster.kill(name, 'reset');
      await cluster.pass(15_000);
      const concerns = await readConcerns(cluster, through);
      assert.deepEqual(concerns.match(/^voter .*/gm), [
        `voter ${name}:7700 at-risk: It does not answer. The registry has 2 of its 3 voters, and needs 2.`,
      ]);
      assert.match(concerns, /^copies at-risk: .*stream orders \(2 of 3\)/m);
      assert.match(concerns, /^number of replicas at-risk: The data should have 3/m);
      await cluster.settle(cluster.start(name, withReplication(names)));
    }
  });

  it('reports what has stopped without a majority, and without any voter @slow', async () => {
    const { copies: _copies, ...plain } = withReplication(names);
    const cluster = await start(plain);
    await cluster.settle(cluster.start('d'));
    await cluster.settle(cluster.node('b').streams.define('orders', {}));
    await cluster.pass(5000);
    for (const name of ['b', 'c']) cluster.kill(name, 'reset');
    await cluster.pass(15_000);
    const concerns = await readConcerns(cluster, 'a');
    assert.deepEqual(concerns.match(/^voter \S+ \w+/gm)?.toSorted(), ['voter b:7700 stopped', 'voter c:7700 stopped']);
    assert.match(concerns, /^streams stopped: .*orders/m);
    cluster.kill('a', 'reset');
    await cluster.pass(30_000);
    assert.match(await readConcerns(cluster, 'd'), /^session with the registry stopped/m);
  });

  it('reports neither a removed voter nor a removed stream, even when their node returns @slow', async () => {
    const cluster = await start();
    await cluster.settle(cluster.start('d'));
    await cluster.settle(cluster.node('c').streams.define('orders', {}));
    await cluster.pass(5000);
    await cluster.settle(cluster.node('c').streams.remove('orders'));
    await cluster.pass(5000);
    cluster.kill('c', 'reset');
    await cluster.pass(15_000);
    await cluster.settle(
      invokeOnNode(cluster.node('a').rpc, { node: 'a', timeoutMs: 30_000 }, 'removeVoter', 'c:7700'),
    );
    assert.doesNotMatch(await readConcerns(cluster, 'a'), /^voter|orders/m);
    await cluster.settle(cluster.start('c', withReplication(names)));
    await cluster.pass(30_000);
    assert.match(await readConcerns(cluster, 'a'), /^(?:option registry at-risk.*\n?)+$/);
  });

  it('reports a rule whose events or actions keep failing, until it works, is replaced or is deleted @slow', async () => {
    const cluster = new SimCluster(1, ['a']);
    const node = await cluster.settle(cluster.start('a', { data: 'data', registry: { voters: ['a:7700'] } }));
    const apply = async (fields: string): Promise<void> => {
      const text = `{ kind: rule, name: r, from: /in, ${fields} }`;
      const { revision } = await cluster.settle(node.resources.apply([{ file: 'r.yaml', text }]));
      await cluster.settle(node.resources.wait(revision));
    };
    const send = async (count: number, value: object): Promise<string> => {
      for (let sent = 0; sent < count; sent += 1) node.bus.publish('/in', value);
      await cluster.pass(1000);
      return readConcerns(cluster, 'a');
    };
    await apply('where: value.level > 1, to: /out');
    assert.equal(await send(2, {}), '');
    assert.match(await send(1, {}), /^events of rule r stopped/);
    assert.equal(await send(10, { level: 0 }), '');
    assert.match(await send(3, {}), /^events of rule r stopped/);
    await apply('where: value.level > 1, call: { service: absent, method: run }, retry: { attempts: 1 }');
    assert.equal(await send(100, { level: 0 }), '');
    assert.match(await send(3, { level: 2 }), /^actions of rule r stopped/);
    assert.match(await send(100, { level: 0 }), /^actions of rule r stopped/);
    await cluster.settle(node.resources.delete(['rule/r']));
    assert.equal(await send(0, {}), '');
  });
});
