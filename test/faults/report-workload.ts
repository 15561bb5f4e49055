import type { Held } from './history.ts';
import { listHeld, type SeenMeter, toMeter, toTemperature } from './latest-checker.ts';
import { readPoints } from './readings-workloads.ts';
import { createMqttSender, ports, sendByCoap, sendByHttp, type SendReport } from './report-senders.ts';
import type { Workload, WorkloadContext } from './workloads.ts';

/** How a device reports. It is the name of its product too. */
export type ReportWay = 'mqtt3' | 'mqtt5' | 'http' | 'coap';

const reports = '/device/{product}/{device}/message/property/report';
/** A time that is ahead of a node counts as none. This one is in the past also for a clock that is a year behind. It is too old for the history. */
const meterStartMs = Date.UTC(2024, 0);
/** Nothing here has a setting for its safety: the defaults must keep the reports. */
const plant = `
kind: stream
name: reports
topics: [/device/*/*/message/property/report]
---
kind: product
name: meter
timeField: ts
---
kind: rule
name: hot
from: ${reports}
each: product + "-" + device
alarm: { raise: value.properties.temperature > 80 }
---
kind: bridge
name: target
server: http://127.0.0.1:${ports.target}/reports
forwards:
  - from: ${reports}
---
kind: listener
name: http
listen: http://127.0.0.1:${ports.http}
---
kind: listener
name: coap
listen: coap://127.0.0.1:${ports.coap}
`;

/** Each report comes from a device of its own and is too hot. So it must leave a record, a reading, a message at the target of the bridge, and an alarm. */
export async function openReports(context: WorkloadContext, way: ReportWay): Promise<Workload> {
  const { node, isFirstStart } = context;
  // After a restart, devices report as soon as a port is open.
  if (isFirstStart) await applyPlant(context);
  const send = await createSender(context, way);
  return {
    async write(id) {
      await send(`${way}/${id}/report`, '{"temperature":90}', id);
      return undefined;
    },
    async read() {
      const alarms = await listAlarms(context);
      const recorded = new Set((await readPoints(context, way)).map(({ device }) => device));
      const stream = await node.streams.open('reports');
      const held: Held[] = [];
      // The checker finds what a gap hides.
      for await (const { topic } of stream.read({ untilNow: true, onGap: () => undefined })) {
        const [product, device] = topic.split('/').slice(2);
        const id = Number(device);
        if (product !== way) continue;
        if (!recorded.has(`${way}/${id}`)) held.push({ id, lacks: 'reading in the history' });
        else held.push(alarms.has(`${way}-${id}`) ? { id } : { id, lacks: 'alarm' });
      }
      return held;
    },
  };
}

/**
 * Some numbers in a row are reports of one meter, which go through different nodes, with its own rising time. Then the meter is silent, so
 * no later report covers up the harm of one that a sick node has delivered late.
 */
export async function openLatest(context: WorkloadContext): Promise<Workload> {
  const { node, isFirstStart, startBroker } = context;
  if (isFirstStart) await applyPlant(context);
  await startBroker();
  const send = createMqttSender(5, `meters-${node.name}`);
  return {
    async write(id) {
      const report = { ts: meterStartMs + id, id, temperature: toTemperature(id) };
      await send(`meter/${toMeter(id)}/report`, JSON.stringify(report), id);
      return undefined;
    },
    async read(lastId) {
      const alarms = await listAlarms(context);
      const meters: SeenMeter[] = [];
      for (let meter = 0; meter <= toMeter(lastId); meter += 1) {
        const { properties } = await node.devices.read(`meter/${meter}`);
        meters.push({ properties, hasAlarm: alarms.has(`meter-${meter}`) });
      }
      return listHeld(meters, lastId);
    },
  };
}

async function applyPlant({ node: { resources } }: WorkloadContext): Promise<void> {
  const { revision } = await resources.apply([{ file: 'plant.yaml', text: plant }]);
  const late = (await resources.wait(revision)).filter(({ state }) => state !== 'ready');
  if (late.length > 0) throw new Error(`the resources are not ready: ${JSON.stringify(late)}`);
}

async function createSender({ node, startBroker }: WorkloadContext, way: ReportWay): Promise<SendReport> {
  if (way === 'http') return sendByHttp;
  if (way === 'coap') return sendByCoap;
  await startBroker();
  return createMqttSender(way === 'mqtt5' ? 5 : 4, node.name);
}

async function listAlarms({ scalebus, node }: WorkloadContext): Promise<ReadonlySet<string>> {
  const keys = new Set<string>();
  let after: string | undefined;
  do {
    const page = await scalebus.clusterAlarms(node).list({ rule: 'hot', after, limit: 1000 });
    for (const { key } of page.alarms) keys.add(key);
    after = page.next;
  } while (after !== undefined);
  return keys;
}
