/** Devices report without a pause while three nodes of 98126cf8 with `copies: 3` are upgraded one after the other. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import mqtt, { type MqttClient } from 'mqtt';
import { readField } from '../../src/core/errors.js';
import { eventually } from '../integration/process-fixture.js';
import { todayFolder } from './history.js';
import { buildRelease, needRelease } from './old-release.js';
import { drawVoterPort, Plant, readValues } from './plant.js';
import { loadPackage, loadSources } from './product.js';

const from = '/device/meter/{id}/message/property/report';
const devices = ['m1', 'm2', 'm3', 'm4', 'm5', 'm6'];
/** Acknowledged reports of each device before the first step, and after each one. */
const stepReports = 10;

/** Sends the reports 0, 1, 2 and so on, each until it is acknowledged. It connects to the next broker after a failure. */
class Meter {
  /** All reports below this number were acknowledged. */
  acknowledged = 0;
  readonly #id: string;
  readonly #client: MqttClient;

  constructor(id: string, ports: readonly number[]) {
    this.#id = id;
    const servers = ports.map((port) => ({ host: '127.0.0.1', port }));
    this.#client = mqtt.connect({
      servers,
      clientId: id,
      protocolVersion: 4,
      reconnectPeriod: 100,
      reconnectOnConnackError: true,
    });
    // The client connects again, and repeats its open report.
    this.#client.on('error', () => undefined);
    this.#send();
  }

  stop(): Promise<void> {
    return this.#client.endAsync(true);
  }

  #send(): void {
    const payload = JSON.stringify({ n: this.acknowledged, id: this.#id });
    this.#client.publish(`meter/${this.#id}/report`, payload, { qos: 1 }, (error) => {
      if (!(error instanceof Error)) this.acknowledged += 1;
      if (!this.#client.disconnecting) setTimeout(() => this.#send(), 50);
    });
  }
}

describe('a cluster of 98126cf8 with replication', function underLoad() {
  this.timeout(600_000);
  const meters = new Map<string, Meter>();
  let folder: string | undefined;
  let plant: Plant | undefined;

  after(async () => {
    await Promise.all(Array.from(meters.values(), (meter) => meter.stop()));
    await plant?.stop();
    if (folder !== undefined) rmSync(folder, { recursive: true });
  });

  it('upgrades node by node under load, and its stream, rule, bridge and history have every acknowledged report', async function upgrade() {
    needRelease(this, '98126cf8');
    const [old, today] = [await loadPackage(buildRelease('98126cf8')), await loadSources(todayFolder)];
    const port = drawVoterPort();
    const ports = [0, 1, 2].map((at) => port - 10_000 + at);
    folder = mkdtempSync(join(tmpdir(), 'scalebus-load-'));
    const running = (plant = new Plant(old, old, folder, port));
    await running.start();
    const text = [
      `{ kind: stream, name: reports, topics: ['${from.replace('{id}', '*')}'] }`,
      '{ kind: stream, name: changes, topics: [/changed/**] }',
      `{ kind: rule, name: changed, from: '${from}', each: id, where: previous != value, to: '/changed/{key}' }`,
      `{ kind: bridge, name: cloud, server: 'kept://cloud', forwards: ['${from.replace('{id}', '*')}'] }`,
      ...['a', 'b', 'c'].map(
        (name, at) =>
          `{ kind: mqtt-broker, name: ${name}, nodes: [${name}], listen: '127.0.0.1:${ports[at]}', devices: true }`,
      ),
    ].join('\n---\n');
    const { revision } = await running.a.resources.apply([{ file: 'plant.yaml', text }]);
    await running.a.resources.wait(revision, 60_000);
    const fromMs = Date.now();
    for (const [at, id] of devices.entries()) {
      meters.set(id, new Meter(id, [...ports.slice(at % 3), ...ports.slice(0, at % 3)]));
    }
    const goOn = (): Promise<void> => {
      const goals = Array.from(meters.values(), (meter) => ({ meter, goal: meter.acknowledged + stepReports }));
      return eventually(
        'each device goes on',
        () => goals.every(({ meter, goal }) => meter.acknowledged >= goal),
        120_000,
      );
    };

    await goOn();
    for (const name of ['c', 'a', 'b'] as const) {
      await running.upgrade(name, today);
      await running.node(name).resources.wait(revision, 60_000);
      await goOn();
    }

    const acknowledged = Array.from(meters, ([id, meter]) =>
      Array.from({ length: meter.acknowledged }, (_, n) => `${id} ${n}`),
    ).flat();
    await Promise.all(Array.from(meters.values(), (meter) => meter.stop()));
    const findMissing = (values: readonly unknown[]): readonly string[] => {
      const properties = values.map((value) => readField(value, 'properties'));
      const found = new Set(properties.map((one) => `${String(readField(one, 'id'))} ${String(readField(one, 'n'))}`));
      return acknowledged.filter((report) => !found.has(report));
    };
    assert.deepEqual(findMissing(await readValues(running.a, 'reports')), []);
    const { items } = await running.b.history.points({ from: fromMs, limit: 10_000 });
    assert.deepEqual(findMissing(items), []);
    await eventually(
      'the rule has sent all',
      async () => findMissing(await readValues(running.a, 'changes')).length === 0,
    );
    await eventually('the bridge has sent all', () => findMissing(running.delivered).length === 0);
  });
});
