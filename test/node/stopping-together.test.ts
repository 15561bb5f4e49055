import assert from 'node:assert/strict';
import { readField } from '../../src/base/errors.ts';
import { expectedAtStop } from '../../src/base/expected-at-stop.ts';
import { createLogger } from '../../src/base/logger.ts';
import { every } from '../../src/base/time/every.ts';
import { createBrokerDevices } from '../../src/features/broker/devices/broker-devices.ts';
import type { StreamGap } from '../../src/state/streams/api.ts';
import { SimBrokers } from '../testing/scenarios/broker/sim-brokers.ts';
import { SimMqttClient } from '../testing/scenarios/broker/sim-mqtt-client.ts';
import { SimFleet } from '../testing/scenarios/devices/sim-fleet.ts';
import { SimCluster, withReplication } from '../../src/testing/sim-cluster.ts';
import { MqttDevice } from '../comparison/mqtt-device.ts';
import { Site } from '../comparison/site.ts';

const names = ['a', 'b', 'c'];
const plant = `
kind: rule
name: hot
from: /device/meter/{device}/message/property/report
each: device
alarm: { raise: value.properties.level > 5 }
---
kind: stream
name: reports
topics: [/device/*/*/message/**]
`;

describe('a line that is expected at a stop', () => {
  it('is a warning while the node runs, and otherwise information', async () => {
    const lines: unknown[] = [];
    const logger = createLogger((level, text, fields) => text === 'no peer' && lines.push([level, fields]));
    const cluster = new SimCluster(1, ['a']);
    const { parts } = await cluster.settle(cluster.start('a', { logger }));
    const warn = (): void => parts.logger.warn('no peer', expectedAtStop({ peer: 'b' }));
    warn();
    parts.onStop('module', async () => {
      warn();
      parts.logger.warn('no peer', { peer: 'b' });
    });
    await cluster.settle(cluster.stop('a'));
    assert.deepEqual(
      lines,
      ['warn', 'info', 'warn'].map((level) => [level, { peer: 'b', nodeName: 'a' }]),
    );
  });
});

describe('nodes that stop together while devices report @slow', function () {
  this.timeout(180_000);

  for (const seed of [1, 2, 3]) {
    it(`log no warning, seed ${seed}`, async () => {
      const warnings: string[] = [];
      const logger = createLogger((level, text, fields) => {
        if (level === 'warn' || level === 'error') warnings.push(`${text} ${JSON.stringify(fields)}`);
      });
      const brokers = new SimBrokers(seed, names, { slots: 4 }, { data: '/data', history: true, logger });
      const { cluster } = brokers;
      const fleet = new SimFleet(cluster);
      brokers.openDevices = async (node) => {
        await fleet.open(node, true);
        return createBrokerDevices((client) => fleet.accept(node.name, client), undefined, node.parts.logger);
      };
      // The simulated broker stops as a module of the program, about whose order the node would otherwise give a hint.
      await brokers.open(names, '', withReplication(names));
      const { resources } = cluster.node('a');
      const { revision } = await cluster.settle(resources.apply([{ file: 'plant.yaml', text: plant }]));
      await cluster.settle(resources.wait(revision));
      await cluster.pass(5000);
      const clients = [...names, ...names, ...names].map((node, at) => {
        const client = new SimMqttClient(cluster, { clientId: `d${at}` });
        client.connect(node);
        return client;
      });
      let level = 0;
      every(cluster.simulator, 100, () => {
        for (const [at, client] of clients.entries()) {
          if (client.state === 'connected') client.publish(`meter/d${at}/report`, `{"level":${(level += 1)}}`, 1);
        }
      });
      await cluster.until(() => clients.every(({ acknowledged }) => acknowledged.size > 5));
      warnings.length = 0;
      await cluster.settle(Promise.all(names.map((name) => cluster.stop(name))));
      assert.deepEqual(warnings, []);
    });
  }
});

const boilers = `
kind: product
name: boiler
properties: { n: { type: number } }
---
kind: stream
name: reports
topics: [/device/boiler/*/message/property/report]
---
kind: rule
name: gone
from: /device-state/boiler/{device}
each: device
alarm: { raise: 'value.state in ["offline", "silent"]', for: 3s }`;

/** A rule that counts events, and so cannot take the current states of the devices in their place. */
const flapping = `
kind: rule
name: flapping
from: /device-state/boiler/{device}
each: device
alarm: { raise: 'value.state == "offline"', times: 5, within: 1h }`;

