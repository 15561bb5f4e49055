/** A node of the plant, from the bundled package. */
import { pathToFileURL } from 'node:url';
import type * as Scalebus from '../../src/index.ts';
import { sizeHeap } from '../../src/io/nodejs/size-heap.ts';
import type { Actor, Roles } from '../harness/agent.ts';
import { until } from '../harness/clock.ts';
import { packageEntry } from '../harness/paths.ts';
import { checkKept, checkNumbers, type Given, plant, productAndRule, type Sent } from './reports.ts';

/** What all nodes of a system have in common. */
export interface NodeSettings {
  /** They keep each report in their embedded history. */
  readonly hasHistory?: boolean;
  /** If it is false, only the history has the reports. */
  readonly hasStream?: boolean;
  /** Of the history and of the stream. */
  readonly partitions?: number;
  readonly lingerMaxMs?: number;
  /** The entry of a released package, in place of this code. */
  readonly entry?: string;
}

/** The place of one node. */
export interface NodeSetup extends NodeSettings {
  readonly index: number;
  /** The cluster ports of all nodes. */
  readonly ports: readonly number[];
  readonly mqttPort: number;
  readonly data: string;
}

export const roles: Roles = {
  node: async ({ index, ports, mqttPort, data, ...settings }: NodeSetup): Promise<Actor> => {
    const { hasHistory = false, hasStream = true, partitions = 1, lingerMaxMs, entry = packageEntry } = settings;
    // As `scalebus node` does, which it did not in 0.2.0.
    if (entry === packageEntry) sizeHeap();
    const scalebus = (await import(pathToFileURL(entry).href)) as typeof Scalebus;
    const seeds = ports.map((port) => `127.0.0.1:${port}`);
    const voters = ports.length > 1 && { registry: { voters: seeds.slice(0, 3) } };
    // 0.4.0 acknowledges only what is stored if it has this option.
    const replicas = entry !== packageEntry && { copies: 3 as const };
    const node = scalebus.createNode({
      name: `n${index}`,
      port: ports[index] ?? 0,
      seeds,
      data,
      history: hasHistory && { partitions },
      ...voters,
      ...replicas,
      ...(lingerMaxMs !== undefined && { lingerMaxMs }),
    });
    await node.start();
    await scalebus.createMqttBroker(node, { listen: `127.0.0.1:${mqttPort}`, devices: true }).start();
    await node.startup.whenReady();
    const withStream = partitions === 1 ? plant : `${plant}partitions: ${partitions}\nkeyLevels: 3\n`;
    const verbs = {
      apply: () => apply(node, hasStream ? withStream : productAndRule),
      leave: () => node.stop(),
      home: async () => (await (await node.streams.open('reports')).info()).home,
      liveBytes,
      syncs: () => Number(/^scalebus_log_syncs_total\S* (\d+)/m.exec(node.metricsText())?.[1]),
      isSettled: () => !/^scalebus_placement_incomplete\S* [1-9]/m.test(node.metricsText()),
      stored: async () => (hasStream ? ((await (await node.streams.open('reports')).info()).next ?? 1) - 1 : undefined),
      checkAcknowledged: async ({ count, open }: Given) =>
        checkNumbers([...(await readNumbers(node)), ...open], count, 'stored'),
      check: async (sent: Sent) => {
        const numbers = await (hasStream ? readNumbers(node) : readHistory(node));
        checkKept({ numbers, alarms: await listAlarms(scalebus.clusterAlarms(node)) }, sent);
        if (hasHistory && hasStream) checkNumbers(await readHistory(node), sent.count, 'in the history');
      },
    };
    return { verbs, countsNoBytes: true, stop: () => undefined };
  },
};

function liveBytes(): number {
  globalThis.gc?.();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

async function apply({ resources }: Scalebus.ClusterNode, text: string): Promise<void> {
  const { revision } = await resources.apply([{ file: 'plant.yaml', text }]);
  let late: readonly unknown[] = [];
  // A rule that needs more than 10 s to start counts as failed until it has started.
  const isReady = async (): Promise<boolean> => {
    late = (await resources.wait(revision, 50_000)).filter(({ state }) => state !== 'ready');
    return late.length === 0;
  };
  await until('the plant', isReady, 120_000, 1000).catch((cause: unknown) => {
    throw new Error(`the plant is not ready: ${JSON.stringify(late)}`, { cause });
  });
}

async function readNumbers({ streams }: Scalebus.ClusterNode): Promise<readonly number[]> {
  const numbers: number[] = [];
  for await (const { value } of (await streams.open('reports')).read({ untilNow: true })) {
    numbers.push((value as { properties: { n: number } }).properties.n);
  }
  return numbers;
}

async function readHistory({ history }: Scalebus.ClusterNode): Promise<readonly number[]> {
  const nowMs = Date.now();
  // The second report of a device in one millisecond gets a later time.
  const all = { product: 'boiler', properties: ['n'], from: '1d', to: nowMs + 60_000 };
  const isComplete = async (): Promise<boolean> =>
    (await history.points({ ...all, limit: 1 })).completeUntilMs >= nowMs;
  await until('the history', isComplete, 300_000, 250);
  const numbers: number[] = [];
  for await (const { properties } of history.read(all)) numbers.push(Number(properties['n']));
  return numbers;
}

async function listAlarms(alarms: Scalebus.Alarms): Promise<readonly string[]> {
  const keys: string[] = [];
  let after: string | undefined;
  do {
    const page = await alarms.list({ rule: 'hot', after, limit: 1000 });
    keys.push(...page.alarms.map(({ key }) => key));
    after = page.next;
  } while (after !== undefined);
  return keys;
}
