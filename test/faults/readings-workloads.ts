import type { HistoryPoint } from '../../src/index.ts';
import type { Held } from './history.ts';
import { findMissingWork, findReadingFaults, type SeenTable } from './readings-checker.ts';
import { readTrueMs } from './sickness.ts';
import type { Workload, WorkloadContext } from './workloads.ts';

const dayMs = 86_400_000;
/** A report without a time gets that of its node, whose clock may be wrong by a year. */
const wrongClockDays = 368;
/** An erasure writes about 20 MiB on each node, so it is seldom. The first one comes early, so that short trials have one too. */
const [removesEvery, firstRemoval] = [60, 8];
/** Eight runs of a day are merged, and each trial adds at least two. */
const firstRuns = 6;

/** Writes readings of today, and late ones of the two days before. */
export async function openReadings(context: WorkloadContext): Promise<Workload> {
  return {
    async write(id, lane) {
      await context.node.history.write([toPoint(`reading/${lane % 4}`, id)]);
      return undefined;
    },
    read: () => readChecked(context, 'reading'),
  };
}

/**
 * Each write has the leader flush, settle and merge at once, so that a fault meets it at work. Some also remove a device, which starts
 * an erasure. The number is written after that removal, so a history that has the number must not have the device.
 */
export async function openCompaction(context: WorkloadContext): Promise<Workload> {
  const { node, names, isFirstStart } = context;
  const { history } = node;
  const addRun = (): Promise<void> => history.write([{ device: 'run/1', timeMs: readTrueMs(), properties: { id: 0 } }]);
  const runs = isFirstStart && node.name === names[0] ? firstRuns : 0;
  for (let run = 0; run < runs; run += 1) {
    await addRun();
    await history.compact();
  }
  return {
    async write(id) {
      if (id % removesEvery === firstRemoval) {
        await history.write([toPoint(`removed/${id}`, id)]);
        await history.compact();
        await history.remove(`removed/${id}`);
      }
      await addRun();
      await history.write([toPoint('compacted/1', id)]);
      // A compaction that was refused does not take the reading back.
      await history.compact().catch((cause: unknown) => {
        throw new Error(`the reading is stored, but not compacted: ${String(cause)}`, { cause });
      });
      return undefined;
    },
    async read(lastId) {
      const held = await readChecked(context, 'compacted');
      const left = new Set((await readPoints(context, 'removed')).map(toId));
      if (lastId > 0) throwFaults(findMissingWork(await readTables(context)));
      return held.map(({ id }) => (left.has(id) ? { id, lacks: 'removal of its device' } : { id }));
    },
  };
}

/** All points of a product. Rejects if the history says that it has not read all that was confirmed. */
export async function readPoints({ node }: WorkloadContext, product: string): Promise<readonly HistoryPoint[]> {
  const askedMs = readTrueMs();
  const points: HistoryPoint[] = [];
  let after: string | undefined;
  do {
    const page = await node.history.points({
      product,
      ...findRange(wrongClockDays),
      ...(after !== undefined && { after }),
    });
    if (page.completeUntilMs < askedMs) throw new Error(`the history is behind: ${page.notes?.join()}`);
    points.push(...page.items);
    after = page.next;
  } while (after !== undefined);
  return points;
}

async function readChecked(context: WorkloadContext, product: string): Promise<readonly Held[]> {
  const points = await readPoints(context, product);
  const query = { product, ...findRange(3), every: '1h', aggregates: ['count', 'sum'] } as const;
  throwFaults(findReadingFaults({ points, answer: await context.node.history.query(query) }));
  return points.map((point) => ({ id: toId(point) }));
}

/** docs/reference/formats.md describes the commits. */
async function readTables({ node }: WorkloadContext): Promise<readonly SeenTable[]> {
  let tables: readonly SeenTable[] = [];
  for await (const { value } of (await node.streams.open('history.default.commits')).read({ untilNow: true })) {
    ({ tables } = value as { readonly tables: readonly SeenTable[] });
  }
  return tables;
}

/** The step is a prime, so no two numbers get the same time. */
function toPoint(device: string, id: number): HistoryPoint {
  return { device, timeMs: findMidnightMs() - (id % 3) * dayMs + id * 20_011, properties: { id } };
}

function toId({ properties }: HistoryPoint): number {
  return Number(properties['id']);
}

/** Three days have capacity for a trial that runs across midnight. */
function findRange(days: number): { readonly from: number; readonly to: number } {
  return { from: findMidnightMs() - days * dayMs, to: findMidnightMs() + days * dayMs };
}

function findMidnightMs(): number {
  return Math.floor(readTrueMs() / dayMs) * dayMs;
}

function throwFaults(faults: readonly string[]): void {
  if (faults.length > 0) throw new Error(faults.join('; '));
}
