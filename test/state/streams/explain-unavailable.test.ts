import assert from 'node:assert/strict';
import { stripVTControlCharacters } from 'node:util';
import type { StreamSettings } from '../../../src/state/streams/api.ts';
import { streamToLine } from '../../../src/state/streams/commands/stream-lines.ts';
import { streamAccessContract } from '../../../src/state/streams/stream-access.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { fillDisk } from '../../testing/fill-disk.ts';

const names = ['a', 'b', 'c'];
const options = withReplication(names);

/** Three nodes, and a stream with 3 MB that node `a` has defined. */
async function startWithStream(settings: StreamSettings): Promise<SimCluster> {
  const cluster = new SimCluster(1, names);
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, options))));
  await cluster.pass(3000);
  const stream = await cluster.settle(cluster.node('a').streams.define('pictures', settings));
  for (let count = 0; count < 6; count += 1) {
    await cluster.settle(stream.append(new Uint8Array(500_000), { topic: `/camera/${count}` }));
  }
  return cluster;
}

/** The line of `stream ls` at node `b`. */
async function readLine(cluster: SimCluster): Promise<string> {
  const client = cluster.node('b').rpc.client(streamAccessContract);
  const listed = await cluster.settle(client.list(undefined, { node: 'b' }));
  return stripVTControlCharacters(listed.map(streamToLine).join('\n'));
}

describe('an unavailable stream', () => {
  for (const settings of [{}, { partitions: 2 }]) {
    it(`is listed with its size and the full disks that leave it without a leader: ${JSON.stringify(settings)} @slow`, async () => {
      const cluster = await startWithStream(settings);
      for (const name of names) fillDisk(cluster, name);
      for (const name of names) cluster.kill(name, 'reset');
      await cluster.settle(Promise.all(names.map((name) => cluster.start(name, options))));
      await cluster.pass(15_000);
      assert.match(await readLine(cluster), /^pictures .*unavailable: the disk is full on a, b, c; 3\d{6} bytes$/);
    });
  }

  it('is listed with a leader that is offline, and with the size of a replica that is left @slow', async () => {
    const cluster = await startWithStream({});
    for (const name of ['a', 'c']) cluster.kill(name, 'reset');
    await cluster.pass(15_000);
    assert.match(await readLine(cluster), /^pictures unavailable: its leader [ac] is offline; 3\d{6} bytes$/);
  });

  it('has no size if its only replica is offline @slow', async () => {
    const cluster = await startWithStream({ copies: 1 });
    cluster.kill('a', 'reset');
    await cluster.pass(15_000);
    assert.equal(await readLine(cluster), 'pictures unavailable: its leader a is offline');
  });
});
