/** The delay of one tenant's MQTT messages while another tenant floods the broker, with and without a quota for its rate. */
import assert from 'node:assert/strict';
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import mqtt, { type MqttClient } from 'mqtt';
import { createMqttBroker, createNode } from '../../src/index.js';
import type { ProgramGoal } from '../harness/program-lines.js';

const isSmoke = process.argv.includes('--smoke');
const [phaseMs, rounds] = isSmoke ? [500, 1] : [5000, 5];
const key = 'the key of both tenants';
const quota = 1000;
const timesUsualMax = 2;
const cases = ['alone', 'flood with a quota', 'flood without a quota'] as const;

const [role, url = ''] = process.argv.slice(2);
if (role === 'flood') await flood();
else if (role === 'probe') await probe();
else await compare();

/** The broker, the flood and the probe are three processes, so that only the broker can delay the probe. */
async function compare(): Promise<void> {
  const data = mkdtempSync(join(tmpdir(), 'bench-tenants-'));
  const node = createNode({ name: 'bench', port: 0, seeds: [], registry: true, data, logger: false });
  await node.start();
  const broker = createMqttBroker(node, { listen: '127.0.0.1:0', logins: [{ kind: 'accounts' }] });
  await broker.start();
  let flooded = 0;
  node.bus.subscribe('/$tenant/loud/mqtt/**', () => void (flooded += 1));
  const start = (name: string) =>
    fork(import.meta.filename, [name, broker.urls[0] ?? '', ...(isSmoke ? ['--smoke'] : [])]);
  const samples: { name: string; p99Ms: number; floodPerSecond: number }[] = [];
  for (const name of Array.from({ length: rounds }, () => cases).flat()) {
    const text = toDocuments(name === 'flood with a quota' ? { messagesPerSecondMax: quota } : {});
    await node.resources.wait((await node.resources.apply([{ file: 'bench', text }])).revision);
    const loud = name === 'alone' ? undefined : start('flood');
    if (loud !== undefined) await once(loud, 'message');
    const quiet = start('probe');
    await once(quiet, 'message');
    flooded = 0;
    const [p99Ms] = await once(quiet, 'message');
    samples.push({ name, p99Ms: Number(p99Ms), floodPerSecond: (flooded * 1000) / phaseMs });
    assert.equal(flooded > 0, loud !== undefined);
    loud?.kill();
    // What the flood has left in the sockets must not reach the next case.
    for (const index of [0, 1, 2, 3]) await node.rpc.invoke('scalebus.mqtt', 'kick', `tenant--loud.c${index}`);
  }
  const median = (name: string, field: 'p99Ms' | 'floodPerSecond'): number =>
    samples.flatMap((one) => (one.name === name ? one[field] : [])).toSorted((left, right) => left - right)[
      rounds >> 1
    ] ?? 0;
  const rows = cases.map((name) => ({
    name,
    floodPerSecond: Math.round(median(name, 'floodPerSecond')),
    p99Ms: Number(median(name, 'p99Ms').toFixed(2)),
    timesUsual: Number((median(name, 'p99Ms') / median('alone', 'p99Ms')).toFixed(2)),
  }));
  const value = median('flood with a quota', 'p99Ms') / median('alone', 'p99Ms');
  show(rows, isSmoke ? [] : [{ name: 'flood with a quota', metric: 'timesUsual', value, atMost: timesUsualMax }]);
  await node.stop();
  rmSync(data, { recursive: true });
}

function show(rows: readonly object[], goals: readonly ProgramGoal[]): void {
  if (process.argv.includes('--json')) return console.log(JSON.stringify({ bench: 'tenants', quota, rows, goals }));
  console.table(rows);
  for (const { name, metric, value, atMost } of goals) {
    console.log(`${name}: ${metric} = ${value.toFixed(2)}, at most ${atMost}: ${value <= atMost ? 'met' : 'missed'}`);
  }
}

function toDocuments(quotas: object): string {
  const account = { kind: 'account', name: 'fleet', key, publish: ['/mqtt/**'], subscribe: ['/mqtt/**'] };
  const tenants = [{ name: 'quiet' }, { name: 'loud', quotas }];
  return tenants
    .flatMap((tenant) => [
      JSON.stringify({ kind: 'tenant', ...tenant }),
      JSON.stringify({ ...account, tenant: tenant.name }),
    ])
    .join('\n---\n');
}

function connect(tenant: string, clientId: string): Promise<MqttClient> {
  return mqtt.connectAsync(url, { username: `fleet@${tenant}`, password: key, clientId, reconnectPeriod: 0 });
}

/** Four connections write as fast as the broker reads. */
async function flood(): Promise<void> {
  const clients = await Promise.all([0, 1, 2, 3].map((index) => connect('loud', `c${index}`)));
  const one = Buffer.concat([Buffer.from([0x30, 108, 0, 6]), Buffer.from('room/1'), Buffer.alloc(100)]);
  const burst = Buffer.concat(Array.from({ length: 500 }, () => one));
  for (const { stream } of clients) {
    const write = (): void => void stream.write(burst, () => setImmediate(write));
    write();
  }
  process.send?.('floods');
}

/** Sends itself a message every 2 ms, on the topic of the flood. The first half of them only warms up. */
async function probe(): Promise<void> {
  const client = await connect('quiet', 'c0');
  if (client.stream instanceof Socket) client.stream.setNoDelay(true);
  await client.subscribeAsync('#');
  const delays: number[] = [];
  client.on('message', (_topic, payload) => {
    assert.notEqual(payload.length, 100, 'a message of the other tenant');
    delays.push(performance.now() - Number(payload.toString()));
  });
  const timer = setInterval(() => client.publish('room/1', String(performance.now())), 2);
  await pause(phaseMs);
  delays.length = 0;
  process.send?.('measures');
  await pause(phaseMs);
  clearInterval(timer);
  assert.notEqual(delays.length, 0);
  process.send?.(delays.toSorted((left, right) => left - right)[Math.floor(delays.length * 0.99)] ?? 0);
  await client.endAsync();
  process.disconnect();
}
