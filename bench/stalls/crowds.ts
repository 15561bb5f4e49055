/** One account with many small frames, or with many clients that get the same message. */
import assert from 'node:assert/strict';
import { on, once } from 'node:events';
import { connectRsocket } from '../../src/index.ts';
import { openSocket, send } from './heap.ts';
import { programService } from './program.ts';
import { type MeasuredNode, type Rig, startBroker } from './rig.ts';

export async function crowds(rig: Rig, node: MeasuredNode): Promise<void> {
  const connect = await startBroker(node);
  const sender = await connect();
  const publish = async (topic: string, bytes: number, count: number): Promise<void> => {
    const payload = Buffer.alloc(bytes, 'a');
    await Promise.all(Array.from({ length: count }, () => sender.publishAsync(topic, payload, { qos: 1 })));
  };
  const browsers = [];
  for (let left = rig.count(400); left > 0; left -= 1) {
    const socket = await openSocket(node);
    socket.send(JSON.stringify({ id: 1, type: 'subscribe', topic: '/mqtt/browsers' }));
    await once(socket, 'message');
    browsers.push(socket);
  }
  for (const [name, bytes, count] of [
    ['5 messages of 20 kB', 20_000, 5],
    ['100 messages of 10 bytes', 10, 100],
  ] as const) {
    const read = browsers.map((socket) => readEvents(on(socket, 'message'), count));
    await rig.measure(`${name} for 400 browsers`, () => Promise.all([publish('browsers', bytes, count), ...read]));
  }
  for (const socket of browsers) socket.close();
  // The most that one login may have.
  const viewers: Response[] = [];
  for (let left = rig.count(25); left > 0; left -= 1) {
    const answer = await send(node, 'live?topic=/mqtt/viewers');
    if (!answer.ok) assert.fail(await answer.text());
    viewers.push(answer);
  }
  await rig.measure('a message of 100 kB for 25 live answers', () =>
    Promise.all([publish('viewers', 100_000, 1), ...viewers.map(readLiveEvent)]),
  );
  const clients = await Promise.all(rig.list(400, () => connect({}, 3)));
  for (const client of clients) await client.subscribeAsync('clients', { qos: 1 });
  await rig.measure('3 messages of 100 kB for 400 MQTT clients', () =>
    Promise.all([publish('clients', 100_000, 3), ...clients.map(({ received }) => received)]),
  );
  const levels = Array.from({ length: 28 }, (_, at) => `l${at}`).join('/');
  await rig.measure('10 clients subscribe to 1,000 filters of 30 levels', () =>
    Promise.all(
      clients
        .slice(0, 10)
        .map((client, id) => client.subscribeAsync(rig.list(1000, (at) => `${id}-${at}/${levels}/#`))),
    ),
  );
  await Promise.all([sender, ...clients].map((client) => client.endAsync()));
  // Last, because their handlers go on, and leave the account no capacity for requests.
  await sendSmallCalls(rig, node);
}

async function sendSmallCalls(rig: Rig, node: MeasuredNode): Promise<void> {
  const server = await connectRsocket({ address: node.find('address') });
  const client = server.client(programService, { retry: { attempts: 1 }, timeoutMs: 60_000 });
  let calls: Promise<unknown>[] = [];
  await rig.measure('15,000 small calls of an RSocket client', async () => {
    calls = rig.list(15_000, (at) => assert.rejects(client.slow(at)));
    // Its answer or refusal comes after all others have begun.
    await Promise.allSettled([client.consume({ stream: 'none' })]);
  });
  await rig.measure('its connection ends', () => Promise.all([server.stop(), ...calls]));
}

async function readEvents(messages: AsyncIterable<readonly unknown[]>, count: number): Promise<void> {
  let left = count;
  for await (const [message] of messages) {
    assert.doesNotMatch(String(message), /^\{"type":"gap"/);
    if (String(message).startsWith('{"type":"event"') && (left -= 1) === 0) return;
  }
}

async function readLiveEvent({ body }: Response): Promise<void> {
  let bytes = 0;
  for await (const chunk of body ?? []) if ((bytes += chunk.length) > 100_000) return;
  assert.fail('the live answer has ended');
}
