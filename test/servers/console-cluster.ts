import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import mqtt from 'mqtt';
import { type ClusterNode, createConsole, createNode } from '../../src/index.ts';
import { type Program, Programs } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { dataKey } from '../fixtures/data-key.ts';

export const password = 'a password for the test';

/** Three nodes in three processes, with devices, rules, a stream and a bridge. The console is mounted below a path. */
export interface ConsoleCluster {
  readonly url: string;
  readonly hub: ClusterNode;
  readonly worker: Program;
  /** Connects a device, and returns the function that reports for it. */
  connect(id: string): Promise<(properties: object) => unknown>;
}

const reports = '/device/{product}/{device}/message/property/report';
const resources = (port: number): string => `
kind: rule
name: too-warm
nodes: [hub]
from: ${reports}
each: device
alarm:
  raise: value.properties.temperature > 40
  severity: critical
---
kind: rule
name: forward
nodes: [hub]
from: ${reports}
where: value.properties.temperature > 90
select:
  temperature: value.properties.temperature
parallel:
  - to: /hot/{device}
  - to: /archive/{product}
---
kind: bridge
name: webhook
nodes: [hub]
server: http://127.0.0.1:${port}/hook
forwards:
  - from: ${reports}
`;

const gatewayCode = `
  const broker = createMqttBroker(node, { listen: '127.0.0.1:0', devices: true });
  await broker.start();
  console.log(broker.urls[0]);`;
const workerCode = `
  node.bus.subscribe('/device/**', () => undefined);
  node.bus.subscribe('/orders/*/paid', () => undefined);
  node.bus.subscribe('/orders/*', () => undefined);
  console.log('ready');`;

/** Adds to `stops` what ends the cluster, to be run from the last to the first. */
export async function startConsoleCluster(stops: (() => unknown)[]): Promise<ConsoleCluster> {
  const data = mkdtempSync(join(tmpdir(), 'scalebus-page-'));
  const programs = new Programs();
  const accounts = {
    anna: { key: password, manage: ['*'], subscribe: ['/**'], publish: ['/**'], follow: ['*'] },
    ben: { key: password, view: ['alarms', 'devices', 'rules'], devices: ['room/r1'] },
  };
  const hub = createNode({ name: 'hub', port: 0, seeds: [], registry: true, data, dataKey, accounts, logger: false });
  stops.push(
    () => rmSync(data, { recursive: true }),
    () => programs.stop(),
    () => hub.stop(),
  );
  await hub.start();
  const run = (name: string, code: string): Program =>
    programs.run(
      name,
      `import { createMqttBroker, createNode } from 'scalebus';
      const node = createNode({ name: '${name}', port: 0, seeds: ['${hub.address}'], joinTimeoutMs: ${joinTimeoutMs}, dataKey: '${dataKey}' });
      await node.start();${code}`,
    );
  const [gateway, worker] = [run('gateway', gatewayCode), run('worker', workerCode)];
  const { handler } = createConsole(hub);
  const server = createServer((request, response) => {
    if (request.url?.startsWith('/ops/bus/') === true) {
      handler(Object.assign(request, { url: request.url.slice('/ops/bus'.length) }), response);
    } else request.resume().on('end', () => response.writeHead(request.url === '/hook' ? 200 : 404).end());
  }).listen(0, '127.0.0.1');
  stops.unshift(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const [[brokerUrl]] = await Promise.all([gateway.until(/mqtt:\S+/, 0, 90_000), worker.until(/ready/, 0, 90_000)]);
  await hub.resources.wait(
    (await hub.resources.apply([{ file: 'plant.yaml', text: resources(port) }])).revision,
    60_000,
  );
  const stream = await hub.streams.define('reports', { topics: ['/device/*/*/message/property/report'] });
  stops.push(stream.consumer('billing').handle(() => undefined));
  await hub.objects.define('order', { state: { paid: 0 }, methods: { read: ({ state }) => state } });
  await hub.registry.put('/settings/tariff', 'night');
  await hub.registry.lock('nightly-export');
  const connect: ConsoleCluster['connect'] = async (id) => {
    const client = await mqtt.connectAsync(brokerUrl, { clientId: id });
    stops.push(() => client.endAsync(true));
    await client.subscribeAsync(`room/${id}/command/+`);
    await client.publishAsync(`name/${id}`, id, { retain: true, qos: 1 });
    return (properties) => client.publish(`room/${id}/report`, JSON.stringify(properties));
  };
  for (const index of [1, 2, 3, 4]) {
    const report = await connect(`r${index}`);
    const timer = setInterval(() => {
      const wave = Math.round(20 * Math.sin(Date.now() / 4000)) / 10;
      report({ temperature: 13 + 8 * index + wave, humidity: 50 - wave });
    }, 150 * index);
    stops.push(() => clearInterval(timer));
  }
  return { url: `http://127.0.0.1:${port}/ops/bus/`, hub, worker, connect };
}
