import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { type Arrival, SimTarget } from '../../testing/scenarios/bridges/sim-target.ts';
import type { StreamInfo } from '../../../src/state/streams/api.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const voters = ['a', 'b', 'c'];
let cluster: SimCluster;
let arrivals: Arrival[];

async function start(names: readonly string[], copies: 1 | 2 | 3): Promise<void> {
  const options = { ...withReplication(voters), copies };
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, options))));
  await cluster.pass(3000);
}

async function begin(copies: 1 | 2 | 3, nodes: string, fields = ''): Promise<void> {
  cluster = new SimCluster(1, voters);
  arrivals = [];
  await start(voters, copies);
  await apply(nodes, fields);
}

async function apply(nodes: string, fields = ''): Promise<void> {
  const text = `kind: bridge\nname: up\nnodes: [${nodes}]\nserver: tcp://cloud\nforwards: [/in/**]\n${fields}\n`;
  await cluster.settle(cluster.node('b').resources.apply([{ file: 'f', text }]));
  await cluster.pass(3000);
}

async function report(value: number): Promise<void> {
  const sinks = nodeSinksOf(cluster.node('b'));
  assert.equal((await cluster.settle(sinks.keep('/in/x', value))).kind, 'kept');
}

async function queue(): Promise<StreamInfo> {
  return must((await cluster.settle(cluster.node('b').streams.list()))[0], 'the queue');
}

/** The server is down until then, so the messages wait in the queue. */
async function receive(count: number): Promise<readonly string[]> {
  await cluster.settle(new SimTarget(cluster, 'cloud', arrivals).listen());
  await cluster.until(() => arrivals.length >= count);
  return arrivals.map(({ text, from }) => `${text} from ${from}`);
}

describe('a bridge that only some nodes run', function () {
  this.timeout(180_000);

  for (const copies of [2, 3] as const) {
    it(`keeps an acknowledged report through the loss of its disk, with ${copies} replicas @slow`, async () => {
      await begin(copies, 'c');
      await report(1);
      cluster.kill('c', 'reset');
      cluster.disk('c').erase();
      await cluster.pass(5000);
      await start(['c'], copies);
      await report(2);
      assert.deepEqual(await receive(2), ['1 from c', '2 from c']);
      const { home: leader, definition } = await queue();
      assert.deepEqual([leader, definition.copies, definition.strict], ['c', copies, true]);
    });
  }

  it('resumes on its other node, even if a third node takes over the queue first @slow', async () => {
    await begin(3, 'c');
    await apply('b, c');
    await report(1);
    cluster.kill('c', 'reset');
    assert.deepEqual(await receive(1), ['1 from b']);
  });

  it('moves its own replicas and its backlog to a node that is selected later @slow', async () => {
    await begin(1, 'a', 'queue: { copies: 2 }');
    await cluster.settle(cluster.node('b').bridges.send('up', '/in/x', 1));
    const { copy } = await queue();
    const next = copy === 'b' ? 'c' : 'b';
    await apply(next, 'queue: { copies: 2 }');
    assert.deepEqual(await receive(1), [`1 from ${next}`]);
  });

  it('gets a replicated queue when the cluster gets more replicas, unless it sets copies: 1 @slow', async () => {
    await begin(1, 'c');
    assert.equal((await queue()).definition.copies, undefined);
    await cluster.settle(Promise.all(voters.map((name) => cluster.stop(name))));
    await start(voters, 3);
    await cluster.pass(3000);
    assert.equal((await queue()).definition.copies, 3);
    await apply('c', 'queue: { copies: 1 }');
    await cluster.pass(3000);
    const { home: leader, definition } = await queue();
    assert.deepEqual([leader, definition.copies], ['c', 1]);
  });

  it('does not move its queue off a full disk, because no other node could send it @slow', async () => {
    await begin(3, 'c');
    await report(1);
    const { faults, names } = cluster.disk('c');
    const { totalBytes } = faults;
    faults.totalBytes = names.usedBytes;
    const sinks = nodeSinksOf(cluster.node('b'));
    assert.equal((await cluster.settle(sinks.keep('/in/x', 'x'.repeat(100_000), { timeoutMs: 3000 }))).kind, 'retry');
    assert.equal((await queue()).home, 'c');
    faults.totalBytes = totalBytes;
    assert.equal((await receive(1))[0], '1 from c');
  });
});
