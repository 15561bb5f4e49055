import assert from 'node:assert/strict';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
let cluster: SimCluster;
let ranIds: string[];

async function begin(): Promise<void> {
  cluster = new SimCluster(1, names);
  ranIds = [];
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, withReplication(names)))));
  await cluster.pass(5000);
  for (const name of names) await cluster.settle(cluster.node(name).jobs.define('j', {}, ({ id }) => ranIds.push(id)));
  await cluster.pass(15_000);
}

function fill(name: string): void {
  const { faults, names: files } = cluster.disk(name);
  faults.totalBytes = files.usedBytes;
}

describe('a job whose stream has three replicas @slow', () => {
  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  for (const full of names) {
    it(`starts and executes each run once while the disk of ${full} fills`, async () => {
      await begin();
      fill(full);
      const ids: string[] = [];
      const startRuns = async (name: string): Promise<void> => {
        for (let index = 0; index < 20; index += 1) {
          ids.push(`${name}${index}`);
          await cluster.node(name).jobs.start('j', { id: `${name}${index}` });
          await sleep(cluster.simulator, 300);
        }
      };
      await cluster.settle(Promise.all(names.map(startRuns)));
      await cluster.pass(5000);
      assert.deepEqual(ranIds.toSorted(), ids.toSorted());
    });
  }

  it('rejects a start with disk-full if no replica has space', async () => {
    await begin();
    for (const name of names) fill(name);
    await assert.rejects(cluster.settle(cluster.node('a').jobs.start('j', { id: 'one' }), 8000), { code: 'disk-full' });
  });
});
