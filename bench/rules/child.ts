/** A node of the rules bench: with a rule, with a hand-written handler for the same work, or as the sender while an owner is killed. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Package from '../../src/index.ts';
import type { Actor, Roles } from '../harness/agent.ts';
import { pause } from '../harness/clock.ts';
import { packageEntry } from '../harness/paths.ts';
import {
  type Engine,
  type EngineOptions,
  type Report,
  reportTopic,
  type Sink,
  sumSamples,
  toActor,
  type Windows,
} from './work.ts';
import { placementOf } from '../../src/state/placement/feature.ts';

const { createNode, startRules } = (await import(pathToFileURL(packageEntry).href)) as typeof Package;
const from = reportTopic('{device}');
const temperature = 'value.properties.temperature';

/** `engine` measures one node. `member` is one of three. */
export const roles: Roles = {
  engine: async (options: EngineOptions) => toActor(options, startEngine),
  member: async ({ name, seeds }: { name: string; seeds: string[] }): Promise<Actor> => {
    const node = createNode({ name, seeds, host: '127.0.0.1', port: 0 });
    await node.start();
    await runRule(node, { each: 'device', select: 'published == null ? 1.0 : published + 1' });
    const placement = await placementOf(node);
    let result: Promise<unknown> | undefined;
    const verbs = {
      info: () => placement.info()[0],
      probe: (victim: string) => {
        const keys = Array.from({ length: 1000 }, (_, index) => `b${index.toString()}`);
        result = probe(node, victim, keys.find((key) => placement.explain('rule/bench', key).owner === victim) ?? '');
      },
      result: () => result,
    };
    return { info: node.address, verbs, stop: () => node.stop() };
  },
};

async function startEngine({ variant, work, windowMs }: EngineOptions, sink: Sink): Promise<Engine> {
  const node = createNode({ name: 'rules', seeds: [], host: '127.0.0.1', port: 0 });
  await node.start();
  const { bus } = node;
  bus.subscribe('/out/*', ({ topic, value }) => sink(topic, value as Parameters<Sink>[1]));
  const windows: Windows = new Map();
  let timer: NodeJS.Timeout | undefined;
  let rules: Package.NodeRules | undefined;
  if (variant === 'handler' && work === 'average') timer = averageByHand(node, windows, windowMs);
  else if (variant === 'handler') filterByHand(node);
  else if (work === 'filter') {
    await runRule(node, { where: `${temperature} > 80`, select: { device: 'device', temperature } });
  } else {
    const aggregate = { temperature: { avg: temperature }, samples: 'count' };
    rules = await runRule(node, { each: 'device', window: `${windowMs.toString()}ms`, aggregate });
    const placement = await placementOf(node);
    while (placement.info().some(({ owned, slots }) => owned < slots)) await pause(20);
  }
  return {
    send: (topic, report) => void bus.publish(topic, report),
    countSamples: () => (rules === undefined ? sumSamples(windows) : countMatched(rules)),
    stop: () => node.stop().finally(() => clearInterval(timer)),
  };
}

function countMatched(rules: Package.NodeRules): number {
  const [stats] = rules.stats();
  assert.ok(stats !== undefined);
  const { matched, failed, lost, late } = stats.counters;
  assert.deepEqual({ failed, lost, late }, { failed: 0, lost: 0, late: 0 });
  return matched;
}

/** Like a rule it is in a group, so that only one node handles each event. */
const grouped = { group: { name: 'bench', strategy: 'oldest' } } as const;

function filterByHand({ bus }: Package.ClusterNode): void {
  bus.subscribe(
    from,
    (event) => {
      const { properties } = event.value as Report;
      if (properties.temperature <= 80) return;
      const { device = '' } = event.captures;
      bus.publish(`/out/${device}`, { device, temperature: properties.temperature });
    },
    grouped,
  );
}

function averageByHand({ bus }: Package.ClusterNode, windows: Windows, windowMs: number): NodeJS.Timeout {
  bus.subscribe(
    from,
    ({ value, captures: { device = '' } }) => {
      const window = windows.get(device) ?? { sum: 0, samples: 0 };
      if (window.samples === 0) windows.set(device, window);
      window.sum += (value as Report).properties.temperature;
      window.samples += 1;
    },
    grouped,
  );
  return setInterval(() => {
    for (const [device, { sum, samples }] of windows) {
      bus.publish(`/out/${device}`, { temperature: sum / samples, samples });
    }
    windows.clear();
  }, windowMs);
}

async function runRule(node: Package.ClusterNode, fields: object): Promise<Package.NodeRules> {
  const folder = await mkdtemp(join(tmpdir(), 'bench-rules-'));
  await writeFile(join(folder, 'rule.yaml'), JSON.stringify({ name: 'bench', from, to: '/out/{device}', ...fields }));
  const rules = await startRules(node, [join(folder, 'rule.yaml')]);
  await rm(folder, { recursive: true });
  return rules;
}

/** Sends reports of a device until another node answers. The rule counts them, so a lost or doubled one shows. */
async function probe(node: Package.ClusterNode, victim: string, device: string): Promise<Record<string, number>> {
  const seen = { lastMs: 0, detectedMs: 0, handledMs: 0, count: 0 };
  node.members$.subscribe(({ kind }) => {
    if (kind === 'failed') seen.detectedMs ||= performance.now();
  });
  let sent = 0;
  let sentAtKill = 0;
  node.bus.subscribe('/out/*', ({ source, value }) => {
    seen.count = Math.max(seen.count, Number(value));
    if (source === victim) [seen.lastMs, sentAtKill] = [performance.now(), sent];
    else if (seen.count > sentAtKill + 1) seen.handledMs ||= performance.now();
  });
  for (; seen.handledMs === 0 && sent < 6000; await pause(5)) {
    sent += 1;
    node.bus.publish(reportTopic(device), {});
  }
  for (let step = 0; step < 1000 && (seen.count < sent || seen.detectedMs === 0); step += 1) await pause(5);
  assert.equal(seen.count, sent);
  return { 'detection ms': seen.detectedMs - seen.lastMs, 'ms after detection': seen.handledMs - seen.detectedMs };
}
