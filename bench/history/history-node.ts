/** The process of the node. */
import { type ClusterNode, createMqttBroker, createNode, type HistoryQuery } from '../../src/index.ts';
import type { HistoryAggregate } from '../../src/features/history/api.ts';
import type { Actor, Roles } from '../harness/agent.ts';
import { type DataSet, listBatches, product, properties } from './readings.ts';
import type { Question, Row } from './system.ts';

type Range = Omit<Question, 'ids'>;

const stored = { level: 'handled', timeoutMs: 60_000 } as const;

export const roles: Roles = {
  node: async ({ folder, mqttPort }: { folder: string; mqttPort: number }): Promise<Actor> => {
    const node = createNode({ name: 'bench', port: 0, seeds: [], data: folder, history: '60d' });
    await node.start();
    await createMqttBroker(node, { listen: `127.0.0.1:${mqttPort}`, devices: true }).start();
    let isScanning = false;
    const verbs = {
      load: (data: DataSet) => load(node, data),
      points: (question: Question) => readPoints(node, question),
      maxima: (question: Question) => readDaily(node, question, ['temperature'], ['max']),
      totals: (question: Question) => readDaily(node, question, properties, ['count', 'sum']),
      liveBytes: (range: Range) => measureLiveBytes(() => scan(node, range)),
      keepScanning: async (range: Range) => {
        isScanning = true;
        const goesOn = (): boolean => isScanning;
        while (goesOn()) await scan(node, range);
      },
      stopScanning: () => void (isScanning = false),
    };
    return { verbs, countsNoBytes: true, stop: () => undefined };
  },
};

/** The reports take the way of those of real devices from the bus on. */
async function load(node: ClusterNode, data: DataSet): Promise<void> {
  for (const batch of listBatches(data, 1000)) {
    const reports = batch.map(({ id, timeMs, properties: readings }) => {
      const value = { product, device: id, timeMs, properties: readings };
      return node.bus.publishConfirmed(`/device/${product}/${id}/message/property/report`, value, stored);
    });
    await Promise.all(reports);
  }
  await node.history.compact();
}

function toSelection({ ids, fromMs, toMs }: Question): HistoryQuery {
  return { devices: ids.map((id) => `${product}/${id}`), from: fromMs, to: toMs };
}

async function readPoints(node: ClusterNode, question: Question): Promise<Row[]> {
  const rows: Row[] = [];
  for await (const { device, timeMs, properties: readings } of node.history.read(toSelection(question))) {
    rows.push([device.slice(product.length + 1), timeMs, ...properties.map((name) => Number(readings[name]))]);
  }
  return rows;
}

async function readDaily(
  node: ClusterNode,
  question: Question,
  names: readonly string[],
  aggregates: readonly HistoryAggregate[],
): Promise<Row[]> {
  const { timesMs, series } = await node.history.query({
    ...toSelection(question),
    properties: names,
    every: 'day',
    aggregates,
  });
  const valuesOf = new Map(series.map(({ group, property, values }) => [`${group} ${property}`, values]));
  return question.ids.flatMap((id) => {
    const columns = names.flatMap((name) =>
      aggregates.map((aggregate) => valuesOf.get(`${product}/${id} ${name}`)?.[aggregate]),
    );
    return timesMs.map((timeMs, at): Row => [id, timeMs, ...columns.map((column) => Number(column?.[at]))]);
  });
}

/** The large query. Its periods cut the hours, so it reads every reading of the range. */
async function scan(node: ClusterNode, { fromMs, toMs }: Range): Promise<void> {
  const { series } = await node.history.query({ product, from: fromMs, to: toMs, every: '450m', by: 'all' });
  if (series.length !== properties.length) throw new Error(`the large query has ${series.length} series`);
}

/** The most memory that is left after a collection while the work runs. */
async function measureLiveBytes(work: () => Promise<void>): Promise<number> {
  let most = 0;
  const sample = (): void => {
    const startMs = performance.now();
    globalThis.gc?.();
    const { heapUsed, external } = process.memoryUsage();
    most = Math.max(most, heapUsed + external);
    clearTimeout(timer);
    // A question has a deadline, so the collections may take half of the time at most.
    timer = setTimeout(sample, Math.max(20, performance.now() - startMs));
  };
  let timer = setTimeout(sample, 20);
  try {
    await work();
    sample();
  } finally {
    clearTimeout(timer);
  }
  return most;
}
