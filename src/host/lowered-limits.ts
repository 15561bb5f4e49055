import type { DataLoss, RetentionLimits } from './resource-kind.js';

/**
 * Describes the data loss of a change that lowers retention limits. For each limit, `describe` says which data is
 * deleted at its new value.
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
