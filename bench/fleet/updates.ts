/** The devices of `scalebus simulate` are configured and updated by three real nodes, whose leader is killed twice. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type DeviceSimulation, type RolloutStatus, simulateDevices } from '../../src/index.ts';
import { type Agent, Crew } from '../harness/agents.ts';
import { until } from '../harness/clock.ts';
import { freePorts } from '../harness/ports.ts';
import type { FleetNodeSetup } from './fleet-node.ts';

const count = Number(process.argv.slice(2).find((word) => !word.startsWith('--')) ?? 10_000);
const atOnce = Math.ceil(count / 20);
const firmwareBytes = 16_384;
const [phaseMsMax, pollMs] = [600_000, 500];
const product = { name: 'lamp', properties: { level: { type: 'integer', min: 0, max: 100, write: true } } } as const;

const folder = mkdtempSync(join(tmpdir(), 'scalebus-fleet-'));
const crew = new Crew();
const [ports, mqttPorts] = [await freePorts(3), await freePorts(3)];
const nodes = new Map<string, Agent>();
const orderIds = new Set<string>();
let simulation: DeviceSimulation | undefined;
try {
  await Promise.all(ports.map((_port, index) => startNode(index)));
  await ask('apply', { kind: 'product', ...product });
  simulation = await simulateDevices({
    product,
    count,
    brokers: mqttPorts.map((port) => `mqtt://127.0.0.1:${port}`),
    every: '10m',
    download: 'mqtt',
    onEvent: (_device, event) => {
      if (event.kind === 'order') orderIds.add(event.id);
    },
  });
  await measure(simulation);
} finally {
  await simulation?.stop();
  await crew.stop();
  rmSync(folder, { recursive: true });
}

async function measure(devices: DeviceSimulation): Promise<void> {
  const onlineS = await timeUntil('all are online', async () => (await ask('online')) === count);
  // No device begins with a value outside the middle of its range.
  await ask('want', { level: 99 });
  const inSyncS = await timeUntil('all are in sync', async () => (await ask('inSync')) === count);
  await ask('put', firmwareBytes);
  await ask('apply', { kind: 'rollout', name: 'lamps', product: 'lamp', file: 'lamp.bin', version: '2.0', atOnce });
  const rolloutS = await timeUntil('the rollout is done', createKiller());
  for (const id of devices.ids) {
    const { level, firmware } = devices.find(id)?.values ?? {};
    assert.deepEqual([id, level, firmware], [id, 99, '2.0']);
  }
  const { updated, updatingMax, repeatedOrders, writes } = devices.stats();
  assert.deepEqual([updated, orderIds.size], [count, 1]);
  assert.ok(updatingMax <= atOnce, `${updatingMax} devices were updated at once`);
  const row = { name: `${count} devices`, onlineS, inSyncS, writes, rolloutS, updatingMax, atOnce, repeatedOrders };
  const text =
    `${row.name}: online after ${onlineS} s; in sync after ${inSyncS} s, with ${writes} writes; updated after ${rolloutS} s ` +
    `with two killed leaders, at most ${updatingMax} of ${atOnce} at once, and ${repeatedOrders} repeated orders`;
  console.log(process.argv.includes('--json') ? JSON.stringify(row) : text);
}

/** The result says whether the rollout is done. It kills the leader after a fifth and after three fifths of the devices. */
function createKiller(): () => Promise<boolean> {
  const killsAt = [count / 5, (3 * count) / 5];
  return async () => {
    const status = await ask<RolloutStatus | undefined>('rollout');
    if (status === undefined) return false;
    assert.deepEqual([status.state === 'halted', status.devices.failed], [false, 0], status.reason);
    const [next] = killsAt;
    if (next === undefined) return status.state === 'done';
    if (status.devices.done < next) return false;
    killsAt.shift();
    const leader = nodes.get(status.node);
    assert.ok(leader !== undefined && status.devices.done < count, 'no leader was killed during the rollout');
    leader.signal('SIGKILL');
    nodes.delete(status.node);
    await startNode(Number(status.node.slice(1)));
    return false;
  };
}

async function startNode(index: number): Promise<void> {
  const name = `n${index}`;
  const options: FleetNodeSetup = { index, ports, mqttPort: mqttPorts[index] ?? 0, data: join(folder, name) };
  nodes.set(name, (await crew.add({ name, module: 'bench/fleet/fleet-node.ts', role: 'node', options })).agent);
}

function ask<Answer>(verb: string, input?: unknown): Promise<Answer> {
  const [node] = nodes.values();
  assert.ok(node);
  return node.ask<Answer>(verb, input);
}

async function timeUntil(what: string, holds: () => Promise<boolean>): Promise<number> {
  const startMs = performance.now();
  await until(what, holds, phaseMsMax, pollMs);
  return Math.round((performance.now() - startMs) / 100) / 10;
}
