import { readField } from '../../../src/base/errors.ts';
import { MqttDevice } from '../mqtt-device.ts';
import { dayMs, type Workload, type WorkloadContext } from '../workload.ts';
import { spread } from './activity.ts';
import { recordStream } from './devices.ts';

const ids = ['t1', 't2', 't3'];
const reports = '/device/tank/*/message/property/report';
/** A report can wait this long for a failover, which delays the time of its alarm in any cluster. */
const failoverMs = 20_000;

/**
 * Both sides have resources of the same names. Only the hub's version of `drain` has commands: one over the bus, and
 * one through the directory.
 */
function toResources(side: 'hub' | 'edge'): string {
  const nodes = side === 'hub' ? 'nodes: { role: server }, ' : '';
  const from = reports.replace('*', '{device}');
  const command = (more: string): string => `{ command: { product: tank, device: '{device}', ${more} } }`;
  const commands = `steps: [${command('name: drain')}, ${command('name: vent, wait: sent')}]`;
  const steps = side === 'hub' ? `, steps: [{ if: alarm.change == "raised", ${commands} }]` : '';
  return `{ kind: rule, name: drain, ${nodes}from: '${from}', each: device, alarm: { raise: value.properties.overflows }${steps} }
---
{ kind: history, name: tanks, products: [tank] }
---
{ kind: stream, name: reports, topics: ['${reports}'] }
---
{ kind: stream, name: changes, topics: [/changes/*] }
---
{ kind: rule, name: full, ${nodes}from: '${from}', each: device, alarm: { raise: value.properties.full }, to: '/changes/{key}' }
---
{ kind: bridge, name: web, ${nodes}server: 'http://web/${side}', forwards: ['${reports}'] }
`;
}

/**
 * Tanks that report to the cluster directly, or to its edge. Each says only once that it is full or no longer is. The
 * line to the edge is cut for so long that both sides close their connection.
 */
export function tanks(place: 'direct' | 'at the edge'): Workload {
  return {
    name: 'tanks',
    resources: toResources('hub'),
    edgeResources: toResources('edge'),
    subjects: { device: ids.map((id) => `tank/${id}`) },
    start(context) {
      const { site, record } = context;
      const isAtEdge = place !== 'direct';
      const devices = ids.map(
        (clientId) =>
          new MqttDevice(site, { clientId, filters: [`tank/${clientId}/command/+`], reconnectMs: 1000, isAtEdge }),
      );
      return {
        prepare: async () => {
          await Promise.all(devices.map((device) => device.switchOn()));
        },
        run: async () => {
          await Promise.all([cutLine(context), ...devices.map((one) => runTank(context, one))]);
        },
        async finish() {
          for (const tank of devices) await overflow(context, tank);
          await recordStream(context, 'reports');
          await recordChanges(context);
          for (const { body } of site.web.requests.filter(({ path }) => path === '/hub')) {
            for (const message of [body].flat()) {
              const report = readField(message, 'value') ?? message;
              record(`bridged from ${String(readField(report, 'device'))}`, readField(report, 'properties'));
            }
          }
        },
      };
    },
  };
}

function runTank(context: WorkloadContext, tank: MqttDevice): Promise<void> {
  const id = tank.client.clientId;
  return spread(context, id, 30, (n, random) => {
    const change = random.below(5) === 0 ? { full: random.below(2) === 0 } : {};
    return tank.publish(`tank/${id}/report`, { n, ...change }, 2);
  });
}

/** Causes the commands of the hub's rule. It runs after the cut, in which the places may rightly get different ones. */
async function overflow({ site, record }: WorkloadContext, tank: MqttDevice): Promise<void> {
  const { clientId: id, messages } = tank.client;
  await tank.publish(`tank/${id}/report`, { overflows: true }, 2);
  await site.until(() => messages.length > 0, `a command for ${id}`);
  await tank.publish(`tank/${id}/reply`, { id: readField(JSON.parse(tank.client.payloads[0] ?? ''), 'id') }, 1);
  await site.sleep(5000);
  for (const { topic } of messages) record(`commands for ${id}`, topic);
}

async function cutLine({ site, random }: WorkloadContext): Promise<void> {
  const times = random.fork('cut');
  await site.sleep(times.below(dayMs / 2));
  site.sim.network.faults.isolate('edge');
  await site.sleep(40_000 + times.below(40_000));
  site.sim.network.faults.heal();
}

async function recordChanges({ site, record }: WorkloadContext): Promise<void> {
  const stream = await site.app.streams.open('changes');
  for await (const { topic, value: alarm } of stream.read({ untilNow: true, onGap: () => undefined })) {
    const report = readField(alarm, 'value');
    const lateMs = Number(readField(alarm, 'atMs')) - Number(readField(report, 'timeMs'));
    record(topic, [readField(alarm, 'change'), readField(report, 'properties'), Math.abs(lateMs) < failoverMs]);
  }
}
