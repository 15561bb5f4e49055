import { neverCancelled } from '../../testing/scenarios/history/sim-history.ts';
import type { HistorySeries } from '../../../src/features/history/api.ts';
import type { HistoryStore } from '../../../src/features/history/history-store.ts';
import { QueryResultBuilder } from '../../../src/features/history/machine/query-result-builder.ts';
import { listPeriods } from '../../../src/features/history/machine/periods.ts';
import { type AggregatePlan, AggregateReader } from '../../../src/features/history/query/aggregate-reader.ts';

/** What a test may leave out has its default. */
export interface StoreQuestion extends Partial<AggregatePlan> {
  readonly devices: readonly string[];
  readonly fromMs: number;
  readonly toMs: number;
  readonly nowMs: number;
  readonly keepMs?: number;
  readonly isGrouped?: boolean;
}

/** Asks one store for aggregates, as the node that answers does. */
export async function askStore(
  store: HistoryStore,
  question: StoreQuestion,
): Promise<{ series: HistorySeries[]; notes: string[] }> {
  const { devices, keepMs = Infinity, isGrouped = false, ...given } = question;
  const asked = {
    every: undefined,
    properties: undefined,
    aggregates: [],
    fill: 'empty',
    state: undefined,
    ...given,
  } as const;
  const plan = { startsMs: listPeriods(asked), ...asked };
  const builder = new QueryResultBuilder(plan);
  const notes = new Set<string>();
  const asking = { cancel: neverCancelled, notes, promised: new Map(), pause: () => Promise.resolve() };
  const named = {
    name: 'test',
    tenant: undefined,
    products: undefined,
    keepMs,
    keepSummariesMs: Infinity,
    open: () => store,
  };
  await new AggregateReader(plan, asking, builder, (device) => (isGrouped ? 'all' : device)).read(named, devices);
  return { series: [...builder.finish()], notes: [...notes] };
}
