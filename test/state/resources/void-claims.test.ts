import assert from 'node:assert/strict';
import { clusterAlarms } from '../../../src/features/rules/cluster/cluster-alarms.ts';
import { Plant } from './plant.ts';

const nodes = ['a', 'b', 'c'];

function toRule(name: string): string {
  return `{ kind: rule, name: ${name}, from: '/in/{id}', each: id, alarm: { raise: value } }`;
}

describe('the claims of a deleted rule', () => {
  it('stay in the registry for a rollback, and are deleted by a purge @slow', async () => {
    const plant = new Plant(1, nodes);
    for (const name of nodes) await plant.add(name, { data: 'data', copies: 3 });
    const { registry, bus, resources } = plant.node('a');
    const listRoles = async (): Promise<readonly string[]> => {
      await plant.pass(25_000);
      return (await plant.settle(registry.children('/placement'))).filter((role) => role.startsWith('rule'));
    };
    await plant.apply(toRule('hot'), toRule('kept'));
    assert.deepEqual(await listRoles(), ['rule%2Fhot', 'rule%2Fkept']);
    await plant.done(resources.delete(['rule/hot']));
    assert.deepEqual(await listRoles(), ['rule%2Fhot', 'rule%2Fkept']);
    await plant.done(resources.delete(['rule/hot'], { purge: true }));
    assert.deepEqual(await listRoles(), ['rule%2Fkept']);
    await plant.apply(toRule('hot'));
    await plant.pass(10_000);
    bus.publish('/in/1', true);
    await plant.pass(1000);
    const { total, partial } = await plant.settle(clusterAlarms(plant.node('b')).list());
    assert.deepEqual([total, partial], [2, false]);
  });
});
