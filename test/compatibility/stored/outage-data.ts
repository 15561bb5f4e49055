/** What an outage between a hub and an edge leaves: the outbox of the edge, the hub's list of edges, and a command that a rule holds. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { outdatedHeader, receivedHeader } from '../../../src/cluster/access/system-names.ts';
import { listEdgesWire } from '../../../src/features/edge/api/edge-info.ts';
import { callWire } from '../../../src/host/operations/call-nodes.ts';
import type { ClusterNode } from '../../../src/index.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { readValues } from '../plant.ts';
import type { Site } from './records.ts';

const key = 'the secret of hall 1';
const hubOptions = { accounts: { hall1: { key, publish: ['/device/**'] } } };
const topic = '/device/leak/k1/message/property/report';
const report = (level: number) => ({ properties: { level } });
const listEdges = ({ rpc }: ClusterNode) => callWire(rpc, listEdgesWire, {}, {});

/** The hub has the first report, and the second is in the outbox. */
export async function writeOutbox(site: Site): Promise<string> {
  const hub = await site.start('hub', hubOptions);
  await hub.streams.define('reports', { topics: [topic] });
  const edge = await site.start('hall1', { edge: { hub: [hub.address], key } });
  await eventually('the edge has its outbox', async () => (await edge.streams.list()).length > 0);
  await eventually('the hub knows the edge', async () => (await listEdges(hub))[0]?.release !== undefined);
  await edge.bus.publishConfirmed(topic, report(1), { level: 'handled' });
  const outbox = await edge.streams.open('scalebus-edge.outbox');
  await eventually('the hub has the report', async () => (await readValues(hub, 'reports')).length === 1);
  await eventually('the edge knows that', async () => (await outbox.info()).consumers?.[0]?.pending === 0);
  await hub.stop();
  await edge.bus.publishConfirmed(topic, report(2), { level: 'handled' });
  return site.product.packageVersion;
}

export async function checkOutbox(site: Site, release: string): Promise<void> {
  const hub = await site.start('hub', hubOptions);
  assert.partialDeepStrictEqual(await listEdges(hub), [{ edge: 'hall1', state: 'away', node: 'hub', release }]);
  await site.start('hall1', { edge: { hub: [hub.address], key } });
  await eventually('the hub has both reports', async () => (await readValues(hub, 'reports')).length >= 2);
  assert.deepEqual(await readValues(hub, 'reports'), [report(1), report(2)]);
}

const rule = `
name: leak
from: /device/leak/{device}/message/property/report
each: device
alarm: { raise: value.properties.level > 0 }
command: { product: valve, device: '{device}', name: close }
`;

/** A report from the backlog of an edge raises an alarm, whose command waits for the rest of the backlog. */
export async function writeHeldCommand(site: Site): Promise<void> {
  const seen: string[] = [];
  const node = await startRule(site, seen);
  const headers = { [outdatedHeader]: 'all', [receivedHeader]: String(Date.now() - 60_000) };
  node.bus.publish(topic, report(1), { headers });
  await eventually('the alarm is published', () => seen.length > 0);
  await site.stop();
  assert.deepEqual(seen, ['alarm']);
}

/** A current report ends the wait. It raises no second alarm, so the command is the stored one. */
export async function checkHeldCommand(site: Site): Promise<void> {
  const seen: string[] = [];
  const node = await startRule(site, seen);
  await node.bus.publishConfirmed(topic, report(2), { level: 'handled' });
  await eventually('the command is sent', () => seen.includes('command'));
  assert.deepEqual(seen, ['command']);
}

async function startRule(site: Site, seen: string[]): Promise<ClusterNode> {
  const node = await site.start('hub');
  node.bus.subscribe('/alarm/leak/*', () => void seen.push('alarm'));
  node.bus.respond('/device/valve/k1/command/close', () => seen.push('command'));
  const file = join(site.folder, 'leak.yaml');
  writeFileSync(file, rule);
  await site.product.startRules(node, [file]);
  return node;
}
