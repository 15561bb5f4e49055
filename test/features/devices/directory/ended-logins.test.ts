import assert from 'node:assert/strict';
import { deviceRevocationsOf } from '../../../../src/features/devices/api/directory.ts';
import { startFleet } from './fleet-fixture.ts';

describe('a node that was unreachable', () => {
  it('revokes the logins of a device that got a new secret meanwhile, and no others', async () => {
    const { cluster, devices } = await startFleet();
    for (const password of ['first', 'second']) {
      for (const name of ['p/a', 'p/b']) await cluster.settle(devices.put(name, { secrets: { password } }));
    }
    const ended: string[] = [];
    for (const node of ['n1', 'n2', 'n3']) {
      deviceRevocationsOf(cluster.node(node)).listen((name, { keepsSessions }) =>
        ended.push(`${node} ${name}${keepsSessions ? ' keeps its session' : ''}`),
      );
    }
    cluster.network.faults.partition(['n1', 'n2'], ['n3']);
    await cluster.pass(30_000);
    await cluster.settle(devices.put('p/a', { secrets: { password: 'third' } }));
    assert.deepEqual(ended.splice(0).toSorted(), ['n1 p/a', 'n2 p/a']);
    cluster.network.faults.heal();
    await cluster.pass(40_000);
    assert.deepEqual(ended, ['n3 p/a keeps its session']);
  });
});
