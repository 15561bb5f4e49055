import assert from 'node:assert/strict';
import { z } from 'zod';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const names = Array.from({ length: 10 }, (_, index) => `n${index}`);
const voters = names.slice(0, 3).map((name) => `${name}:7700`);
const numbers = Array.from({ length: 250 }, (_, index) => index);

function documents(version: number): string {
  return numbers
    .flatMap((index) => [
      `{ kind: config, name: c${index}, value: ${version} }`,
      `{ kind: rule, name: r${index}, from: /in/${index}, to: /out/${version} }`,
    ])
    .join('\n---\n');
}

describe('500 documents on ten nodes with three voters', () => {
  it('converge on all nodes, although one node is stopped and a voter loses power while it applies them @slow', async function () {
    this.timeout(180_000);
    const cluster = new SimCluster(1, names);
    const values = new Map<string, Map<number, unknown>>();
    const start = async (name: string): Promise<void> => {
      const own = new Map<number, unknown>();
      values.set(name, own);
      const node = await cluster.start(
        name,
        voters.includes(`${name}:7700`) ? { data: 'data', registry: { voters } } : {},
      );
      for (const index of numbers) node.config.watch(`c${index}`, z.number(), (value) => own.set(index, value));
    };
    const hasAll = (name: string, version: number): boolean =>
      numbers.every((index) => values.get(name)?.get(index) === version);
    await cluster.settle(Promise.all(names.map(start)));
    await cluster.pass(5000);
    const { resources, bus } = cluster.node('n5');
    await cluster.settle(
      resources.apply([{ file: 'old.yaml', text: '{ kind: rule, name: r0, from: /in/0, to: /out/0 }' }]),
    );
    await cluster.settle(resources.wait(1));

    cluster.network.machine('n9').loop.pause(30_000);
    const crash = cluster.node('n1').config.watch('c100', z.number(), () => {
      crash();
      cluster.failPower('n1');
    });
    const { revision, changes } = await cluster.settle(resources.apply([{ file: 'new.yaml', text: documents(1) }]));
    assert.equal(changes.length, 500);
    await cluster.until(() => !cluster.running.includes('n1'));
    await cluster.settle(start('n1'));
    await cluster.until(() => names.slice(0, 9).every((name) => hasAll(name, 1)));
    assert.equal(values.get('n9')?.size, 0);

    await cluster.until(() => hasAll('n9', 1) && names.every((name) => cluster.node(name).members().length === 10));
    await cluster.settle(resources.wait(revision));
    const ready = changes.map(({ id }) => `${id} ready`).toSorted();
    const reports = await cluster.settle(resources.status());
    assert.deepEqual(
      reports.map((report) => [report.node, report.revision]),
      names.map((name) => [name, revision]),
    );
    for (const report of reports) {
      assert.deepEqual(report.resources.map(({ id, state }) => `${id} ${state}`).toSorted(), ready);
    }
    const topics: string[] = [];
    bus.subscribe('/out/*', ({ topic }) => void topics.push(topic));
    await cluster.pass(2000);
    for (const index of numbers) bus.publish(`/in/${index}`, index);
    await cluster.pass(1000);
    assert.deepEqual(
      topics,
      numbers.map(() => '/out/1'),
    );
  });
});
