import { dataOwnersOf } from '../../host/data-owners.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { HistoryRetention } from './embedded/machine/plan-job.ts';
import type { HistoryDefinition } from './history-definition.ts';

/**
 * Returns how long a history must currently store its data, which can be longer than its settings say. When a user
 * shortens the retention in the history's configuration document, older data is hidden from readers. It stays stored
 * for a grace period, so that the user can undo the change.
 */
export function findStoredRetention(
  host: FeatureHost,
  { name, settings, database, document }: HistoryDefinition,
): HistoryRetention {
  // The retention periods from before the change, or `undefined` if no grace period applies. If one of the fields is
  // missing, that kind of data must be retained without limit.
  const earlierRetention =
    document && dataOwnersOf(host).findLimitsDuringGrace([`history/${name}`], database ? 'database' : 'disk');
  if (earlierRetention === undefined) return settings;
  const longer = (field: keyof HistoryRetention): number =>
    Math.max(settings[field], earlierRetention[field] ?? Infinity);
  return { keepMs: longer('keepMs'), keepSummariesMs: longer('keepSummariesMs') };
}