/** Connects devices with wills and stored sessions, half of which report at QoS 2. They report until `finish`. */
async function startBoilers(site: Site) {
  const watcher = new MqttDevice(site, { clientId: 'watch', filters: ['will/#', 'boiler/+/report'], reconnectMs: 500 });
  const devices = Array.from({ length: 12 }, (_, at) => {
    const will = { topic: `will/b${at}`, payload: 'x', qos: 1 } as const;
    return new MqttDevice(site, { clientId: `b${at}`, reconnectMs: 500, filters: [`boiler/b${at}/command/+`], will });
  });
  await site.sim.settle(Promise.all([watcher, ...devices].map((device) => device.switchOn())));
  const acknowledged: string[] = [];
  let isReporting = true;
  const loops = devices.map(async (device, at) => {
    for (let n = 0; ; n += 1) {
      await device.publish(`boiler/b${at}/report`, { n }, at % 2 === 1 ? 2 : 1);
      acknowledged.push(`b${at} ${n}`);
      await site.sleep(70 + 9 * at);
      if (!isReporting) return;
    }
  });
  const finish = async (): Promise<readonly string[]> => {
    isReporting = false;
    await site.sim.settle(Promise.all(loops));
    return acknowledged;
  };
  return { finish };
}

async function readReports(site: Site) {
  const gaps: StreamGap[] = [];
  const reports = new Set<string>();
  const stream = await site.pickServer().streams.open('reports');
  for await (const { value } of stream.read({ untilNow: true, onGap: (gap) => gaps.push(gap) })) {
    reports.add(`${String(readField(value, 'device'))} ${String(readField(readField(value, 'properties'), 'n'))}`);
  }
  return { gaps, reports };
}

describe('the last of the nodes that stop together @slow', function () {
  this.timeout(180_000);

  for (const [seed, delaysMs] of [
    [1, [0, 0, 300]],
    [3, [0, 0, 2000]],
    [7, [0, 0, 100]],
  ] as const) {
    it(`does not wait for the others, leaves one gap, and loses no report, ${delaysMs[2]} ms behind`, async () => {
      const warnings: string[] = [];
      const site = new Site(
        seed,
        createLogger((level, text) => (level === 'warn' || level === 'error') && warnings.push(text)),
      );
      const { sim } = site;
      await sim.settle(site.open([boilers], []));
      await sim.settle(sim.stop('app'));
      const fleet = await startBoilers(site);
      await sim.pass(3000);
      warnings.length = 0;
      const stopping = names.map(async (name, at) => {
        await site.sleep(delaysMs[at] ?? 0);
        const startMs = site.nowMs;
        await sim.stop(name);
        return site.nowMs - startMs;
      });
      const longestMs = Math.max(...(await sim.settle(Promise.all(stopping))));
      assert.ok(longestMs < 5000, `a stop took ${longestMs} ms`);
      assert.deepEqual(warnings, []);
      await sim.settle(Promise.all(names.map((name) => site.startServer(name))));
      const acknowledged = await fleet.finish();
      await sim.pass(3000);
      const { gaps, reports } = await sim.settle(readReports(site));
      assert.equal(gaps.length, 1);
      assert.deepEqual(
        acknowledged.filter((report) => !reports.has(report)),
        [],
      );
    });
  }

  it('raises the alarms of devices that stay away, and warns only of the events that no restart recovers', async () => {
    const warnings = new Set<string>();
    const logger = createLogger((level, text, fields) => {
      if (level === 'warn' || level === 'error') warnings.add(`${text}: ${String(fields['rule'])}`);
    });
    const site = new Site(3, logger);
    const { sim } = site;
    await sim.settle(site.open([boilers, flapping], []));
    await sim.settle(sim.stop('app'));
    const clients = Array.from({ length: 12 }, (_, at) => {
      const client = new SimMqttClient(sim, { clientId: `b${at}`, filters: [`boiler/b${at}/command/+`] });
      client.connect(names[at % names.length] ?? assert.fail());
      return client;
    });
    await sim.until(() => clients.every(({ state }) => state === 'connected'));
    for (const client of clients) client.publish(`boiler/${client.clientId}/report`, '{"n":1}', 1);
    await sim.pass(3000);
    warnings.clear();
    const stopLater = site.sleep(2000).then(() => sim.stop('c'));
    await sim.settle(Promise.all([sim.stop('a'), sim.stop('b'), stopLater]));
    assert.deepEqual([...warnings], ['a rule has lost events: flapping']);
    await sim.settle(Promise.all(names.map((name) => site.startServer(name))));
    const raised = new Set<string>();
    sim.node('a').bus.subscribe('/alarm/gone/*', ({ topic }) => void raised.add(topic));
    await sim.pass(120_000);
    assert.equal(raised.size, clients.length);
  });
});
