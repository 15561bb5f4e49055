import { LimitedLog } from '../../../base/limited-log.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { historyNotesOf } from '../../devices/api/history-notes.ts';
import { HistoryIntake, type IntakeOptions } from './history-intake.ts';
import { historyMetrics } from '../history-metrics.ts';

/**
 * Creates the intake of a history, which converts bus events to the rows that the history stores. What it cannot store
 * is counted in a metric and logged. `owns` returns whether the history currently records a product, and `isTooOld`
 * whether a time is already outside its retention.
 */
export function openIntake(
  host: FeatureHost,
  {
    name,
    tenant,
    owns,
  }: { readonly name: string; readonly tenant: string | undefined; readonly owns: (product: string) => boolean },
  isTooOld?: IntakeOptions['isTooOld'],
): HistoryIntake {
  const { logger, clock, metrics } = host.environment;
  const log = new LimitedLog(logger, clock);
  const dropped = historyMetrics.dropped.in(metrics, { history: name });
  const onDrop = (topic: string, count: number, why: string): void => {
    dropped.add(count);
    log.warn('a history cannot store a part of an event', { history: name, topic: topic.slice(0, 200), count, why });
  };
  return new HistoryIntake({ tenant, edge: historyNotesOf(host).edge, hasProduct: owns, isTooOld, onDrop });
}
