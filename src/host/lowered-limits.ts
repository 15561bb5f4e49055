import type { DataLoss, RetentionLimits } from './resource-kind.ts';

/**
 * Describes the data that is lost when a change of a resource lowers its retention limits, so that the user sees it
 * before the commit. `describe` has a function for each limit that says which data is deleted at its new value, such as
 * `readings older than 1d`. The result carries the old limits, which still apply on disk for a grace period.
 */
export function limitsToLoss(
  before: RetentionLimits,
  after: RetentionLimits,
  describe: Readonly<Record<string, (limit: number) => string>>,
): DataLoss {
  const descriptions = Object.entries(describe).flatMap(([name, toText]) => {
    const limit = after[name] ?? Infinity;
    return limit < (before[name] ?? Infinity) ? toText(limit) : [];
  });
  return { texts: descriptions, limits: before };
}
