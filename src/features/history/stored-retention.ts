import { dataOwnersOf } from '../../host/data-owners.js';
import type { FeatureHost } from '../../host/feature.js';
import type { HistoryRetention } from './embedded/machine/plan-job.js';
import type { HistoryDefinition } from './history-definition.js';

/**
 * Returns how long a history currently retains its data. After the retention in its document was shortened, the old
 * data is hidden from readers, but stays stored for a grace period so that the change can be undone.
 */
export function findStoredRetention(
  host: FeatureHost,
  { name, settings, database, document }: HistoryDefinition,
): HistoryRetention {
  // The limits from before the change. They are undefined outside a grace period, and a missing field means "keep
  // everything".
  const earlier = document && dataOwnersOf(host).findEarlierLimits([`history/${name}`], database ? 'database' : 'disk');
  if (earlier === undefined) return settings;
  const longer = (field: keyof HistoryRetention): number => Math.max(settings[field], earlier[field] ?? Infinity);
  return { keepMs: longer('keepMs'), keepSummariesMs: longer('keepSummariesMs') };
}
