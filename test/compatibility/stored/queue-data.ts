/** The queue of a bridge with several forwards. The records of 23bcc59 have only the position of their forward. */
import assert from 'node:assert/strict';
import type { ClusterNode } from '../../../src/index.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { createKeptEnd } from '../plant.ts';
import type { Site } from './records.ts';

const all = { from: '/plant/{device}', remote_topic: 'readings/{device}' };
const copy = { from: '/plant/{device}', remote_topic: 'copy/{device}' };
const hot = { from: '/plant/{device}', where: 'value > 90', remote_topic: 'shutdown/{device}' };

export async function writeQueue(site: Site): Promise<void> {
  const { bridges, bus } = await startBridge(site, [all, copy], []);
  await bridges.pause('up');
  bus.publish('/plant/a', 1);
  await bridges.send('up', '/plant/b', 2);
  await eventually('the queue has all', async () => (await bridges.info('up')).counters.waiting === 4);
}

/** Each record stays with its forward, although the forwards are edited after the upgrade. */
export async function checkQueue(site: Site): Promise<void> {
  const sent: string[] = [];
  await startBridge(site, [all, copy], sent);
  await site.stop();
  const { bridges } = await startBridge(site, [hot, copy, all], sent);
  await bridges.resume('up');
  await eventually('the queue is empty', async () => {
    const { waiting, inFlight } = (await bridges.info('up')).counters;
    return waiting + inFlight === 0;
  });
  assert.deepEqual(sent.toSorted(), ['copy/a 1', 'copy/b 2', 'readings/a 1', 'readings/b 2']);
}

async function startBridge(site: Site, forwards: object[], sent: string[]): Promise<ClusterNode> {
  const node = site.create('a');
  node.bridges.defineEnd(
    'kept',
    createKeptEnd(({ topic, value }) => void sent.push(`${topic} ${String(value)}`)),
  );
  await node.start();
  await node.bridges.start('up', { server: 'kept://cloud', forwards });
  await eventually('the bridge runs', async () => (await node.bridges.info('up')).parts.length === 1);
  return node;
}
