import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import { retainedBytesMax } from '../../../../src/base/bytes.ts';
import type { Connection, Connections } from '../../../../src/io/transport/connections.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

describe('events that a lane sends without copying them', () => {
  it('arrive whole and in order between short ones, also at a group', async () => {
    const cluster = new SimCluster(3, ['a', 'b']);
    await cluster.startAll({});
    const [{ bus }, receiver] = [cluster.node('a'), cluster.node('b').bus];
    const got: unknown[] = [];
    receiver.subscribe('/plain/*', ({ value }) => void got.push(value));
    receiver.subscribe('/group/*', ({ value }) => void got.push(value), {
      group: { name: 'workers', strategy: 'oldest' },
    });
    await cluster.pass(2000);
    const long = '0123456789a'.repeat(Math.ceil(retainedBytesMax / 10));
    const object = { long: long.repeat(2) };
    const values = [
      'first',
      long,
      object,
      { id: 1 },
      { id: 2 },
      `${long}!`,
      ...Array.from({ length: 20 }, (_, at) => at),
    ];
    for (const kind of ['plain', 'group']) {
      for (const [at, value] of values.entries()) assert.equal(bus.publish(`/${kind}/${at}`, value).dropped, 0);
      await cluster.pass(2000);
      assert.deepEqual(got.splice(0), values);
    }
    for (const name of cluster.running) await cluster.settle(cluster.stop(name));
  });

  for (const [kind, options] of [
    ['a subscriber', {}],
    ['a group', { group: { name: 'workers', strategy: 'oldest' } }],
  ] as const) {
    it(`are sent again after a lost link, and reach ${kind} once and in order`, async () => {
      const cluster = new SimCluster(3, ['a', 'b']);
      const dialed = recordConnections(cluster, ['a', 'b']);
      await cluster.startAll({});
      const { bus } = cluster.node('a');
      const got: unknown[] = [];
      cluster.node('b').bus.subscribe('/n', ({ value }) => void got.push(value), options);
      await cluster.pass(2000);
      const long = '0123456789a'.repeat(Math.ceil(retainedBytesMax / 10));
      const object = { long };
      for (const [round, value] of [object, long].entries()) {
        const values = ['before', value, 'after'];
        cluster.network.faults.cutStreams('a');
        for (const one of values) bus.publish('/n', one);
        await cluster.pass(50);
        for (const connection of dialed.splice(0)) connection.destroy();
        cluster.network.faults.heal();
        await cluster.pass(3000);
        // A difference of such values takes long to print.
        assert.ok(isDeepStrictEqual(got.splice(0), values), `round ${round}`);
        // The long event has filled the link, so the last one had not left.
        assert.deepEqual(
          bus.links().map(({ resent, inFlight }) => ({ resent, inFlight })),
          [{ resent: 2 * (round + 1), inFlight: 0 }],
        );
      }
      for (const name of cluster.running) await cluster.settle(cluster.stop(name));
    });
  }
});

/** The list gets each connection that these machines dial. */
function recordConnections(cluster: SimCluster, names: readonly string[]): Connection[] {
  const dialed: Connection[] = [];
  for (const name of names) {
    const { connections } = cluster.network.machine(name);
    const dial = connections.dial.bind(connections);
    const recording: Pick<Connections, 'dial'> = {
      dial: async (to, options) => {
        const connection = await dial(to, options);
        dialed.push(connection);
        return connection;
      },
    };
    Object.assign(connections, recording);
  }
  return dialed;
}
