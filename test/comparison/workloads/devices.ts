import { readField } from '../../../src/base/errors.ts';
import { type Arrival, SimTarget } from '../../testing/scenarios/bridges/sim-target.ts';
import { MqttDevice } from '../mqtt-device.ts';
import type { Workload, WorkloadContext } from '../workload.ts';
import { makeRequests, spread } from './activity.ts';

const password = 'the password of the tenant';
const reports = '/device/meter/{device}/message/property/report';

const resources = `
{ kind: product, name: meter, properties: { n: { type: number }, celsius: { type: number } } }
---
{ kind: stream, name: reports, topics: [/device/meter/*/message/property/report], partitions: 2, keyLevels: 3 }
---
{ kind: history, name: meters, products: [meter] }
---
{ kind: stream, name: changes, topics: [/changed/**] }
---
{ kind: rule, name: changed, nodes: { role: server }, from: '${reports}', each: device, where: previous != value, to: '/changed/{key}' }
---
{ kind: rule, name: hot, nodes: { role: server }, from: '${reports}', each: device, alarm: { raise: value.properties.celsius > 90 } }
---
kind: rule
name: offline
nodes: { role: server }
from: /device-state/tasmota/{device}
each: device
alarm: { raise: 'value.state in ["offline", "silent"]', for: 3s }
---
{ kind: receiver, name: on-call, webhook: { url: 'http://web/people' }, groupWait: 0ms, groupInterval: 6s }
---
{ kind: bridge, name: web, nodes: { role: server }, server: 'http://web/bridge', forwards: [/device/meter/*/message/property/report] }
---
{ kind: bridge, name: cloud, nodes: { role: server }, server: 'mqtt://cloud:1883', forwards: [/device/meter/*/message/property/report] }
---
{ kind: tenant, name: acme }
---
{ kind: account, tenant: acme, name: fleet, password: ${password}, publish: [/mqtt/**], subscribe: [/mqtt/**] }
---
{ kind: stream, tenant: acme, name: reports, topics: [/device/meter/*/message/property/report] }
`;

/**
 * MQTT devices and all that follows from their reports: a dashboard, streams, a history, rules, alarms for people, and
 * bridges. Meters report at QoS 2, and one belongs to a tenant. Plugs have a will, and one of them fails for good. A
 * quiet plug reports only once, and a valve gets commands.
 */
export const devices: Workload = {
  name: 'devices',
  resources,
  subjects: {
    device: ['meter/m1', 'meter/m2', 'tasmota/p1', 'tasmota/p3', 'tenant--acme.meter/t1'],
    name: ['hot', 'offline', 'changed', 'web', 'cloud', 'acme'],
    stream: ['reports'],
  },
  start(context) {
    const { site, record } = context;
    const meters = ['m1', 'm2', 'm3', 't1'].map((id) => createMeter(context, id));
    const plugs = ['p1', 'p2', 'p3'].map((id) => createPlug(context, id));
    const dashboard = new MqttDevice(site, { clientId: 'dashboard', filters: ['meter/+/report'], reconnectMs: 1000 });
    const quiet = new MqttDevice(site, { clientId: 'p4', clean: true, reconnectMs: 1000, isWired: true });
    const valve = new MqttDevice(site, {
      clientId: 'v1',
      filters: ['valve/v1/command/+'],
      reconnectMs: 1000,
      isWired: true,
    });
    const arrivals: Arrival[] = [];
    const listening = new SimTarget(site.sim, 'cloud', arrivals).listen();
    return {
      async prepare() {
        await listening;
        await Promise.all([dashboard, quiet, valve, ...meters, ...plugs].map((device) => device.switchOn()));
        await quiet.publish('tele/p4/SENSOR', { ENERGY: { Power: 0 } }, 1);
      },
      run: async () => {
        await Promise.all([
          ...meters.map((meter) => runMeter(context, meter)),
          ...plugs.map((plug) => runPlug(context, plug)),
          makeRequests(context, 'command', 60, (n) => site.app.devices.command('valve/v1', 'set', n, { wait: 'sent' })),
        ]);
      },
      async finish() {
        for (const { topic, payload } of dashboard.client.messages) record(`dashboard ${topic}`, payload.toString());
        for (const payload of valve.client.payloads) record('commands', readField(JSON.parse(payload), 'input'));
        for (const { packet, text } of arrivals) record(`bridged to ${packet.topic}`, JSON.parse(text).properties);
        for (const { path, body } of site.web.requests) recordRequest(context, path, body);
        for (const { client } of [dashboard, ...meters, ...plugs]) record('new sessions', client.newSessionCount);
        for (const name of ['reports', 'changes', 'tenant--acme.reports']) await recordStream(context, name);
      },
    };
  },
};

function createMeter({ site, random }: WorkloadContext, id: string): MqttDevice {
  return new MqttDevice(site, {
    clientId: id,
    protocolVersion: random.below(2) === 0 ? 4 : 5,
    filters: [`meter/${id}/command/+`],
    reconnectMs: 1000,
    ...(id.startsWith('t') && { username: 'fleet@acme', password: Buffer.from(password) }),
  });
}

/** A Tasmota plug. It announces itself in a retained topic, which its will overwrites. */
function createPlug({ site, random }: WorkloadContext, id: string): MqttDevice {
  const topic = `tele/${id}/LWT`;
  return new MqttDevice(site, {
    clientId: id,
    protocolVersion: 4,
    reconnectMs: 1000 + random.below(10_000),
    createWill: () => ({ topic, payload: Buffer.from('Offline'), qos: 1, retain: true }),
    onAdmitted: (client) => client.publish(topic, 'Online', 1, { retain: true }),
  });
}

/** The meter overheats once, and may cool down. That takes long enough for people to hear of both. */
function runMeter(context: WorkloadContext, meter: MqttDevice): Promise<void> {
  const id = meter.client.clientId;
  const hotFrom = context.random.fork(`${id} heat`).below(40);
  let hotSinceMs = Infinity;
  return spread(context, id, 40, async (n) => {
    const isHot = n >= hotFrom && n < hotFrom + 15;
    if (n === hotFrom) hotSinceMs = context.site.nowMs;
    if (n === hotFrom + 15) await context.site.sleep(Math.max(0, hotSinceMs + 20_000 - context.site.nowMs));
    await meter.publish(`meter/${id}/report`, { n, celsius: isHot ? 95 : 20 }, 2);
  });
}

async function runPlug(context: WorkloadContext, plug: MqttDevice): Promise<void> {
  const id = plug.client.clientId;
  await spread(context, id, 6, (n) => plug.publish(`tele/${id}/SENSOR`, { ENERGY: { Power: n } }, 1));
  if (id === 'p3') await plug.switchOff();
}

function recordRequest({ record }: WorkloadContext, path: string, body: unknown): void {
  if (path === '/bridge') {
    for (const message of [body].flat()) {
      const report = readField(message, 'value') ?? message;
      record(`bridged to the web from ${String(readField(report, 'device'))}`, readField(report, 'properties'));
    }
    return;
  }
  // A message to people groups the alarms that happen to be due together, so each alarm is recorded separately.
  for (const alarm of [readField(body, 'alarms') ?? body].flat()) {
    record(`message to people about ${String(readField(alarm, 'key'))}`, alarm);
  }
}

export async function recordStream({ site, record }: WorkloadContext, name: string): Promise<void> {
  const stream = await site.app.streams.open(name);
  const reading = stream.read({ untilNow: true, onGap: ({ reason }) => record(`gaps of ${name}`, reason) });
  for await (const { topic, value } of reading) record(`${name} ${topic}`, value);
}
