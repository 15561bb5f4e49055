/** `npm run bench -- mqtt-sessions [move] [across] [retained] [--data] [--short] [--smoke] [--json]`: three brokers, each in its own process. */
import assert from 'node:assert/strict';
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { until } from '../harness/clock.ts';
import { freePort } from '../harness/ports.ts';
import type { BrokerState } from './broker-process.ts';
import { SmallClient } from './small-client.ts';

const args = new Set(process.argv.slice(2));
const scale = args.has('--smoke') ? 0.05 : 1;
const folder = args.has('--data') ? mkdtempSync(join(tmpdir(), 'scalebus-bench-')) : undefined;
/** The first rounds of pairs are the warm-up. */
const [warmRounds, rounds] = [3, 3];
/** Of three brokers in 100 ms. */
const restingUsMax = 15_000;
const children: ChildProcess[] = [];
const cases = Object.entries({ across: measureAcross, move: measureMoves, retained: measureRetained });
const chosen = cases.filter(([name]) => args.has(name));
let ports: readonly number[] = [];

try {
  const nodePorts = [await freePort(), await freePort(), await freePort()];
  const seeds = nodePorts.map((port) => `127.0.0.1:${port}`);
  ports = (await Promise.all(nodePorts.map((port) => startBroker(port, seeds)))).map(({ port }) => port);
  for (let step = 0; !(await readStates()).every(({ isCalm }) => isCalm); step += 1) {
    assert.ok(step < 600, 'the slots are in their places within a minute');
    await pause(100);
  }
  for (const [, measure] of chosen.length > 0 ? chosen : cases) await measure();
} finally {
  const running = children.filter(({ connected }) => connected);
  for (const child of running) child.disconnect();
  await Promise.all(running.map((child) => once(child, 'exit')));
  if (folder !== undefined) rmSync(folder, { recursive: true });
}

/** From the TCP connection on the next node until the client has the last of 1,000 queued messages. */
async function measureMoves(): Promise<void> {
  const publisher = connectTo(0, 'publisher');
  const times: number[] = [];
  const warmUp = 10;
  for (let move = 0; move < warmUp + 200 * scale; move += 1) {
    const id = `mover-${move}`;
    const before = connectTo(move, id, false);
    await before.subscribe(`move/${id}`, 1);
    await before.end();
    await publisher.publish(`move/${id}`, 0, 1000, 1);
    const startedAt = performance.now();
    const moved = connectTo(move + 1, id, false);
    await moved.until(() => moved.numbers.length >= 1000);
    if (move >= warmUp) times.push(performance.now() - startedAt);
    await moved.end();
    checkNumbers(moved.numbers, 1000);
  }
  await publisher.end();
  print('session move with 1,000 queued messages', {
    moves: times.length,
    medianMs: quantile(times, 0.5),
    p99Ms: quantile(times, 0.99),
  });
}

/** Processor time of all brokers together for each message, with the subscribers on the node of their publishers and on another one. */
async function measureAcross(): Promise<void> {
  const isShort = args.has('--short');
  for (const burst of isShort ? [1] : [1, 50]) await measureInTurns(1, [true, false], burst);
  // Last, because QoS 0 would warm up only the code of clean sessions.
  for (const burst of isShort ? [] : [1, 50]) await measureInTurns(0, [true], burst);
}

/** Clean and persistent sessions get the same messages, and take turns in each round. */
async function measureInTurns(qos: 0 | 1, cleans: readonly boolean[], burst: number): Promise<void> {
  const sides = cleans.map((clean) => ({ clean, same: [] as number[], other: [] as number[] }));
  for (let round = 0; round < warmRounds + rounds; round += 1) {
    for (const { clean, same } of sides) same.push(await measurePairs(0, qos, clean, burst));
    for (const { clean, other } of sides) other.push(await measurePairs(1, qos, clean, burst));
  }
  for (const { clean, same, other } of sides) {
    const samples = { sameNodeUs: same.slice(warmRounds), otherNodeUs: other.slice(warmRounds) };
    const [sameNodeUs, otherNodeUs] = [quantile(samples.sameNodeUs, 0.5), quantile(samples.otherNodeUs, 0.5)];
    const name = `50 pairs, QoS ${qos}, ${clean ? 'clean' : 'persistent'}, ${burst} at a time`;
    print(name, { sameNodeUs, otherNodeUs, ratio: otherNodeUs / sameNodeUs }, samples);
  }
}

