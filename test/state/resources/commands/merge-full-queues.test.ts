import assert from 'node:assert/strict';
import { nodeSinksOf } from '../../../../src/state/sinks/api/node-sinks-of.ts';
import { mergeFullQueues } from '../../../../src/state/resources/commands/merge-full-queues.ts';
import { checkHealth } from '../../../../src/state/resources/operations.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';

describe('the status of a bridge with a full queue', () => {
  it('has one entry, with the cause and the remedies', async () => {
    const cluster = new SimCluster(1, ['a']);
    const node = await cluster.settle(cluster.start('a', withReplication(['a'])));
    const text = "{ kind: bridge, name: out, server: 'tcp://cloud', forwards: [/in], queue: { messages: 1 } }";
    await cluster.settle(node.resources.apply([{ file: 'out.yaml', text }]));
    await cluster.pass(3000);
    const outcomes: string[] = [];
    for (const value of [1, 2, 3]) outcomes.push((await cluster.settle(nodeSinksOf(node).keep('/in', value))).kind);
    assert.deepEqual(outcomes, ['kept', 'retry', 'retry']);
    const reports = await cluster.settle(node.resources.status());
    assert.doesNotMatch(JSON.stringify(reports), /raise its retention/);
    assert.throws(() => checkHealth(reports), /attention: the queue of bridge out, part 0 \(/);
    const [warning] = mergeFullQueues(reports).flatMap(({ concerns = [] }) => concerns);
    assert.match(
      `${warning?.kind}: ${warning?.message} ${warning?.remedy}`,
      /^stopped: it is 100 % full.*it cannot write.*check its server.*raise queue\.bytes.*drop-oldest$/,
    );
  });
});
