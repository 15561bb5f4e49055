/** The heaviest values of an edge, which programs and nodes give on or back. `--value=NAME` chooses one of them. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { bytesToBase64 } from '../../src/base/base64.ts';
import { readField } from '../../src/base/errors.ts';
import { type ClusterNode, connectRsocket } from '../../src/index.ts';
import { createMsgpackCodec } from '../../src/io/codec/msgpack-codec.ts';
import { valueBytesMax } from '../../src/io/storage/machine/record-writer.ts';
import { countParts } from './count-parts.ts';
import { openSocket, send } from './heap.ts';
import { programService } from './program.ts';
import { askApi, awaitTopic, defineStream, type MeasuredNode, type Rig } from './rig.ts';

const patient = { timeoutMs: 60_000 };

interface Site {
  readonly rig: Rig;
  readonly hub: MeasuredNode;
  readonly second: MeasuredNode;
  readonly hall: ClusterNode;
  /** What an edge of the second node has got. */
  readonly seen: unknown[];
}

export async function returned(rig: Rig, hub: MeasuredNode): Promise<void> {
  const values = {
    readings: () => rig.list(135_000, (at) => ({ at, id: 'b1', value: 1.5 })),
    objects: () => rig.list(450_000, () => ({})),
    numbers: () => rig.list(2_000_000, (at) => at + 0.5),
    entries: () => new Map(rig.list(300_000, (at) => [`key${at}`, at])),
    fields: () => Object.fromEntries(rig.list(65_535, (at) => [`field${at}`, at])),
    text: () => rig.list(8500, () => 'ä'.repeat(1000)).join(''),
  };
  const chosen = process.argv.find((word) => word.startsWith('--value='))?.slice('--value='.length);
  const second = await rig.startNode(hub.find('address'));
  const [hall, yard] = [await rig.startEdge(hub), await rig.startEdge(second, 'yard')];
  const site: Site = { rig, hub, second, hall, seen: [] };
  yard.bus.subscribe('/hall/yard', ({ value }) => site.seen.push(value));
  try {
    while (site.seen.length === 0 || hall.rpc.instances('counter').length === 0) {
      hall.bus.publish('/hall/yard', 1);
      await pause(100);
    }
    for (const [name, make] of Object.entries(values)) {
      if (name !== (chosen ?? name)) continue;
      const value = make();
      await giveOn(site, name, value);
      await giveAsJson(site, name, value);
      const stored = toStorable(value);
      await giveRecord(site, name, stored);
      if (countParts(stored) < countParts(value)) await leaveOut(site, name, value);
    }
  } finally {
    await Promise.all([hall.stop(), yard.stop()]);
  }
}

async function giveOn({ rig, second, hall, seen }: Site, name: string, value: unknown): Promise<void> {
  const parts = countParts(value);
  await rig.measure(`${name} for an edge of another node`, async () => {
    seen.length = 0;
    hall.bus.publish('/hall/yard', value);
    while (!seen.some((one) => countParts(one) === parts)) await pause(50);
  });
  await rig.measure(`${name} that a program publishes again`, async () => {
    hall.bus.publish(`/hall/repeat/${name}`, value);
    await awaitTopic(second, `/hall/repeated/${name} ${parts}"`);
  });
  const asks = {
    'a request': async () => (await hall.bus.request('/echo', value, patient)).value,
    'a call': () => hall.rpc.invoke('counter', 'echo', value, patient),
  };
  for (const [kind, ask] of Object.entries(asks)) {
    await rig.measure(`${name} to another node and back in ${kind}`, async () =>
      assert.equal(countParts(await ask()), parts),
    );
  }
  await rig.measure(`${name} as the input of a stream method`, async () => {
    for await (const count of hall.rpc.invokeStream('counter', 'list', value, patient)) assert.equal(count, parts);
  });
}

async function giveAsJson({ rig, hub, hall }: Site, name: string, value: unknown): Promise<void> {
  const responder = hall.bus.respond('/hall/give', () => value);
  await rig.awaitQuiet();
  await rig.measure(`${name} as an answer of the HTTP API`, async () => {
    const text = await askApi(hub, 'services/counter/relay?timeoutMs=60000', {});
    assert.ok(text.length > countParts(value));
  });
  await rig.measure(`${name} as an answer for a browser`, async () => {
    const socket = await openSocket(hub);
    socket.send(JSON.stringify({ id: 1, type: 'request', topic: '/hall/give', ...patient }));
    let answer = '';
    while (!answer.includes('"id"')) answer = String((await once(socket, 'message'))[0]);
    assert.ok(answer.startsWith('{"type":"result"'), answer.slice(0, 200));
    socket.close();
  });
  responder.stop();
  await rig.measure(`${name} four times for a browser`, async () => {
    const socket = await openSocket(hub);
    socket.send(JSON.stringify({ id: 1, type: 'subscribe', topic: '/hall/seen' }));
    await once(socket, 'message');
    let left = 4;
    const all = new Promise<void>((resolve) => {
      socket.on('message', (data: Buffer) => {
        const isEvent = data.toString('latin1', 0, 20).includes('event');
        left -= isEvent ? 1 : Number(readField(JSON.parse(String(data)), 'count') ?? 0);
        if (left === 0) resolve();
      });
    });
    for (let count = 0; count < 4; count += 1) {
      hall.bus.publish('/hall/seen', value);
      // An edge drops live events while its link is full.
      await hall.rpc.invoke('counter', 'count', [], patient);
    }
    await all;
    socket.close();
  });
}

/** An event can be longer than the 16 MiB of a record. A number takes nine bytes, and a character of the text two. */
function toStorable(value: unknown): unknown {
  const bytesMax = valueBytesMax - 16;
  if (typeof value === 'string') return value.slice(0, bytesMax / 2);
  return Array.isArray(value) ? value.slice(0, bytesMax / 9) : value;
}

async function leaveOut({ rig, hub, hall }: Site, name: string, value: unknown): Promise<void> {
  await rig.measure(`${name} that a stream cannot store`, async () => {
    hall.bus.publish(`/hall/kept/${name}`, value);
    while (!(await askApi(hub, 'resources/status')).includes(`events for stream ${name}`)) await pause(200);
  });
}

async function giveRecord({ rig, hub, hall }: Site, name: string, value: unknown): Promise<void> {
  await defineStream(hub, name, `/hall/kept/${name}`);
  await rig.measure(`${name} for a consumer`, async () => {
    const consumed = askApi(hub, 'services/program/consume?timeoutMs=60000', { stream: name });
    await rig.awaitQuiet();
    hall.bus.publish(`/hall/kept/${name}`, value);
    assert.equal(Number(await consumed), 1);
  });
  // JSON has no Map.
  for (const codec of value instanceof Map ? (['msgpack'] as const) : (['json', 'msgpack'] as const)) {
    await rig.measure(`${name} as a record for an RSocket client with ${codec}`, async () => {
      const server = await connectRsocket({ address: hub.find('address'), codec });
      for await (const record of server.client(programService).read(name, { credit: 1 })) {
        assert.equal(countParts(readField(record, 'value')), countParts(value));
        break;
      }
      await server.stop();
    });
  }
  await rig.measure(`${name} as a record for a command`, async () => {
    const input = bytesToBase64(createMsgpackCodec().encode({ stream: name }));
    const call = { service: 'scalebus.stream-access', method: 'read', input, isStream: true };
    let bytes = 0;
    for await (const chunk of (await send(hub, 'relay', call)).body ?? []) {
      bytes += chunk.length;
      if (bytes > countParts(value)) break;
    }
    assert.ok(bytes > countParts(value));
  });
}
