/** A client publishes to a broker with a bridge. The target is a mosquitto, at which a subscriber checks number and order. */
import type { ChildProcess } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { errorText } from '../../src/base/errors.ts';
import { Crew } from '../harness/agents.ts';
import { until } from '../harness/clock.ts';
import type { Round } from '../harness/lines.ts';
import { startMosquitto } from '../harness/mosquitto.ts';
import { freePort } from '../harness/ports.ts';
import type { BenchOptions } from '../options.ts';
import { LoadClient } from './load-client.ts';

/** `alone`: the client publishes to the target itself. */
type Source = 'scalebus' | 'scalebus 5' | 'mosquitto' | 'alone';

/** One round of a source whose messages have arrived. */
export interface Passage {
  readonly rate: number;
  /** Each message came once, and in its order. */
  readonly isInOrder: boolean;
}

/** The connect timeout in the failover cases. */
export const timeoutMs = 1000;

/** All contenders, one after the other. For a backlog, the target is stopped until the source has every message. */
export async function measureRates({ smoke, peers }: BenchOptions, isBacklog: boolean): Promise<Round> {
  const measure = (source: Source): Promise<Passage> =>
    withLab((lab) => measureRate(lab, source, smoke ? 1000 : 50_000, isBacklog && source !== 'alone'));
  const rateOf = async (source: Source): Promise<number> => {
    const { rate, isInOrder } = await measure(source);
    if (!isInOrder) throw new Error(`${source} has lost, repeated or swapped messages`);
    return rate;
  };
  const opsPerSec = await rateOf('scalebus');
  const alone = await rateOf('alone');
  const figures = { 'target alone /s': alone, 'of the target': opsPerSec / alone };
  if (smoke || !peers.some((peer) => peer === 'all' || peer === 'mosquitto')) return { opsPerSec, figures };
  // A fault of the peer is shown as its own, and does not fail scalebus.
  const mosquitto = await measure('mosquitto').catch((cause: unknown) => {
    console.error(`the bridge of mosquitto has failed: ${errorText(cause)}`);
    return undefined;
  });
  const withIds = { ...figures, 'MQTT 5 with ids /s': await rateOf('scalebus 5') };
  return besideMosquitto({ opsPerSec, figures: withIds }, mosquitto);
}

/** Adds the round of mosquitto, which is `undefined` if it has lost messages or failed in another way. Its rate is from all rounds or from none. */
export function besideMosquitto(ours: Round & { readonly opsPerSec: number }, mosquitto: Passage | undefined): Round {
  const counts = {
    'mosquitto: rounds out of order': Number(mosquitto?.isInOrder === false),
    'mosquitto: failed rounds': Number(mosquitto === undefined),
  };
  if (mosquitto === undefined) return { ...ours, counts, lacks: ['mosquitto /s', 'of mosquitto'] };
  const rates = { 'mosquitto /s': mosquitto.rate, 'of mosquitto': ours.opsPerSec / mosquitto.rate };
  return { ...ours, counts, figures: { ...ours.figures, ...rates } };
}

async function measureRate(lab: Lab, source: Source, count: number, isBacklog: boolean): Promise<Passage> {
  const { port, server, reader } = await lab.target();
  const writer = lab.client(await startSource(lab, source, port));
  const warm = count / 2;
  await writer.publish(warm);
  await until('the first messages', () => reader.received >= warm, 60_000);
  if (isBacklog) {
    server.kill('SIGSTOP');
    await writer.publish(count);
    server.kill('SIGCONT');
  }
  const startMs = performance.now();
  if (!isBacklog) await writer.publish(count);
  await until('all messages', () => reader.received >= warm + count, 60_000);
  return { rate: (1000 * count) / (reader.lastMs - startMs), isInOrder: reader.isInOrder };
}

async function startSource(lab: Lab, source: Source, target: number): Promise<number> {
  const address = `127.0.0.1:${target}`;
  if (source === 'alone') return target;
  if (source === 'mosquitto') {
    return (await lab.mosquitto(['connection up', `address ${address}`, 'topic plant/# out 1'])).port;
  }
  return lab.node({ server: `tcp://${address}`, connect_timeout: '1m', proto_ver: source === 'scalebus' ? 4 : 5 });
}

/** The time from the signal to the first message at the second server. */
export function measureFailover(signal: NodeJS.Signals): Promise<Round> {
  return withLab(async (lab) => {
    const [first, second] = [await lab.target(), await lab.target()];
    const server = [first, second].map(({ port }) => `tcp://127.0.0.1:${port}`);
    const writer = lab.client(await lab.node({ server, connect_timeout: `${timeoutMs}ms` }));
    await writer.publish(1);
    await until('the first server', () => first.reader.received > 0);
    const startMs = performance.now();
    first.server.kill(signal);
    await writer.publish(1);
    await until('the second server', () => second.reader.received > 0);
    return { figures: { 'failover ms': second.reader.lastMs - startMs } };
  });
}

async function withLab<Result>(work: (lab: Lab) => Promise<Result>): Promise<Result> {
  const lab = new Lab();
  try {
    return await work(lab);
  } finally {
    await lab.end();
  }
}

class Lab {
  readonly #folder = mkdtempSync(join(tmpdir(), 'scalebus-bridge-'));
  readonly #crew = new Crew();
  readonly #ends: (() => unknown)[] = [];

  async mosquitto(lines: readonly string[] = []): Promise<{ port: number; server: ChildProcess }> {
    const port = await freePort();
    const server = await startMosquitto(this.#folder, port, ['max_inflight_messages 1000', ...lines]);
    this.#ends.push(() => server.kill('SIGKILL'));
    return { port, server };
  }

  async target() {
    const started = await this.mosquitto();
    const reader = this.client(started.port);
    await reader.subscribe();
    return { ...started, reader };
  }

  async node(fields: Record<string, unknown>): Promise<number> {
    const port = await freePort();
    await this.#crew.add({
      name: 'source',
      module: 'bench/bridge/source-node.ts',
      role: 'node',
      options: { port, data: join(this.#folder, 'data'), fields },
    });
    return port;
  }

  client(port: number): LoadClient {
    const client = new LoadClient(port);
    this.#ends.push(() => client.close());
    return client;
  }

  async end(): Promise<void> {
    for (const end of this.#ends) end();
    await this.#crew.stop();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
