/**
 * Writes the folder of a leader whose stream got three replicas: `node test/state/streams/make-copies-fixture.ts test/fixtures/stream-copies-format-2`.
 * Run it once for each new version of the format, into a new folder.
 */
import { rmSync } from 'node:fs';
import { createNode } from '../../../src/node/create-node.ts';
import { makeFolder } from '../../io/storage/real-folder.ts';

const folder = process.argv[2];
if (folder === undefined) throw new Error('give a folder');
const writer = createNode({ name: 'writer', port: 0, seeds: [], data: folder, registry: true, logger: false });
await writer.start();
const others = ['second', 'third'].map((name) => {
  const disk = makeFolder();
  return { disk, node: createNode({ name, port: 0, seeds: [writer.address], data: disk.path, logger: false }) };
});
for (const { node } of others) await node.start();
const orders = await writer.streams.define('orders');
await orders.append('boiler', { id: 'first' });
await orders.consumer('billing').acknowledge(1);
await writer.streams.update('orders', { copies: 3, strict: false });
while ((await orders.append('pump', { id: 'second' })).copies !== 3) await new Promise((done) => setTimeout(done, 50));
for (const { node, disk } of others) {
  await node.stop();
  disk.remove();
}
await orders.append('valve', { id: 'third' });
await writer.stop();
// The file is optional, and no backup has it.
rmSync(`${folder}/state-end`);
