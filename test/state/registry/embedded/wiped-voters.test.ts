import assert from 'node:assert/strict';
import { findOpening } from '../../../../src/host/opening-ports.js';
import type { Connections } from '../../../../src/io/transport/connections.js';
import { SimCluster } from '../../../../src/testing/index.js';
import { createGuest } from './voter-cluster.js';

const hostName = (name: string): string => `${name}.example:7700`;

/** Three voters. Their list has host names, and their members have other addresses. */
async function startNamedVoters() {
  const names = ['v0', 'v1', 'v2'];
  const cluster = new SimCluster(1, names);
  for (const name of [...names, 'other']) {
    const { connections } = cluster.network.machine(name);
    const dial = connections.dial.bind(connections);
    const resolving: Pick<Connections, 'dial'> = {
      dial: (to, options) => dial({ ...to, host: to.host.replace('.example', '') }, options),
    };
    Object.assign(connections, resolving);
  }
  const options = { data: 'data', registry: { voters: names.map(hostName) } };
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, options))));
  await cluster.until(() => names.every((name) => cluster.node(name).registry.state === 'connected'));
  return { cluster, options };
}

describe('registry/embedded: voters that are named by host names', () => {
  it('are not ready after a lost disk until they vote, so the next one may go then @slow', async () => {
    const { cluster, options } = await startNamedVoters();
    cluster.kill('v2', 'reset');
    cluster.disk('v2').erase();
    // It finds the leader before it finds itself.
    cluster.network.faults.setEdge('v2', 'v2', { delayMinMs: 200, delayMaxMs: 200 });
    const { startup } = await cluster.settle(cluster.start('v2', options));
    await cluster.until(() => findOpening(startup) === undefined);
    cluster.kill('v1', 'reset');
    await cluster.pass(3000);
    await cluster.settle(cluster.node('v0').registry.put('/k', 'value'));
  });

  for (const how of ['reset', 'silent'] as const) {
    it(`let another node become ready while one of them is down (${how})`, async () => {
      const { cluster, options } = await startNamedVoters();
      cluster.kill('v2', how);
      const { startup } = await cluster.settle(cluster.start('other', options));
      await cluster.until(() => findOpening(startup) === undefined, how === 'reset' ? 200 : 2200);
      assert.equal(await cluster.simulator.runUntil(() => findOpening(startup) !== undefined, 7000), false);
    });
  }

  it('are not ready without a vote, although a voter that was removed earlier does not know them @slow', async () => {
    const { cluster, options } = await startNamedVoters();
    const operator = createGuest(cluster).createBackend(['v0:7700', 'v1:7700', 'v2:7700'], 20_000);
    await cluster.settle(operator.changeVoters('remove', hostName('v1')));
    await cluster.settle(cluster.start('other', options));
    await cluster.settle(operator.changeVoters('add', hostName('other')));
    for (const name of ['v2', 'other']) cluster.kill(name, 'reset');
    cluster.disk('other').erase();
    const { startup } = await cluster.settle(cluster.start('other', options));
    assert.equal(await cluster.simulator.runUntil(() => findOpening(startup) === undefined, 12_000), false);
    await cluster.settle(cluster.start('v2', options));
    await cluster.until(() => findOpening(startup) === undefined);
  });
});
