import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { Routes } from '../../../../src/cluster/bus/cluster/routes.ts';
import { TestCluster } from '../three-nodes.ts';

describe('the routes of many topics with the same groups', () => {
  afterEach(() => mock.restoreAll());

  it('share one list of members, which follows each change of a subscription', async () => {
    const cluster = new TestCluster();
    await cluster.add('a', 'b', 'c');
    const join = (node: string) =>
      cluster.bus(node).subscribe('/job/*', () => undefined, { group: { name: 'workers', strategy: 'random' } });
    const find = mock.method(Routes.prototype, 'find');
    /** Publishes on many topics, and returns the numbers of members by node for each distinct list in their routes. */
    const listMembers = async (): Promise<string[]> => {
      await cluster.sim.runAsync(1000);
      find.mock.resetCalls();
      for (let id = 0; id < 100; id += 1) cluster.bus('a').publish(`/job/${id}`, id);
      const lists = new Set(find.mock.calls.flatMap(({ result }) => result?.groups.map(({ nodes }) => nodes) ?? []));
      return Array.from(lists, (nodes) =>
        nodes
          .map(({ node, members }) => `${node}${members}`)
          .toSorted()
          .join(' '),
      );
    };
    join('b');
    assert.deepEqual(await listMembers(), ['b1']);
    const first = join('c');
    assert.deepEqual(await listMembers(), ['b1 c1']);
    const second = join('c');
    assert.deepEqual(await listMembers(), ['b1 c2']);
    for (const member of [first, second]) member.stop();
    assert.deepEqual(await listMembers(), ['b1']);
  });
});
