import assert from 'node:assert/strict';
import { SchemaRounds } from '../../src/console/clients/schema-rounds.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

describe('schema queries', () => {
  it('are sent to the nodes once a second, however many requests arrive', async () => {
    const cluster = new SimCluster(1, ['a']);
    const node = await cluster.start('a');
    const rounds = new SchemaRounds(node, node.parts.clock);
    const asked: ReturnType<SchemaRounds['read']>[] = [];
    for (let count = 0; count < 250; count += 1) {
      asked.push(rounds.read());
      await cluster.pass(10);
    }
    const distinct = new Set(await cluster.settle(Promise.all(asked)));
    assert.deepEqual(
      Array.from(distinct, ({ answers }) => answers.length),
      [1, 1, 1, 1],
    );
  });
});
