/** How long a node with a broker is busy at a stretch while it reads Sparkplug births of 10,000 metrics. */
import assert from 'node:assert/strict';
import { type PerformanceEntry, PerformanceObserver } from 'node:perf_hooks';
import { setImmediate } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { connectAsync } from 'mqtt';
import type * as Scalebus from 'scalebus';
import { writeMetric } from '../../src/features/devices/protocols/sparkplug/birth.ts';
import type { Roles } from '../harness/agent.ts';
import { packageEntry } from '../harness/paths.ts';
import { median } from '../harness/stats.ts';

const metricCount = 10_000;
const birthCount = 20;

function createBirth(count: number): Buffer {
  const toMetric = (alias: number) =>
    writeMetric({ name: `Line 1/Motor ${alias}/Temperature`, type: 9, alias }, 21.1) ?? [];
  return Buffer.concat(Array.from({ length: count }, (_, alias) => Buffer.from(toMetric(alias))));
}

interface Turn {
  readonly fromMs: number;
  readonly toMs: number;
}

/** The turns of the event loop that take more than a moment. A turn is at least as long as each of its callbacks. */
async function timeTurns(isDone: () => boolean): Promise<{ turns: readonly Turn[]; totalMs: number }> {
  const startMs = performance.now();
  const turns = [];
  while (!isDone()) {
    const fromMs = performance.now();
    assert.ok(fromMs - startMs < 10_000, 'some metrics are missing or wrong');
    await setImmediate();
    const toMs = performance.now();
    if (toMs - fromMs > 0.1) turns.push({ fromMs, toMs });
  }
  return { turns, totalMs: performance.now() - startMs };
}

function longestMs(turns: readonly Turn[], without: readonly PerformanceEntry[]): number {
  const toOwnMs = ({ fromMs, toMs }: Turn): number =>
    without
      .filter(({ startTime }) => startTime >= fromMs && startTime < toMs)
      .reduce((ms, { duration }) => ms - duration, toMs - fromMs);
  return Math.max(0, ...turns.map(toOwnMs));
}

/** The edge node is in the same process. It only writes one prepared packet. */
export const roles: Roles = {
  host: async () => {
    const [small, large] = [createBirth(10), createBirth(metricCount)];
    const { createMqttBroker, createNode, loadDeviceProtocol } = (await import(
      pathToFileURL(packageEntry).href
    )) as typeof Scalebus;
    const node = createNode({ port: 0, seeds: [], logger: false });
    await node.start();
    const broker = createMqttBroker(node, {
      listen: '127.0.0.1:0',
      devices: { protocol: await loadDeviceProtocol('sparkplug') },
    });
    await broker.start();
    let right = 0;
    node.bus.subscribe('/device/*/*/message/property/report', ({ value }) => {
      right += Object.values((value as { properties: object }).properties).filter((one) => one === 21.1).length;
    });
    const edge = await connectAsync(`mqtt://${broker.address}`, { reconnectPeriod: 0 });
    const measure = async (): Promise<Record<string, number>> => {
      await edge.publishAsync('spBv1.0/g/NBIRTH/n', small, { qos: 1 });
      await node.devices.get('g/n');
      const collections: PerformanceEntry[] = [];
      new PerformanceObserver((list) => collections.push(...list.getEntries())).observe({ entryTypes: ['gc'] });
      const births = [];
      for (let index = 0; index < birthCount; index += 1) {
        const wanted = right + metricCount;
        edge.publish(`spBv1.0/g/DBIRTH/n/d${index}`, large);
        births.push(await timeTurns(() => right === wanted));
      }
      const longest = births.map(({ turns }) => longestMs(turns, collections));
      return {
        'longest turn ms': median(longest),
        'in the worst birth': Math.max(...longest),
        'with garbage collection': longestMs(
          births.flatMap(({ turns }) => turns),
          [],
        ),
        'whole birth ms': median(births.map(({ totalMs }) => totalMs)),
      };
    };
    return { verbs: { measure }, stop: async () => edge.endAsync().then(async () => node.stop()) };
  },
};
