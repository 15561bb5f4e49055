import { readField } from '../../../src/base/errors.ts';
import type { DeviceSession } from '../../../src/features/devices/api/device-session.ts';
import { defineDeviceProtocol } from '../../../src/features/devices/gateway/define-device-protocol.ts';
import { startListener } from '../../../src/features/devices/listeners/start-listener.ts';
import type { Connection } from '../../../src/io/transport/connections.ts';
import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import { exchangeLines, type Line, LineDevice, linePort } from '../line-device.ts';
import { MqttDevice } from '../mqtt-device.ts';
import type { Site } from '../site.ts';
import type { Workload, WorkloadContext } from '../workload.ts';
import { makeRequests, spread } from './activity.ts';

/** How the chargers reach the cluster. */
export type ChargerWay = 'mqtt' | 'listener' | 'session';

/** `wired` only gets commands, and `fails` loses its power for good. */
const ids = ['c1', 'c2', 'fails', 'wired'];

const resources = `
{ kind: product, name: charger, ifInvalid: refuse, properties: { n: { type: number }, celsius: { type: number }, limit: { type: number, write: true } } }
---
{ kind: stream, name: readings, topics: [/device/charger/*/message/**, /hot/*, /gone/*] }
---
kind: rule
name: hot
nodes: { role: server }
from: /device/charger/{device}/message/property/report
each: device
alarm: { raise: value.properties.celsius > 90 }
to: /hot/{key}
---
kind: rule
name: gone
nodes: { role: server }
from: /device-state/charger/{device}
each: device
alarm: { raise: 'value.state in ["offline", "silent"]', for: 3s }
to: /gone/{key}
`;

/** The firmware of a charger, whatever its transport. `ask` resolves with `undefined` if no response has come. */
interface Charger {
  switchOn(): Promise<void>;
  switchOff(): Promise<void>;
  report(properties: Line): Promise<unknown>;
  event(name: string, data: unknown): Promise<unknown>;
  ask(name: string, input: unknown): Promise<unknown>;
}

/** The same chargers over MQTT, at a built-in listener, or at a server of the application that opens sessions. */
export function chargers(way: ChargerWay): Workload {
  return {
    name: 'chargers',
    resources,
    subjects: { device: ids.map((id) => `charger/${id}`) },
    start(context) {
      const { site } = context;
      const fleet = new Map(
        ids.map((id) => [id, way === 'mqtt' ? createMqttCharger(site, id) : createLineCharger(site, id)]),
      );
      const command = (n: number): Promise<unknown> =>
        site.app.devices.command('charger/wired', n % 5 === 0 ? 'unlock' : 'double', n);
      return {
        async serve(node) {
          node.devices.respond('charger', { price: (kwh, { id }) => `${id} pays ${Number(kwh) * 30}` });
          if (way === 'listener') {
            await startListener(node, { listen: `tcp://${node.name}:${linePort}`, insecure: true, protocol });
          }
          if (way === 'session') await serveSessions(node);
        },
        prepare: async () => {
          await Promise.all(fleet.values().map((charger) => charger.switchOn()));
        },
        run: async () => {
          const charging = fleet
            .entries()
            .filter(([id]) => id !== 'wired')
            .map(([id, one]) => charge(context, id, one));
          await Promise.all([...charging, makeRequests(context, 'command', 40, command)]);
        },
        finish: () => recordResults(context, way),
      };
    },
  };
}

async function charge(context: WorkloadContext, id: string, charger: Charger): Promise<void> {
  const hotFrom = context.random.fork(`${id} heat`).below(25);
  await spread(context, id, 30, async (n) => {
    // The product converts the string.
    await charger.report({ n: String(n), celsius: n >= hotFrom && n < hotFrom + 8 ? 95 : 20 });
    if (n % 6 !== 0) return;
    await charger.event('plugged', { n });
    let price: unknown;
    while ((price = await charger.ask('price', n)) === undefined) await context.site.sleep(1000);
    context.record(`prices of ${id}`, price);
  });
  if (id === 'fails') await charger.switchOff();
}

function carryOut(name: string, input: unknown): Line {
  return name === 'double' ? { output: 2 * Number(input) } : { error: 'the cable is stuck' };
}

