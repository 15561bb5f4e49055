/** Heavy values of an edge in work that the operator has set up. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { readField } from '../../src/base/errors.ts';
import type { ClusterNode } from '../../src/index.ts';
import { until } from '../harness/clock.ts';
import { askApi, awaitTopic, defineStream, type MeasuredNode, type Rig } from './rig.ts';

const copy = `'value.map(r, {"t": r.at, "v": r.value})'`;
/** About 10 kB. A key of a rule keeps at most 16 KiB of one value. */
export const largeParts = Array.from({ length: 500 }, (_, at) => ({ at, id: 'boiler-1' }));

export async function configured(rig: Rig, hub: MeasuredNode): Promise<void> {
  const hall = await rig.startEdge(hub);
  try {
    await awaitTopic(hub, '/hall/first', () => hall.bus.publish('/hall/first', 1));
    await endAlarms(rig, hub, hall);
    await storeOutput(rig, hub, hall);
    await convertInBridges(rig, hub, hall);
  } finally {
    await hall.stop();
  }
}

export async function applyRule(hub: MeasuredNode, name: string, fields: string): Promise<void> {
  await askApi(hub, 'resources/apply?timeoutMs=60000', { text: `{ kind: rule, name: ${name}, ${fields} }` });
  await until(`rule ${name}`, async () => (await askApi(hub, 'rules')).includes(`"${name}"`), 60_000, 30);
}

export async function readCounter(hub: MeasuredNode, rule: string, name: string): Promise<number> {
  return Number(readField(readField(JSON.parse(await askApi(hub, `rules/info?name=${rule}`)), 'counters'), name));
}

export async function applyBridge(rig: Rig, hub: MeasuredNode, name: string, fields: string): Promise<void> {
  await askApi(hub, 'resources/apply?timeoutMs=60000', { text: `{ kind: bridge, name: ${name}, ${fields} }` });
  await until(`bridge ${name}`, async () => (await askApi(hub, 'bridges')).includes(`"${name}"`), 60_000, 30);
  await rig.awaitQuiet();
}

async function endAlarms(rig: Rig, hub: MeasuredNode, hall: ClusterNode): Promise<void> {
  await applyRule(hub, 'hot', "from: /hall/hot, each: value.key, alarm: { raise: 'true' }");
  await rig.measure('raise 5,000 alarms of 10 kB', async () => {
    for (const first of rig.list(100, (round) => round * 50)) {
      for (let at = first; at < first + 50; at += 1) {
        hall.bus.publish('/hall/hot', { key: `k${at}`, parts: largeParts });
      }
      while ((await readCounter(hub, 'hot', 'in')) < first + 50) await pause(5);
    }
  });
  assert.equal(await readCounter(hub, 'hot', 'failed'), 0);
  await rig.awaitQuiet();
  await rig.measure('delete a rule with 5,000 alarms of 10 kB', async () => {
    await askApi(hub, 'resources/delete?timeoutMs=60000', { ids: ['rule/hot'] });
    while ((await askApi(hub, 'rules')).includes('"hot"')) await pause(30);
  });
}

async function storeOutput(rig: Rig, hub: MeasuredNode, hall: ClusterNode): Promise<void> {
  await defineStream(hub, 'made', '/made');
  await applyRule(hub, 'make', `from: /hall/make, select: ${copy}, to: /made`);
  await rig.measure('130,000 objects of a rule for a stream', async () => {
    hall.bus.publish('/hall/make', listReadings(rig));
    while ((await readCounter(hub, 'make', 'published')) === 0) await pause(50);
  });
}

async function convertInBridges(rig: Rig, hub: MeasuredNode, hall: ClusterNode): Promise<void> {
  const server = createServer((request, response) => {
    request.resume().on('end', () => response.end(() => server.emit('posted')));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${String(readField(server.address(), 'port'))}/`;
  const cases = [
    ['map', copy, listReadings(rig)],
    ['json', 'json(value)', JSON.stringify(listReadings(rig))],
    ['decode', 'value', Buffer.from(JSON.stringify(listReadings(rig)))],
  ] as const;
  try {
    for (const [name, expression, value] of cases) {
      const forward = `{ from: /hall/${name}, value: ${expression} }`;
      await applyBridge(rig, hub, name, `server: '${url}', forwards: [${forward}]`);
      await rig.measure(`${name} of 130,000 readings in a bridge`, () => {
        hall.bus.publish(`/hall/${name}`, value);
        return once(server, 'posted');
      });
    }
  } finally {
    server.close();
  }
}

function listReadings(rig: Rig): readonly object[] {
  return rig.list(130_000, (at) => ({ at, id: 'b1', value: 1.5 }));
}
