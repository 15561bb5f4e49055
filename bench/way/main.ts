/**
 * Counts what one report needs on the three nodes of the plant, with a history: files, calls and promises. Further arguments name other checkouts with
 * their installed packages, which are counted after this one. A number sets the reports a second, and `--functions` lists the calls of each function.
 */
import assert from 'node:assert/strict';
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import mqtt, { type MqttClient } from 'mqtt';
import { unlessAborted } from '../../src/core/abort-listener.js';
import { pause } from '../harness/clock.js';
import { freePorts } from '../harness/ports.js';
import { median } from '../harness/stats.js';
import { toPayload, toTopic } from '../plant/reports.js';
import type { CountedSetup, Counts } from './counted-node.js';

const words = process.argv.slice(2);
const [devices, seconds, rounds] = words.includes('--smoke') ? [30, 1, 1] : [500, 10, 3];
const rate = Number(words.find((word) => /^\d+$/.test(word)) ?? devices);
const checkouts = [join(import.meta.dirname, '../..'), ...words.filter((word) => !/^(?:--|\d+$)/.test(word))];

const rows = [];
for (const checkout of checkouts) {
  const counted = await measure(resolve(checkout));
  const figure = (name: keyof Figures): number => Math.round(median(counted.map((one) => one[name])));
  const files = { files: figure('files'), rareFiles: figure('rareFiles') };
  rows.push({ name: checkout, ...files, calls: figure('calls'), promises: figure('promises'), p99Ms: figure('p99Ms') });
}
if (words.includes('--json')) console.log(JSON.stringify({ bench: 'way', rows }));
else console.table(rows);

/** For one report. `files` have a call for each two reports or more, and `rareFiles` one for each hundred. */
type Figures = Readonly<Record<'files' | 'rareFiles' | 'calls' | 'promises' | 'p99Ms', number>>;

async function measure(checkout: string): Promise<Figures[]> {
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-way-'));
  const [ports, mqttPorts] = [await freePorts(3), await freePorts(3)];
  const nodes = ports.map(() => fork(join(import.meta.dirname, 'counted-node.ts')));
  const clients: MqttClient[] = [];
  try {
    const toSetup = (index: number): CountedSetup => {
      return { checkout, index, ports, mqttPort: mqttPorts[index] ?? 0, data: join(folder, String(index)) };
    };
    await Promise.all(nodes.map((node, index) => ask(node, toSetup(index))));
    for (const order of ['settle', 'apply', 'settle']) await Promise.all(nodes.map((node) => ask(node, order)));
    for (let index = 0; index < devices; index += 1) {
      const url = `mqtt://127.0.0.1:${mqttPorts[index % 3]}`;
      clients.push(await mqtt.connectAsync(url, { clientId: `b${index}`, reconnectPeriod: 0 }));
    }
    const figures: Figures[] = [];
    // The first round is the warm-up.
    for (let round = 0; round <= rounds; round += 1) {
      const waits = await report(clients, round * rate * seconds);
      const counts = await Promise.all(nodes.map((node) => ask<Counts>(node, 'count')));
      if (round > 0) figures.push(toFigures(counts, waits, round === rounds && words.includes('--functions')));
    }
    for (const node of nodes) assert.equal(await ask(node, 'stored'), (rounds + 1) * rate * seconds);
    return figures;
  } finally {
    for (const client of clients) client.end(true);
    await Promise.all(nodes.map(async (node) => node.kill('SIGKILL') && once(node, 'exit')));
    rmSync(folder, { recursive: true });
  }
}

async function ask<Answer>(node: ChildProcess, order: string | CountedSetup): Promise<Answer> {
  node.send(order);
  return (await once(node, 'message', { signal: AbortSignal.timeout(180_000) }))[0];
}

/** Sends one round at an even pace. Resolves with the waits for the acknowledgements. */
async function report(clients: readonly MqttClient[], first: number): Promise<number[]> {
  const send = async (n: number): Promise<number> => {
    const [device, sentMs] = [n % devices, performance.now()];
    await clients[device]?.publishAsync(toTopic(device), toPayload(n, device), { qos: 1 });
    return performance.now() - sentMs;
  };
  const [waits, startMs]: [Promise<number>[], number] = [[], performance.now()];
  while (waits.length < rate * seconds) {
    if (waits.length < ((performance.now() - startMs) * rate) / 1000) waits.push(send(first + waits.length));
    else await pause(1);
  }
  return unlessAborted(Promise.all(waits), AbortSignal.timeout(60_000));
}

function toFigures(counts: readonly Counts[], waits: readonly number[], isListed: boolean): Figures {
  const [byFile, byFunction] = [new Map<string, number>(), new Map<string, number>()];
  for (const [file, name, calls] of counts.flatMap(({ functions }) => functions)) {
    byFile.set(file, (byFile.get(file) ?? 0) + calls / waits.length);
    byFunction.set(`${file} ${name}`, (byFunction.get(`${file} ${name}`) ?? 0) + calls / waits.length);
  }
  if (isListed) for (const [name, calls] of byFunction) console.error(calls.toFixed(2), name);
  const calls = [...byFile.values()];
  return {
    files: calls.filter((count) => count >= 0.5).length,
    rareFiles: calls.filter((count) => count >= 0.01).length,
    calls: calls.reduce((sum, count) => sum + count),
    promises: counts.reduce((sum, { promises }) => sum + promises, 0) / waits.length,
    p99Ms: waits.toSorted((left, right) => left - right)[Math.floor(waits.length * 0.99)] ?? 0,
  };
}
