/**
 * One of the two nodes of one-cluster.slow.test.ts, written against the old release: it takes events, calls, group events and device
 * messages to the other node and back, and prints what came of it as one line of JSON.
 *
 * Usage: node member.js NAME OTHER LABEL
 */
import mqtt from 'mqtt';
import { call, createMqttGateway, createNode, defineService, stream } from 'scalebus';

const [, , name, other, label] = process.argv;
const greeter = defineService('greeter', {
  version: '1.0.0',
  methods: { greet: call({ idempotent: true }), count: stream(), share: call() },
});
const groupEvents = 20;

const node = createNode({ name, label });
await node.start();
const shares = { [name]: 0, [other]: 0 };
const arrived = makeResolvers();
const finished = makeResolvers();
const reported = makeResolvers();
const { bus } = node;
bus.subscribe('/work/{publisher}/*', ({ captures }) => void (shares[captures.publisher] += 1), {
  group: { name: 'workers', strategy: 'hashed' },
});
bus.subscribe(`/device/lamp/${other}/message/property/report`, ({ value }) => reported.resolve(value.properties));
bus.subscribe(`/finished/${other}`, finished.resolve);
bus.subscribe(`/to/${name}`, ({ value }) => arrived.resolve(value));
node.rpc.register(greeter, {
  greet: (who) => `${name} greets ${String(who)}`,
  share: (publisher) => shares[publisher],
  async *count(to) {
    for (let number = 1; number <= to; number += 1) yield number;
  },
});

const gateway = createMqttGateway(node, { listen: '127.0.0.1:0' });
await gateway.start();
const lamp = await mqtt.connectAsync(`mqtt://${gateway.address}`);
lamp.on('message', (_topic, payload) => {
  const { id, input } = JSON.parse(payload.toString());
  lamp.publish(`lamp/${name}/reply`, JSON.stringify({ id, output: { ...input, by: name } }));
});
await lamp.subscribeAsync(`lamp/${name}/command/+`);

await node.rpc.whenAvailable(greeter, { instancesMin: 2, timeoutMs: 30_000 });
const client = node.rpc.client(greeter);
const there = { node: other };
const numbers = [];
for await (const number of client.count(3, there)) numbers.push(number);
const greeting = await client.greet(name, there);

// The other node may not have subscribed yet.
await untilHandled(`/to/${other}`, { from: name, bytes: new Uint8Array([1, 2]) });
const event = await arrived.promise;
const command = await untilAnswered(`/device/lamp/${other}/command/fan`, { on: true });
await lamp.publishAsync(`lamp/${name}/report`, JSON.stringify({ light: name }), { qos: 1 });
const report = await reported.promise;
for (let index = 0; index < groupEvents; index += 1) {
  await bus.publishConfirmed(`/work/${name}/${index}`, index, { level: 'handled', key: `${index}` });
}
const groupShares = [shares[name], await client.share(name, there)];

// oxlint-disable-next-line no-console -- the test reads it
console.log(JSON.stringify({ numbers, greeting, event, command, report, groupShares }));
await untilHandled(`/finished/${name}`, true);
await finished.promise;
await lamp.endAsync();
await gateway.stop();
await node.stop();

async function untilHandled(topic, value) {
  for (;;) {
    const { confirmed } = await bus.publishConfirmed(topic, value, { level: 'handled' });
    if (confirmed.includes(other)) return;
    await pause();
  }
}

async function untilAnswered(topic, value) {
  for (;;) {
    try {
      return (await bus.request(topic, value)).value;
    } catch (error) {
      if (error.code !== 'no-responders') throw error;
      await pause();
    }
  }
}

function pause() {
  return new Promise((resolve) => setTimeout(resolve, 50));
}

function makeResolvers() {
  const made = {};
  made.promise = new Promise((resolve) => {
    made.resolve = resolve;
  });
  return made;
}