async function measurePairs(readerNode: number, qos: 0 | 1, clean: boolean, burst: number): Promise<number> {
  const count = Math.ceil((burst === 1 ? 120 : 20) * scale) * burst;
  const run = Math.round(performance.now());
  const pairs = Array.from({ length: 50 }, (_, pair) => ({
    topic: `pair/${run}/${pair}`,
    publisher: connectTo(0, `publisher-${run}-${pair}`),
    reader: connectTo(readerNode, `reader-${run}-${pair}`, clean),
  }));
  await Promise.all(pairs.map(({ reader, topic }) => reader.subscribe(topic, qos)));
  await until('the brokers to rest', areResting);
  const before = await sumOf('cpuUs');
  await Promise.all(
    pairs.map(async ({ topic, publisher, reader }) => {
      for (let from = 0; from < count; from += burst) {
        await publisher.publish(topic, from, burst, qos);
        await reader.until(() => reader.numbers.length >= from + burst);
      }
      checkNumbers(reader.numbers, count);
    }),
  );
  const usedUs = (await sumOf('cpuUs')) - before;
  await Promise.all(pairs.flatMap(({ publisher, reader }) => [publisher.end(), reader.end()]));
  return usedUs / (count * pairs.length);
}

/** Late work of a persistent turn would count for the next clean one. */
async function areResting(): Promise<boolean> {
  const before = await sumOf('cpuUs');
  await pause(100);
  return (await sumOf('cpuUs')) - before < restingUsMax;
}

/** Stores one million retained messages, and reads each of them once with `#`. */
async function measureRetained(): Promise<void> {
  const count = 1_000_000 * scale;
  const startedAt = performance.now();
  await Promise.all(
    Array.from({ length: 100 }, async (_, part) => {
      const publisher = connectTo(part, `retainer-${part}`);
      await publisher.publish('kept', (part * count) / 100, count / 100, 'retained');
      await publisher.end();
    }),
  );
  const storedAt = performance.now();
  const storedBytes = await sumOf('rssBytes');
  const reader = connectTo(0, 'reader');
  await reader.subscribe('#', 1);
  await reader.until(() => reader.numbers.length > 0);
  const firstMs = performance.now() - storedAt;
  await reader.until(() => reader.numbers.length >= count);
  const readMs = performance.now() - storedAt;
  await reader.end();
  checkNumbers(
    reader.numbers.toSorted((left, right) => left - right),
    count,
  );
  const memory = { nodeMbBefore: storedBytes / 3e6, nodeMbAfter: (await sumOf('rssBytes')) / 3e6 };
  print('retained messages', { count, storeMs: storedAt - startedAt, firstMs, readMs, ...memory });
}

function checkNumbers(numbers: readonly number[], count: number): void {
  assert.ok(
    numbers.length === count && numbers.every((number, at) => number === at),
    'each message arrives once, in order',
  );
}

function connectTo(node: number, clientId: string, clean = true): SmallClient {
  return new SmallClient(ports[node % ports.length] ?? 0, clientId, clean);
}

function startBroker(nodePort: number, seeds: readonly string[]): Promise<BrokerState> {
  const child = fork(new URL('broker-process.js', import.meta.url), [
    String(nodePort),
    seeds.join(),
    folder === undefined ? '' : join(folder, String(children.length)),
  ]);
  children.push(child);
  return nextState(child);
}

async function nextState(child: ChildProcess): Promise<BrokerState> {
  const [state] = (await once(child, 'message', { signal: AbortSignal.timeout(60_000) })) as [BrokerState];
  return state;
}

function readStates(): Promise<BrokerState[]> {
  for (const child of children) child.send('state');
  return Promise.all(children.map((child) => nextState(child)));
}

async function sumOf(field: 'cpuUs' | 'rssBytes'): Promise<number> {
  return (await readStates()).reduce((sum, state) => sum + state[field], 0);
}

function quantile(values: readonly number[], share: number): number {
  return values.toSorted((left, right) => left - right)[Math.ceil(values.length * share) - 1] ?? Number.NaN;
}

function print(name: string, figures: Readonly<Record<string, number>>, samples?: object): void {
  const words = Object.entries(figures).map(([figure, value]) => `${figure} ${Number(value.toPrecision(3))}`);
  console.log(args.has('--json') ? JSON.stringify({ name, ...figures, samples }) : `${name}: ${words.join(', ')}`);
}