async function recordResults({ site, record }: WorkloadContext, way: ChargerWay): Promise<void> {
  const stream = await site.app.streams.open('readings');
  const lastByTopic = new Map<string, string>();
  for await (const { topic, value } of stream.read({ untilNow: true, onGap: () => undefined })) {
    const content = readField(value, 'change') ?? readField(value, 'properties') ?? readField(value, 'data');
    // The frames of a listener have no ids, so one whose acknowledgement was lost is stored again.
    if (way === 'listener' && topic.startsWith('/device/') && lastByTopic.get(topic) === JSON.stringify(content)) {
      continue;
    }
    lastByTopic.set(topic, JSON.stringify(content));
    record(topic, content);
  }
  for (const id of ids) {
    const [{ state, reason }, { properties }] = [
      await site.app.devices.get(`charger/${id}`),
      await site.app.devices.read(`charger/${id}`),
    ];
    record(`end of ${id}`, { state, reason, properties });
  }
}

function createMqttCharger(site: Site, id: string): Charger {
  const root = `charger/${id}`;
  const responses = new Map<unknown, Line>();
  const device = new MqttDevice(site, {
    clientId: id,
    filters: [`${root}/command/+`, `${root}/answer/+`],
    reconnectMs: 1000,
    isWired: id === 'wired',
    onMessage({ topic, payload }) {
      const [, , kind, name = ''] = topic.split('/');
      const message: Line = JSON.parse(payload.toString());
      if (kind === 'answer') responses.set(message['id'], message);
      else {
        device.client.publish(
          `${root}/reply`,
          JSON.stringify({ id: message['id'], ...carryOut(name, message['input']) }),
          1,
        );
      }
    },
  });
  let lastId = 0;
  return {
    switchOn: () => device.switchOn(),
    switchOff: () => device.switchOff(),
    report: (properties) => device.publish(`${root}/report`, properties, 2),
    event: (name, data) => device.publish(`${root}/event/${name}`, data, 2),
    async ask(name, input) {
      const requestId = (lastId += 1);
      await device.publish(`${root}/ask/${name}`, { id: requestId, input }, 1);
      await site.sleep(200);
      return responses.get(requestId)?.['output'];
    },
  };
}

function createLineCharger(site: Site, id: string): Charger {
  const device = new LineDevice(site, id, id === 'wired', carryOut);
  return {
    switchOn: () => device.switchOn(),
    switchOff: () => device.switchOff(),
    report: (properties) => device.send({ properties }),
    event: (event, data) => device.send({ event, data }),
    ask: async (request, input) => (await device.send({ request, input }))['output'],
  };
}

const protocol = defineDeviceProtocol({
  product: 'charger',
  frame: { delimiter: '\n' },
  needsLogin: true,
  decode(_, { text }) {
    const { id, hello, reply, output, error, request, input, ...content } = JSON.parse(text);
    const ack = (result?: unknown): string => JSON.stringify({ ack: id, output: result });
    if (hello !== undefined) return { device: hello, login: true, send: ack() };
    if (reply !== undefined) return { reply: { id: reply, output, error } };
    if (request !== undefined) return { request: { name: request, input, respond: (result) => ack(result.output) } };
    return { ...content, send: ack() };
  },
  encode: ({ name, input, sequence }) => ({ id: sequence, frame: JSON.stringify({ command: sequence, name, input }) }),
});

async function serveSessions(node: ClusterNode): Promise<void> {
  const server = await node.parts.deviceConnections.listen({ host: node.name, port: linePort }, (connection) =>
    serveCharger(node, connection),
  );
  node.parts.onStop('chargers', () => server.close());
}

/** What an application writes for a connection. After any failure it hangs up, and the charger sends its line again. */
function serveCharger(node: ClusterNode, connection: Connection): void {
  const replies = new Map<unknown, PromiseWithResolvers<unknown>>();
  const closed = new AbortController();
  let session: DeviceSession | undefined;
  const call = (name: string) => (input: unknown) => {
    const reply = Promise.withResolvers();
    replies.set(replies.size + 1, reply);
    write({ command: replies.size, name, input });
    return reply.promise;
  };
  const handle = async ({ id, hello, properties, event, data, request, input }: Line): Promise<unknown> => {
    if (session === undefined) {
      const commands = { double: call('double'), unlock: call('unlock') };
      session = await node.devices.connect('charger', String(hello), { commands, signal: closed.signal });
      return void session.closed.then(() => connection.end());
    }
    if (typeof request === 'string') return session.request(request, input);
    if (typeof event === 'string') return session.event(event, data, { id: String(id) });
    return session.report(properties as Line, { id: String(id) });
  };
  const onLine = (line: Line): void => {
    const { id, reply, output, error } = line;
    if (error !== undefined) replies.get(reply)?.reject(error);
    else if (reply !== undefined) replies.get(reply)?.resolve(output);
    else {
      handle(line).then(
        (result) => write({ ack: id, output: result }),
        () => connection.end(),
      );
    }
  };
  const write = exchangeLines(connection, onLine, () => {
    void session?.close('lost');
    closed.abort();
  });
}
