/** The heaviest values of an edge, which the hub converts for a bridge, a rule, the history, a viewer or an MQTT client. */
import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { createServer } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { readField } from '../../src/base/errors.ts';
import type { ClusterNode } from '../../src/index.ts';
import { send } from './heap.ts';
import { askApi, awaitTopic, type Connect, type MeasuredNode, type Rig, startBroker } from './rig.ts';

interface Site {
  readonly rig: Rig;
  readonly hub: MeasuredNode;
  readonly hall: ClusterNode;
  /** Emits the path of each request of the hub, with the length of its body. */
  readonly posts: EventEmitter;
}

const toResources = (url: string): string => `
{ kind: history, name: all }
---
{ kind: bridge, name: hook, server: '${url}/bridge', forwards: [/hall/bridge] }
---
{ kind: bridge, name: lines, server: '${url}/write', format: influx, forwards: [{ from: /hall/lines, remoteTopic: m }] }
---
{ kind: rule, name: post, from: /hall/post, http: { url: '${url}/rule' } }
---
{ kind: rule, name: wrap, from: /hall/wrap, to: /hall/wrapped, select: { all: value, count: size(value) } }
---
{ kind: rule, name: fail, from: /hall/fail, where: value.level > 1, to: /out }
`;

export async function converted(rig: Rig, hub: MeasuredNode): Promise<void> {
  const posts = new EventEmitter();
  const server = createServer((request, response) => {
    let length = 0;
    request.on('data', (chunk: Buffer) => (length += chunk.length));
    request.on('end', () => response.end(() => posts.emit(request.url ?? '', length)));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${String(readField(server.address(), 'port'))}`;
  await askApi(hub, 'resources/apply?timeoutMs=60000', { text: toResources(url) });
  const connect = await startBroker(hub, 'start broker with one slot');
  const hall = await rig.startEdge(hub);
  const site = { rig, hub, hall, posts };
  const values = {
    readings: () => rig.list(130_000, (at) => ({ at, id: 'b1', value: 1.5 })),
    numbers: () => rig.list(1_800_000, (at) => at + 0.5),
  };
  try {
    await awaitTopic(hub, '/hall/first', () => hall.bus.publish('/hall/first', 1));
    for (const [name, make] of Object.entries(values)) {
      const value = make();
      await giveToRules(site, name, value);
      await giveToReaders(site, name, value);
      const client = await connect({}, 1);
      await client.subscribeAsync('hall');
      await rig.measure(`${name} for an MQTT client`, async () => {
        hall.bus.publish('/mqtt/hall', value);
        assert.ok(String((await client.received)[0]).length > value.length);
      });
      await client.endAsync();
    }
    await giveBytes(site, connect);
    const groups = rig.list(300, (at) => [
      `g${at}`,
      Object.fromEntries(Array.from({ length: 500 }, (_, n) => [`f${n}`, n])),
    ]);
    await rig.measure('150,000 paths for InfluxDB', async () => {
      hall.bus.publish('/hall/lines', Object.fromEntries(groups));
      assert.ok(Number((await once(posts, '/write'))[0]) > 5000 * groups.length);
    });
    const client = await connect({}, 1);
    await client.subscribeAsync('hall');
    // A smoke run needs this size too, because fewer bytes are sent.
    await rig.measure('refuse an object with 3 MB of bytes for an MQTT client', async () => {
      for (const value of [{ photo: new Uint8Array(3_000_000) }, 'next']) hall.bus.publish('/mqtt/hall', value);
      assert.equal((await client.received)[0]?.slice(0, 20), 'next');
    });
    await client.endAsync();
  } finally {
    await hall.stop();
    server.close();
  }
}

async function giveBytes({ rig, hall }: Site, connect: Connect): Promise<void> {
  const photo = new Uint8Array(rig.count(1_000_000));
  const client = await connect({}, 1);
  await client.subscribeAsync('hall');
  await rig.measure('an object with 1 MB of bytes for an MQTT client', async () => {
    hall.bus.publish('/mqtt/hall', { photo });
    assert.ok((await client.received)[0]?.endsWith(`"${photo.length - 1}":0}}`));
  });
  await client.endAsync();
}

async function giveToRules({ rig, hub, hall, posts }: Site, name: string, value: readonly unknown[]): Promise<void> {
  const post =
    (topic: string, path: string, sent: unknown = value) =>
    async () => {
      hall.bus.publish(topic, sent);
      const [length]: unknown[] = await once(posts, path);
      assert.ok(Number(length) > value.length);
    };
  await rig.measure(`${name} for an HTTP bridge`, post('/hall/bridge', '/bridge'));
  await rig.measure(`${name} in a line for InfluxDB`, post('/hall/lines', '/write', { value }));
  await rig.measure(`${name} in a request of a rule`, post('/hall/post', '/rule'));
  const awaitRule = async (rule: string, counter: string): Promise<void> => {
    const count = async (): Promise<unknown> =>
      readField(readField(JSON.parse(await askApi(hub, `rules/info?name=${rule}`)), 'counters'), counter);
    const before = await count();
    hall.bus.publish(`/hall/${rule}`, value);
    while ((await count()) === before) await pause(50);
  };
  await rig.measure(`${name} in the output of a rule`, () => awaitRule('wrap', 'published'));
  await rig.measure(`${name} as the last failure of a rule`, () => awaitRule('fail', 'failed'));
}

async function giveToReaders({ rig, hub, hall }: Site, name: string, value: readonly unknown[]): Promise<void> {
  await rig.measure(`${name} as a report and an event of a device`, async () => {
    hall.bus.publish(`/device/meter/${name}/message/property/report`, { properties: { value } });
    // An edge drops live events while its link is full.
    await awaitTopic(hub, `/${name}/message/property/report`);
    hall.bus.publish(`/device/meter/${name}/message/event/dump`, { data: value });
    while (!(await askApi(hub, `timeline?device=meter/${name}&from=1h`)).includes('dump')) await pause(50);
  });
  await rig.measure(`${name} for the live view`, async () => {
    const { body } = await send(hub, 'live?topic=/hall/live');
    hall.bus.publish('/hall/live', value);
    let length = 0;
    for await (const chunk of body ?? []) if ((length += chunk.length) > value.length) break;
    assert.ok(length > value.length);
  });
}
