/** `npm run bench -- device-directory [COUNT]`: time and memory for the entries of many devices on one real node. */
import assert from 'node:assert/strict';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { createNode } from '../../src/index.ts';

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;
const count = Number(process.argv.slice(2).find((word) => !word.startsWith('--')) ?? 1_000_000);
const node = createNode({ name: 'directory', port: 0, seeds: [] });
await node.start();
await node.devices.count();
const emptyBytes = readBytes();
let next = 0;

// Two sizes show whether the cost grows in step.
for (const size of [Math.ceil(count / 10), count]) {
  const added = size - next;
  const putMs = await measureCpuMs(() => Promise.all(Array.from({ length: 64 }, () => putUpTo(size))));
  const getMs = await measureCpuMs(async () => {
    for (let step = 0; step < 1000; step += 1) {
      const id = Math.floor((step * size) / 1000);
      assert.deepEqual((await node.devices.get(`meter/m${id}`)).labels, { site: `s${id % 100}` });
    }
  });
  const countMs = await measureCpuMs(async () => assert.equal((await node.devices.count()).unknown, size));
  const [bytesEach, putUs] = [(readBytes() - emptyBytes) / size, (1000 * putMs) / added];
  const text =
    `${size} devices: ${bytesEach.toFixed(0)} bytes each; CPU for a put ${putUs.toFixed(0)} µs, ` +
    `for a get ${getMs.toFixed(0)} µs, to count all ${countMs.toFixed(0)} ms`;
  const row = { name: `${size} devices`, bytesEach, putCpuUs: putUs, getCpuUs: getMs, countCpuMs: countMs };
  console.log(process.argv.includes('--json') ? JSON.stringify(row) : text);
}
await node.stop();

async function putUpTo(size: number): Promise<void> {
  while (next < size) {
    const id = next;
    next += 1;
    const entry = { labels: { site: `s${id % 100}` }, secrets: { password: String(id).padStart(16, 'x') } };
    assert.equal(await node.devices.put(`meter/m${id}`, entry), 'added');
  }
}

async function measureCpuMs(work: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage();
  await work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000;
}

function readBytes(): number {
  collect();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}
