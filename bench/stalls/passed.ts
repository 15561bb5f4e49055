/** Large values of an edge that its hub passes on: to a stream, a browser, another edge and another node. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { readField } from '../../src/base/errors.ts';
import { openSocket } from './heap.ts';
import { askApi, awaitTopic, defineStream, type MeasuredNode, type Rig } from './rig.ts';

const patient = { timeoutMs: 60_000 };

export async function passed(rig: Rig, hub: MeasuredNode): Promise<void> {
  const value = rig.list(100_000, (at) => ({ at, id: 'b1', value: 1.5 }));
  await defineStream(hub, 'kept', '/hall/kept');
  await rig.startNode(hub.find('address'));
  const [hall, yard] = [await rig.startEdge(hub), await rig.startEdge(hub, 'yard')];
  const seen: unknown[] = [];
  yard.bus.subscribe('/hall/yard', (event) => seen.push(event.value));
  hall.bus.respond('/hall/give', () => value);
  try {
    await awaitTopic(hub, '/hall/first', () => hall.bus.publish('/hall/first', 1));
    while (seen.length === 0 || hall.rpc.instances('counter').length === 0) {
      hall.bus.publish('/hall/yard', 1);
      await pause(100);
    }
    await rig.measure('100,000 readings for a stream', async () => {
      hall.bus.publish('/hall/kept', value);
      while (!(await askApi(hub, 'streams/kept/events?timeoutMs=60000')).includes('b1')) await pause(200);
    });
    await rig.measure('the same for another edge', async () => {
      hall.bus.publish('/hall/yard', value);
      while (!Array.isArray(seen.at(-1))) await pause(50);
    });
    await rig.measure('the same for ten browsers', () => watch(rig, hub, () => hall.bus.publish('/hall/seen', value)));
    const asks = {
      'a request to': async () => (await hall.bus.request('/count', value, patient)).value,
      'a call of': () => hall.rpc.invoke('counter', 'count', value, patient),
      'an answer for': () => hall.rpc.invoke('counter', 'fetch', undefined, patient),
    };
    for (const [name, ask] of Object.entries(asks)) {
      await rig.measure(`the same as ${name} another node`, async () => assert.equal(await ask(), value.length));
    }
  } finally {
    await Promise.all([hall.stop(), yard.stop()]);
  }
}

/** Resolves when ten browsers have the event. */
export async function watch(rig: Rig, hub: MeasuredNode, publish: () => unknown): Promise<void> {
  const sockets = await Promise.all(rig.list(10, () => openSocket(hub)));
  const received = [];
  for (const socket of sockets) {
    socket.send(JSON.stringify({ id: 1, type: 'subscribe', topic: '/hall/seen' }));
    await once(socket, 'message');
    received.push(
      new Promise<void>((resolve) => {
        socket.on('message', (data: Buffer) => readField(JSON.parse(String(data)), 'type') === 'event' && resolve());
      }),
    );
  }
  await publish();
  await Promise.all(received);
  for (const socket of sockets) socket.close();
}
