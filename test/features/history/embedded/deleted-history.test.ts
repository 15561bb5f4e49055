import assert from 'node:assert/strict';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';

describe('a history that was deleted for a while @slow', () => {
  for (const [names, options] of [
    [['a'], { data: '/data', registry: true }],
    [['a'], { data: '/data', registry: true, copies: 1 }],
    [['a', 'b', 'c'], withReplication(['a', 'b', 'c'])],
  ] as const) {
    it(`notes that reports may be missing for exactly those periods, with ${JSON.stringify(options)}`, async () => {
      const cluster = new SimCluster(1, names);
      await cluster.settle(Promise.all(names.map((name) => cluster.start(name, options))));
      const { resources, history } = cluster.node('a');
      const commit = async (promise: Promise<unknown>): Promise<number> => {
        await cluster.settle(promise);
        const atMs = cluster.simulator.wallMs();
        await cluster.pass(25_000);
        return atMs;
      };
      await commit(resources.apply([{ file: 'f', text: '{ kind: history, name: h }' }]));
      const times: number[] = [];
      for (let round = 0; round < 2; round += 1) {
        times.push(await commit(resources.delete(['history/h'])), await commit(resources.rollback()));
      }
      const { notes = [] } = await cluster.settle(history.points({ from: '1h' }));
      const told = notes.flatMap((note) => /^from (\S+) to (\S+) reports may be missing/.exec(note)?.slice(1) ?? note);
      assert.deepEqual(
        told.map((time, at) => Math.abs(Date.parse(time) - (times[at] ?? 0)) < 3000),
        [true, true, true, true],
        notes.join('\n'),
      );
    });
  }
});
