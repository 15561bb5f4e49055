import assert from 'node:assert/strict';
import { keptBytesMax } from '../../../../src/core/bytes.js';
import { finishNow } from '../../../../src/core/time/slices.js';
import { rememberBytes } from '../../../../src/io/codec/known-bytes.js';
import { createMsgpackCodec } from '../../../../src/io/codec/msgpack-codec.js';
import { SimCluster } from '../../../../src/testing/sim-cluster.js';

describe('events that a lane sends without a copy', () => {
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
    const long = '0123456789a'.repeat(Math.ceil(keptBytesMax / 10));
    const known = { long: long.repeat(2) };
    finishNow(rememberBytes(known, createMsgpackCodec().encode(known), false));
    const values = [
      'first',
      long,
      known,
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
});
