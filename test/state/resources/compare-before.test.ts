import assert from 'node:assert/strict';
import type { ResourceCommit } from '../../../src/state/resources/api.ts';
import { applyOfTenant } from '../../../src/state/resources/tenant-calls.ts';
import { Plant } from './plant.ts';

const config = (value: string): string => `kind: config\nname: c\nvalue: ${value}\n`;

describe('an apply that specifies the expected previous documents', () => {
  let plant: Plant;
  const put = (node: string, value: string, before: string): Promise<ResourceCommit> =>
    plant.node(node).resources.apply([{ file: 'c.yaml', text: config(value), before: { 'config/c': before } }]);

  beforeEach(async () => void (plant = await Plant.of({ a: {}, b: {} })));

  it('is rejected if the resource has different content, already exists, or was deleted', async () => {
    await plant.settle(put('a', 'one', ''));
    await assert.rejects(plant.settle(put('a', 'two', '')), { code: 'conflict' });
    await assert.rejects(plant.settle(put('a', 'two', config('zero'))), { code: 'conflict' });
    await plant.settle(put('a', 'two', config('one')));
    await plant.settle(plant.resources.delete(['config/c']));
    await assert.rejects(plant.settle(put('a', 'three', config('two'))), { code: 'conflict' });
  });

  it('lets only one of two concurrent changes succeed', async () => {
    await plant.commit(config('one'));
    const both = await plant.settle(Promise.allSettled(['a', 'b'].map((node) => put(node, node, config('one')))));
    assert.deepEqual(both.map(({ status }) => status).toSorted(), ['fulfilled', 'rejected']);
  });

  it('compares only resources of its tenant', () => {
    const given = (id: string): unknown =>
      applyOfTenant.input([{ file: '', text: '', before: { [id]: '' } }], 'acme')[0]?.before;
    assert.deepEqual(given('account/anna'), { 'account/tenant--acme.anna': '' });
    assert.throws(() => given('account'), { code: 'not-found' });
  });

  it('does not let a tenant guess a revision', () => {
    const [source] = applyOfTenant.input([{ file: '', text: '', before: { 'account/anna': 3 } }], 'acme');
    assert.deepEqual(Object.values(source?.before ?? {}), ['3']);
  });
});
