/** A real cluster in this process, which looks as if it had run for a day. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { freePort } from '../../bench/harness/ports.ts';
import { minuteMs } from '../../src/console/fleet/fleet-day.ts';
import { must } from '../../src/base/assert.ts';
import { loadDevices } from '../../src/features/devices/api/directory.ts';
import { type ClusterNode, createConsole, createMqttBroker, createNode, simulateDevices } from '../../src/index.ts';
import { eventually } from '../../test/integration/process-fixture.ts';
import { joinTimeoutMs } from '../../test/patient-join.ts';
import { describePlant, measure } from './plant.ts';

/** The password of the account `anna`. */
export const password = 'a password for the pictures';

type Stops = (() => unknown)[];

/** Further devices have no sockets, because of the limit of open files. They report once, before rules and history begin. */
const socketsMax = 120;
const reportEveryMs = 5000;
const dayMinutes = 1440;
const patienceMs = 240_000;
const troubleMs = Date.now() - 150 * minuteMs;

/** Gives the URL of the console. Without devices the cluster stays empty. Adds to `stops` what ends it, to be run from the last to the first. */
export async function startCluster(devices: number, stops: Stops): Promise<string> {
  const nodes = await startNodes(devices > 0 && devices <= socketsMax ? 3 : 1, stops);
  const node = must(nodes[0], 'the first node');
  const brokers = nodes.map((one) => createMqttBroker(one, { listen: '127.0.0.1:0', devices: true }));
  const served = createConsole(node, { listen: '127.0.0.1:0' });
  await Promise.all([...brokers.map((one) => one.start()), served.start()]);
  if (devices === 0) return served.url;
  await addDevices(node, devices);
  await apply(node, describePlant(await startHook(stops), password));
  await writeReadings(node);
  const simulation = await simulateDevices({
    product: { name: 'boiler', properties: { target: { type: 'integer', write: true } } },
    brokers: brokers.flatMap(({ urls }) => urls),
    prefix: 'b',
    count: Math.min(devices, socketsMax),
    everyMs: reportEveryMs,
    installMs: 500,
    behavior: (id) => ({ measure: () => measure(Number(id.slice(1)), Date.now(), troubleMs) }),
  });
  stops.push(() => simulation.stop());
  await simulation.online();
  await node.files.put('boiler-2.0.bin', new Uint8Array(20_000));
  const waves = 'labels: { site: north }, waves: [1, 20, all], wavePause: 1s, atOnce: 5';
  await apply(
    node,
    `{ kind: rollout, name: boiler-2.0, product: boiler, file: boiler-2.0.bin, version: '2.0', ${waves} }`,
  );
  await eventually('a device has the firmware', () => simulation.stats().updated > 0, patienceMs);
  return served.url;
}

async function startNodes(count: number, stops: Stops): Promise<readonly ClusterNode[]> {
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-screenshots-'));
  stops.push(() => rmSync(folder, { recursive: true }));
  const accounts = { anna: { key: password, manage: ['*'], subscribe: ['/**'], publish: ['/**'], follow: ['*'] } };
  const dataKey = 'the data key of the screenshots, with 32 characters';
  const voters: string[] = [];
  while (voters.length < count) voters.push(`127.0.0.1:${await freePort()}`);
  const shared = { accounts, joinTimeoutMs, seeds: voters, registry: { voters }, logger: false } as const;
  const nodes = voters.map((address, index) => {
    const name = `node-${index + 1}`;
    const port = Number(address.split(':')[1]);
    return createNode({ ...shared, name, port, data: join(folder, name), dataKey });
  });
  stops.push(() => Promise.all(nodes.map((node) => node.stop())));
  await Promise.all(nodes.map((node) => node.start()));
  return nodes;
}

async function apply(node: ClusterNode, text: string): Promise<void> {
  const { revision } = await node.resources.apply([{ file: 'plant.yaml', text }]);
  await node.resources.wait(revision, patienceMs);
}

async function startHook(stops: Stops): Promise<string> {
  const server = createServer((request, response) => request.resume().on('end', () => response.end()));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  stops.unshift(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
}

async function addDevices(node: ClusterNode, count: number): Promise<void> {
  const { host } = await loadDevices(node);
  const sites = ['north', 'south', 'harbour'];
  for (let number = 1; number <= count; number += 1) {
    const id = `b${number}`;
    if (number <= socketsMax) {
      await node.devices.put(`boiler/${id}`, { labels: { site: sites[number % sites.length] ?? '' } });
    } else {
      const link = { clientId: id, remote: 'simulated', command: () => Promise.resolve(), drop: () => undefined };
      const properties = measure(number, Date.now(), troubleMs);
      host
        .attach({ product: 'boiler', id }, link)
        .keep({ properties, timeMs: Date.now(), isPartial: false, order: undefined });
      if (number % 500 === 0) await nextTurn();
    }
  }
}

async function writeReadings(node: ClusterNode): Promise<void> {
  const nowMs = Date.now();
  for (const number of [1, 7, 12, 23]) {
    const times = Array.from({ length: dayMinutes }, (_, place) => nowMs - (dayMinutes - place) * minuteMs);
    await node.history.write(
      times.map((timeMs) => ({ device: `boiler/b${number}`, timeMs, properties: measure(number, timeMs, troubleMs) })),
    );
  }
}
