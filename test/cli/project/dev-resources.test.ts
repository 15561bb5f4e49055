import assert from 'node:assert/strict';
import { findProblems, mayComeFromProject } from '../../../src/cli/project/dev-resources.ts';
import type { NodeReport } from '../../../src/state/resources/api.ts';
import { Plant } from '../../state/resources/plant.ts';

const ready: NodeReport = { node: 'c', state: 'ready', revision: 1, parts: [], resources: [] };
const waiting: NodeReport = {
  ...ready,
  resources: [{ id: 'history/plant', state: 'failed', running: true, reason: 'no home' }],
};
const failed: NodeReport = {
  ...ready,
  state: 'failed',
  resources: [{ id: 'rule/x', state: 'failed', reason: 'oops' }],
};

/** Each report is the answer to one question. The start is over after the last one. */
function find(...reports: NodeReport[]): Promise<string> {
  const ask = () => Promise.resolve(reports.splice(0, 1));
  return findProblems(ask, () => Promise.resolve(reports.length > 0)).then((lines) => lines.join('\n'));
}

describe('the resources that dev expects in a file', () => {
  it('exclude those that a tenant has applied itself', async () => {
    const plant = await Plant.of({ a: { data: 'data' } });
    await plant.apply('{ kind: tenant, name: acme }', '{ kind: product, name: given, tenant: acme }');
    await plant.done(plant.resources.apply([{ file: 'f', text: '{ kind: product, name: own }', tenant: 'acme' }]));
    const all = await plant.settle(plant.resources.get());
    assert.deepEqual(
      all.filter((one) => !mayComeFromProject(one)).map(({ id }) => id),
      ['product/tenant--acme.own'],
    );
  });
});

describe('the problems that scalebus dev shows', () => {
  it('omit a wait that ends while the nodes start', async () => {
    assert.equal(await find(waiting, waiting, ready), '');
  });

  it('include a wait that persists', async () => {
    assert.match(await find(waiting, waiting), /history\/plant .*no home/);
  });

  it('include a failure immediately', async () => {
    assert.match(await find(failed, ready), /rule\/x failed: oops/);
  });
});
