/** Devices report without a pause while three nodes of the previous release with `copies: 3` are upgraded in turn. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { eventually } from '../integration/process-fixture.ts';
import { Meter } from '../reference/meter.ts';
import { findMissing, findReports } from '../reference/reports-checker.ts';
import { needRelease, previousRelease } from './previous-release.ts';
import { drawVoterPort, Plant, readValues } from './plant.ts';
import { loadRelease, loadToday } from './product.ts';

const from = '/device/meter/{id}/message/property/report';
const devices = ['m1', 'm2', 'm3', 'm4', 'm5', 'm6'];
/** Acknowledged reports of each device before the first step, and after each one. */
const stepReports = 10;

describe(`a cluster of ${previousRelease.version} with replication`, function underLoad() {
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
    needRelease(this);
    const [old, today] = [await loadRelease(), await loadToday()];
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
      const servers = [...ports.slice(at % 3), ...ports.slice(0, at % 3)].map((one) => ({
        host: '127.0.0.1',
        port: one,
      }));
      meters.set(id, new Meter(id, 50, { servers }));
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
      Array.from({ length: meter.acknowledged }, (_, n) => ({ id, n })),
    ).flat();
    await Promise.all(Array.from(meters.values(), (meter) => meter.stop()));
    const findLost = (values: unknown): readonly string[] => findMissing(acknowledged, findReports(values));
    assert.deepEqual(findLost(await readValues(running.a, 'reports')), []);
    const { items } = await running.b.history.points({ from: fromMs, limit: 10_000 });
    assert.deepEqual(findLost(items), []);
    await eventually(
      'the rule has sent all',
      async () => findLost(await readValues(running.a, 'changes')).length === 0,
    );
    await eventually('the bridge has sent all', () => findLost(running.delivered).length === 0);
  });
});
