/** Stored resources with field names and values that the manual no longer has. `samples.json` shows their YAML. */
import assert from 'node:assert/strict';
import type { ClusterNode } from '../../../src/index.ts';
import { recoverReport } from '../../../src/cluster/bus/unconfirmed.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { assertAsRecorded } from '../differences.ts';
import { connectClient, createKeptEnd } from '../plant.ts';
import { type ChatServer, startChatServer } from './chat-server.ts';
import type { Site } from './records.ts';

interface WrittenSpellings {
  readonly revision: number;
  readonly documents: readonly { readonly id: string }[];
}

const profile = `
product: meter
topics: [{ topic: 'meters/{device}/data', report: { volts: value } }]
command: { topic: 'meters/{device}/do/{name}', payload: { value: input } }
`;

const resources = `
{ kind: product, name: meter, product: meter, ifInvalid: refuse, onlineForMs: 60000, silentAfterMs: 120000, properties: { volts: { type: number, max: 250 } } }
---
kind: mqtt-broker
name: main
listen: 127.0.0.1:0
devices: true
protocol: !file meter.yaml
connectTimeoutMs: 5000
packetBytesMax: 65536
sessionExpiryMaxMs: 86400000
queueBytesMax: 1048576
keepAliveMaxMs: 60000
idleMs: 60000
sysPeriodMs: 0
sessionCopies: 1
sharedStrategy: by-key
moveClientsMs: 1000
---
{ kind: mqtt-gateway, name: boilers, listen: '127.0.0.1:0', acknowledge: handled, acknowledgeTimeoutMs: 4000, ackTimeoutMs: 9000, stopTimeoutMs: 500 }
---
{ kind: rule, name: post, from: /post, http: { url: { env: RULE_CHAT_URL } }, retry: { times: 3, wait: 10ms }, onFailure: [{ to: /failed }] }
---
kind: listener
name: frames
listen: tcp://127.0.0.1:0
frame: { length: { at: null, bytes: 2, adds: null, littleEndian: null }, max: null }
messageBytesMax: 4096
firstMessageMs: 9000
---
{ kind: stream, name: own, retention: { ageMs: 86400000, bytes: 1073741824 } }
---
{ kind: stream, name: all, sources: [{ edge: '*', stream: own, topics: null }] }
---
kind: bridge
name: cloud
server: kept://cloud
Connect_Timeout: 3s
send_timeout: 20s
backoff: 200ms
backoff_max: 5s
batch: { messages: 100, bytes: 64KB, wait: 10ms }
queue: { bytes: 1GB, messages: 100000, age: 1h, when_full: refuse, copies: 1 }
retry: { attempts: 3, backoff: 100ms, backoff_max: 10s }
ack_timeout: 10s
hops_max: 4
forwards: [/cloud/**]
`;

export async function writeSpellings(site: Site): Promise<WrittenSpellings> {
  using chat = await startChatServer();
  const node = await start(site);
  const files = { 'meter.yaml': { base64: btoa(profile) } };
  const { revision } = await node.resources.apply([{ file: 'old.yaml', text: resources, files }]);
  const written = { revision, documents: await node.resources.get() };
  await checkMeanings(node, written, chat);
  return written;
}

/** They run with their old meaning, also when a rollback brings them back. */
export async function checkSpellings(site: Site, written: WrittenSpellings): Promise<void> {
  using chat = await startChatServer();
  const node = await start(site);
  const { resources: stored } = node;
  assertAsRecorded(await stored.get(), written.documents);
  await checkMeanings(node, written, chat);
  await stored.wait((await stored.delete(written.documents.map(({ id }) => id))).revision, 60_000);
  const { revision } = await stored.rollback(written.revision);
  await stored.wait(revision, 60_000);
  await site.stop();
  await checkMeanings(await start(site), { ...written, revision }, chat);
}

async function start(site: Site): Promise<ClusterNode> {
  const node = site.create('a', { registry: true });
  node.bridges.defineEnd(
    'kept',
    createKeptEnd(() => undefined),
  );
  await node.start();
  return node;
}

async function checkMeanings(
  node: ClusterNode,
  { revision, documents }: WrittenSpellings,
  chat: ChatServer,
): Promise<void> {
  await node.resources.wait(revision, 60_000);
  const states = (await node.resources.status()).flatMap((report) => report.resources);
  assert.deepEqual(
    states.filter(({ state }) => state !== 'ready'),
    [],
  );
  assert.equal(states.length, documents.length);

  chat.got.length = 0;
  let hasFailed = false;
  const subscription = node.bus.subscribe('/failed', () => void (hasFailed = true));
  await node.bus.publishConfirmed('/post', 1, { level: 'handled' }).catch(recoverReport);
  await eventually('the rule gives up', () => hasFailed);
  subscription.stop();
  assert.equal(chat.got.length, 4, '`times` counts the attempts after the first one');

  const messages: string[] = [];
  const meter = await connectClient(node, { clientId: 'm1' }, messages);
  try {
    await meter.subscribeAsync('meters/m1/do/+', { qos: 1 });
    await meter.publishAsync('meters/m1/data', '230', { qos: 1 });
    await eventually(
      'the value is known',
      async () => (await node.devices.read('meter/m1')).properties['volts'] === 230,
    );
    await node.devices.command('meter/m1', 'reset', 1);
    await eventually('the command arrives', () => messages.length > 0);
    assert.deepEqual(messages, ['meters/m1/do/reset {"value":1}']);
  } finally {
    await meter.endAsync(true);
  }
}
