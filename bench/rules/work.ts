/** The work of the rules bench, and the loop that checks and measures it. It is the same for every contender. */
import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import type { Actor } from '../harness/agent.ts';
import type { Round } from '../harness/lines.ts';

/** `filter`: one report in ten is too hot, and is mapped to a new event. `average`: each report goes into the window of its device. */
export type Work = 'filter' | 'average';

/** What a contender is started with. */
export interface EngineOptions {
  readonly variant: string;
  readonly work: Work;
  readonly devices: number;
  readonly windowMs: number;
}

/** A report of a device. */
export interface Report {
  readonly properties: { readonly temperature: number; readonly humidity: number };
}

/** A running contender. */
export interface Engine {
  send(topic: string, report: Report): void;
  /** For `average`: the reports that it has taken: a rule gives its counter, the others add up their windows. Throws if it knows of a report that failed or was lost. */
  countSamples(): number;
  stop(): Promise<void>;
}

/** Gets the results of a contender. */
export type Sink = (topic: string, value: { readonly temperature: number; readonly samples?: number }) => void;

/** The windows of a hand-written average, by device. */
export type Windows = Map<string, { sum: number; samples: number }>;

/** The number of reports in all windows. */
export function sumSamples(windows: Windows): number {
  return [...windows.values()].reduce((sum, { samples }) => sum + samples, 0);
}

/** The topic of a device's reports. */
export function reportTopic(device: string): string {
  return ['', 'device', 'boiler', device, 'message', 'property', 'report'].join('/');
}

/** Checks the answers with a short window, and then measures with one of five minutes. */
export function toActor(options: EngineOptions, start: (options: EngineOptions, sink: Sink) => Promise<Engine>): Actor {
  const topics = Array.from({ length: options.devices }, (_, index) => reportTopic(`b${index.toString()}`));
  const run = async ({ seconds, warmSeconds }: { seconds: number; warmSeconds: number }): Promise<Round> => {
    await check(options, start);
    let outputs = 0;
    const engine = await start(options, () => (outputs += 1));
    const before = usedBytes();
    const warmSent = await load(engine, topics, warmSeconds);
    outputs = 0;
    const [startedAt, cpu] = [performance.now(), process.cpuUsage()];
    const sent = await load(engine, topics, seconds);
    const opsPerSec = (1000 * sent) / (performance.now() - startedAt);
    const { user, system } = process.cpuUsage(cpu);
    const round = { opsPerSec, cpuUsPerOpBySide: { engine: (user + system) / sent } };
    if (options.work === 'average') {
      assert.equal(engine.countSamples(), warmSent + sent, 'each report was taken');
      return { ...round, figures: { 'B a device': (usedBytes() - before) / topics.length } };
    }
    assert.equal(outputs, sent / 10);
    return round;
  };
  return { info: undefined, verbs: { run }, stop: () => Promise.resolve() };
}

async function check(options: EngineOptions, start: Parameters<typeof toActor>[1]): Promise<void> {
  const got: Parameters<Sink>[] = [];
  const engine = await start({ ...options, windowMs: 200 }, (...result) => void got.push(result));
  for (const temperature of [20, 90]) engine.send(reportTopic('x'), { properties: { temperature, humidity: 1 } });
  const sumOf = (part: (value: Parameters<Sink>[1]) => number): number =>
    got.reduce((sum, [, value]) => sum + part(value), 0);
  for (const untilMs = performance.now() + 20_000; sumOf(({ samples = 2 }) => samples) < 2; await setImmediate()) {
    assert.ok(performance.now() < untilMs, 'an answer');
  }
  if (options.work === 'filter') assert.equal(JSON.stringify(got), '[["/out/x",{"device":"x","temperature":90}]]');
  else {
    assert.equal(
      sumOf(({ temperature, samples = 0 }) => temperature * samples),
      110,
    );
  }
  await engine.stop();
}

/** Sends at least one report for each device. */
async function load(engine: Engine, topics: readonly string[], seconds: number): Promise<number> {
  let sent = 0;
  for (const untilMs = performance.now() + 1000 * seconds; sent < topics.length || performance.now() < untilMs;) {
    for (const end = sent + 1000; sent < end; sent += 1) {
      const temperature = sent % 10 === 0 ? 85.3 : 20.1;
      engine.send(topics[sent % topics.length] ?? '', { properties: { temperature, humidity: 40 } });
    }
    await setImmediate();
  }
  // An event may need several turns of the event loop.
  for (let turn = 0; turn < 10; turn += 1) await setImmediate();
  return sent;
}

function usedBytes(): number {
  globalThis.gc?.();
  globalThis.gc?.();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}
