import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { type ClusterNode, createNode } from '../../src/index.ts';
import { median } from '../harness/stats.ts';

/** Lists and counts a few devices on three real nodes, and returns a row with the times. */
export async function measureLists(count: number): Promise<Record<string, string | number>> {
  const nodes: ClusterNode[] = [];
  for (const name of ['a', 'b', 'c']) {
    const node = createNode({ name, port: 0, seeds: nodes.slice(0, 1).map(({ address }) => address) });
    await node.start();
    nodes.push(node);
  }
  await Promise.all(nodes.map(({ devices }) => devices.count()));
  const { devices } = nodes[0] ?? assert.fail();
  for (let id = 0; id < count; id += 1) await devices.put(`boiler/b${id}`);
  // Slots that still move to the later nodes are asked one by one.
  await sleep(10_000);
  const list = await timeMs(async () => assert.equal((await devices.list()).devices.length, count));
  const counted = await timeMs(async () => assert.equal((await devices.count()).unknown, count));
  await Promise.all(nodes.map((node) => node.stop()));
  return {
    name: `${count} devices on three real nodes`,
    listMs: median(list),
    listMsMax: Math.max(...list),
    countMs: median(counted),
    countMsMax: Math.max(...counted),
  };
}

async function timeMs(work: () => Promise<void>): Promise<readonly number[]> {
  const times: number[] = [];
  for (let run = 0; run < 21; run += 1) {
    const start = performance.now();
    await work();
    times.push(performance.now() - start);
  }
  return times;
}
