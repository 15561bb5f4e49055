/**
 * Kills or stops one of three nodes under load. Measures lost events, their reports, hanging calls, and the delay for
 * the other two nodes.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Agent, Crew } from '../harness/agents.ts';
import { pause, sharedNowUs } from '../harness/clock.ts';
import type { Round } from '../harness/lines.ts';
import { type Bench, type Run } from '../harness/run.ts';
import type { Entry } from '../contender.ts';
import type { LoadResult, Witness } from '../child/cluster.ts';
import { everyone, startCluster } from './cluster.ts';
import { assertAccounted, failureFigures, type FailureSeen } from './failure-figures.ts';

const topic = 'failure/events';
const service = 'failure';
const eventsPerSec = 10_000;
const calls = 32;
const timeoutMs = 2000;
const tellMaxMs = 15_000;

/** The bench `failure`. */
export const failureBench: Bench = {
  name: 'failure',
  summary: 'kill -9 and SIGSTOP of one of three under load: reported and silent losses, hanging calls, recovery',
  cases: 2,
  async run(run) {
    const cases = run.options.smoke ? (['SIGKILL'] as const) : (['SIGKILL', 'SIGSTOP'] as const);
    for (const signal of cases) {
      const name = signal === 'SIGKILL' ? 'kill -9' : 'stop';
      const one = { name, payload: undefined, concurrency: calls };
      await run.measure('cluster', [one], async (entry) => measure(run, entry, signal), { takesPart: isCluster });
    }
    const killed = run.line('kill -9', 'scalebus')?.figures;
    if (killed === undefined) return;
    run.goal('kill -9', 'untold losses', killed['untold'] ?? Number.NaN, { atMost: 0 });
    run.goal('kill -9', 'hung calls', killed['hung calls'] ?? Number.NaN, { atMost: 0 });
    run.goal('kill -9', 'disturbed ms', killed['disturbed ms'] ?? Number.NaN, { atMost: 2000 });
    const beside = run.line('stop', 'scalebus')?.figures?.['p99 beside / before'];
    if (beside !== undefined) run.goal('stop', 'p99 beside / before', beside, { atMost: 1.5 });
  },
};

function isCluster({ name }: Entry): boolean {
  return name !== 'bare-node';
}

async function measure(run: Run, entry: Entry, signal: 'SIGKILL' | 'SIGSTOP'): Promise<Round> {
  const crew = new Crew();
  const dir = mkdtempSync(join(tmpdir(), 'scalebus-bench-'));
  try {
    const broker = await run.broker(crew, entry);
    const { nodes } = await startCluster(run, entry, { crew, broker }, 3);
    const [loader, survivor, victim] = nodes;
    if (loader === undefined || survivor === undefined || victim === undefined) {
      throw new Error('three nodes are needed');
    }
    const files = ['survivor', 'victim'].map((name) => join(dir, name));
    await everyone([survivor, victim], 'watch', (index) => ({ topic, file: files[index] }));
    await everyone([survivor, victim], 'serve', () => ({ service }));
    await loader.ask('callable', { service });
    await settled(loader, files);
    const look = await strike(run, { loader, survivor, victim, files }, signal);
    const isOurs = entry.family === 'scalebus';
    // A node that was only stopped needs time to read its waiting events and to report its gaps.
    const figures = await finalFigures(look, { quietMs: signal === 'SIGSTOP' ? 3000 : 300, untilTold: isOurs });
    if (isOurs) assertAccounted(figures);
    return { figures };
  } finally {
    await crew.stop();
    rmSync(dir, { recursive: true, force: true });
  }
}

interface Scene {
  readonly loader: Agent;
  readonly survivor: Agent;
  readonly victim: Agent;
  /** What came to survivor and victim. */
  readonly files: readonly string[];
}

/** Sends the signal under load. Returns a function that reads the result so far, because reports may still arrive. */
async function strike(
  run: Run,
  { loader, survivor, victim, files }: Scene,
  signal: 'SIGKILL' | 'SIGSTOP',
): Promise<() => Promise<FailureSeen>> {
  /** Under load before the signal. */
  const beforeSeconds = run.options.smoke ? 1 : 2;
  const afterSeconds = Math.max(run.options.seconds, run.options.smoke ? 2 : 8);
  const seconds = beforeSeconds + afterSeconds;
  const probes = files.map((file) => readNumbers(file).length);
  const args = { topic, service, eventsPerSec, calls, timeoutMs, seconds };
  const loading = loader.ask<LoadResult>('load', args, 120_000);
  await pause(beforeSeconds * 1000);
  const at = Date.now();
  const signalUs = sharedNowUs();
  victim.signal(signal);
  const result = await loading;
  if (signal === 'SIGSTOP') victim.signal('SIGCONT');
  const publishedBefore = await loader.ask<number>('publishedBefore', { us: signalUs });
  return async () => ({
    result: { ...result, told: await loader.ask<LoadResult['told']>('told') },
    kept: await survivor.ask<Witness>('seen'),
    alive: signal === 'SIGSTOP' ? await victim.ask<Witness>('seen') : undefined,
    came: files.map((file, index) => new Set(readNumbers(file).subarray(probes[index]))),
    at,
    seconds,
    publishedBefore,
  });
}

interface FinalOptions {
  readonly quietMs: number;
  /**
   * Waits for the reports of losses. They come when the system removes the victim, which may be after the load has
   * ended.
   */
  readonly untilTold: boolean;
}

/** The figures when nothing has changed for a while; after `tellMaxMs` whatever they are. */
async function finalFigures(
  look: () => Promise<FailureSeen>,
  { quietMs, untilTold }: FinalOptions,
): Promise<Record<string, number>> {
  const endAt = performance.now() + tellMaxMs;
  let last = '';
  let quietFrom = 0;
  for (;;) {
    const figures = failureFigures(await look());
    const now = performance.now();
    const text = JSON.stringify(figures);
    if (text !== last) quietFrom = now;
    last = text;
    const isFinal = now - quietFrom >= quietMs && (!untilTold || figures['untold'] === 0);
    if (isFinal || now > endAt) return figures;
    await pause(100);
  }
}

/** Publishes probes until both watchers have seen some, and no more is under way. */
async function settled(loader: Agent, files: readonly string[]): Promise<void> {
  const endAt = performance.now() + 30_000;
  let last = '';
  for (;;) {
    const counts = files.map((file) => readNumbers(file).length);
    const known = counts.every((count) => count > 0);
    if (known && counts.join() === last) return;
    if (performance.now() > endAt) throw new Error('events do not reach both watchers');
    last = counts.join();
    if (!known) await loader.ask('load', { topic, service, eventsPerSec: 50, calls: 1, timeoutMs, seconds: 0.1 });
    await pause(100);
  }
}

/** The numbers of the events that came to a watcher, in order. */
function readNumbers(file: string): Uint32Array {
  const { buffer, byteOffset, length } = Uint8Array.from(readFileSync(file));
  return new Uint32Array(buffer, byteOffset, Math.floor(length / Uint32Array.BYTES_PER_ELEMENT));
}
