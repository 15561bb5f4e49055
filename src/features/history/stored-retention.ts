import { dataOwnersOf } from '../../host/data-owners.js';
import type { FeatureHost } from '../../host/feature.js';
import type { HistoryRetention } from './embedded/machine/plan-job.js';
import type { HistoryDefinition } from './history-definition.js';

/**
 * Returns how long a history currently retains its data. During the grace period after its retention was shortened,
 * that is longer than what readers can see.
 */
export function findStoredRetention(
  host: FeatureHost,
  { name, settings, database, document }: HistoryDefinition,
): HistoryRetention {
  const earlier = document && dataOwnersOf(host).findEarlierLimits([`history/${name}`], database ? 'database' : 'disk');
  if (earlier === undefined) return settings;
  const longer = (field: keyof HistoryRetention): number => Math.max(settings[field], earlier[field] ?? Infinity);
  return { keepMs: longer('keepMs'), keepSummariesMs: longer('keepSummariesMs') };
}
