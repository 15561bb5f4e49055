/** Large MQTT sessions and slots. */
import assert from 'node:assert/strict';
import type { MqttClient } from 'mqtt';
import { askApi, type MeasuredNode, type Rig, startBroker } from './rig.ts';

const stored = { clean: false, properties: { sessionExpiryInterval: 3600 } };

export async function sessions(rig: Rig, node: MeasuredNode): Promise<void> {
  const connect = await startBroker(node);
  const filters = rig.list(20_000, (at) => `site/${at % 50}/sensor${at}/+/state`);
  const large = { ...stored, clientId: 'large' };
  let client = await connect(large);
  const resume = async (by: typeof connect): Promise<void> => {
    client = await by(large, 1);
    await client.publishAsync('site/0/sensor0/a/state', 'on', { qos: 1 });
    assert.deepEqual(await client.received, ['on']);
  };
  await rig.measure('subscribe to 20,000 filters', () => subscribe(client, filters));
  await rig.measure('disconnect', () => client.endAsync());
  await rig.measure('resume', () => resume(connect));
  await rig.measure('take over', () => resume(connect));
  await rig.measure('list the clients', () => askApi(node, 'clients'));
  const other = await rig.startNode(node.find('address'));
  let connectOther = connect;
  await rig.measure('replicate to a second node', async () => (connectOther = await startBroker(other)));
  await rig.measure('take over from there', () => resume(connectOther));
  await client.endAsync();
  await rig.measure('the first broker stops', () => node.ask('stop broker'));
  await rig.measure('end by a clean start', async () => (client = await connectOther({ clientId: 'large' })));
  await rig.measure('subscribe in a clean session', () => subscribe(client, filters));
  await rig.measure('unsubscribe', () => client.unsubscribeAsync(filters));
  // The most filters that a packet may have.
  const most = rig.list(200_000, () => 'a');
  await rig.measure('unsubscribe from 200,000 short filters', () => client.unsubscribeAsync(most));
  await client.endAsync();
}

export async function retained(rig: Rig, node: MeasuredNode): Promise<void> {
  const client = await (await startBroker(node))();
  const topics = rig.list(50_000, (at) => `site/${at % 50}/sensor${at}`);
  await rig.measure('retain 50,000 messages', () => retain(client, topics));
  await rig.measure('get them with #', async () => {
    let left = topics.length + 1;
    const all = new Promise((resolve) => client.on('message', () => (left -= 1) === 0 && resolve(true)));
    await Promise.all([all, client.subscribeAsync('#')]);
  });
  await rig.measure('list them', () => askApi(node, 'retained'));
  await client.endAsync();
}

/** An account can choose client ids and topics that share a slot. A broker with one slot gives the same. */
export async function slots(rig: Rig, node: MeasuredNode): Promise<void> {
  const connect = await startBroker(node, 'start broker with one slot');
  const client = await connect();
  const [ids, payloads] = [rig.list(1000, (at) => `c${at}`), rig.list(50, String)];
  const topics = rig.list(50_000, (at) => `site/${(at * 7919) % 50_000}`);
  await rig.measure('store 1,000 sessions', async () => {
    const store = async (clientId: string): Promise<void> => {
      const one = await connect({ ...stored, clientId });
      await one.subscribeAsync('news', { qos: 1 });
      await one.endAsync();
    };
    for (let at = 0; at < ids.length; at += 100) await Promise.all(ids.slice(at, at + 100).map(store));
  });
  await rig.measure('queue 50 messages for each at once', () =>
    Promise.all(payloads.map((payload) => client.publishAsync('news', payload, { qos: 1 }))),
  );
  await rig.measure('retain 50,000 messages in that slot', () => retain(client, topics));
  await client.endAsync();
  const other = await rig.startNode(node.find('address'));
  let connectOther = connect;
  await rig.measure('replicate the slot to a second node', async () => {
    connectOther = await startBroker(other, 'start broker with one slot');
    await (await connectOther()).endAsync();
  });
  await rig.measure('take the slot over', async () => {
    await node.ask('stop broker');
    const resumed = await connectOther({ ...stored, clientId: ids.at(-1) ?? '' }, payloads.length);
    assert.deepEqual(await resumed.received, payloads);
    await resumed.endAsync();
  });
  await rig.measure('get its retained messages', async () => {
    const reader = await connectOther({}, topics.length);
    await Promise.all([reader.subscribeAsync('site/#'), reader.received]);
    await reader.endAsync();
  });
}

/** Sessions with the most filters, all in one slot. */
export async function fullSlot(rig: Rig, node: MeasuredNode): Promise<void> {
  const connect = await startBroker(node, 'start broker with one slot');
  const store = async (clientId: string): Promise<void> => {
    const client = await connect({ ...stored, clientId, keepalive: 0 });
    await subscribe(
      client,
      rig.list(20_000, (at) => `${clientId}/${at}/+`),
    );
    await client.endAsync();
  };
  for (const id of ['a', 'b', 'c']) await rig.measure(`store session ${id} with 20,000 filters`, () => store(id));
  await rig.measure('delete one of them', async () => (await connect({ clientId: 'c' })).endAsync());
  const other = await rig.startNode(node.find('address'));
  await (await (await startBroker(other, 'start broker with one slot'))()).endAsync();
  await rig.awaitQuiet();
  await rig.measure('give the slot up', () => node.ask('stop broker'));
}

async function retain(client: MqttClient, topics: readonly string[]): Promise<void> {
  for (const topic of topics) client.publish(topic, 'on', { retain: true });
  await client.publishAsync('last', 'on', { retain: true, qos: 1 });
}

async function subscribe(client: MqttClient, filters: string[]): Promise<void> {
  const granted = await client.subscribeAsync(filters, { qos: 1 });
  assert.equal(granted.filter(({ qos }) => qos === 1).length, filters.length);
}
