import { durationToText, sizeToText } from '../../../config/units.ts';
import { limitsToLoss } from '../../../host/lowered-limits.ts';
import type { DataLoss, RetentionLimits } from '../../../host/resource-kind.ts';
import type { StreamDefinition } from '../api.ts';

type RetentionSettings = Pick<StreamDefinition, 'retention' | 'whenFull' | 'partitions'>;

/**
 * Describes the records that a change of a stream's definition would delete, so that the user can be warned. `noun` is
 * the word for the records in the descriptions, such as `messages`.
 *
 * The result also has the retention `limits` from before the change. The stream keeps applying those on disk for a
 * grace period, so that the change can be undone. Each partition does that by itself, so they are divided by the number
 * of partitions.
 */
export function findRetentionLoss(before: RetentionSettings, after: RetentionSettings, noun = 'records'): DataLoss {
  // The descriptions are about the whole stream, so compare it as one partition.
  const { texts: descriptions } = limitsToLoss(toLimits(before, 1), toLimits(after, 1), {
    ageMs: (limit) => `${noun} older than ${durationToText(limit)}`,
    bytes: (limit) => `all but the newest ${sizeToText(limit)} of ${noun}`,
    events: (limit) => `all but the newest ${limit} ${noun}`,
    eventsPerTopic: (limit) => `all but the newest ${limit} ${noun} of each topic`,
    acknowledged: () => `${noun} that all consumers have acknowledged`,
  });
  return { texts: descriptions, limits: toLimits(before, before.partitions ?? 1) };
}

/**
 * Returns the limits of one of `partitions` partitions. `untilAcknowledged` becomes a limit of 0 acknowledged records.
 */
function toLimits({ retention = {}, whenFull }: RetentionSettings, partitions: number): RetentionLimits {
  const { ageMs, eventsPerTopic, untilAcknowledged } = retention;
  // With `whenFull: refuse`, nothing is deleted at these limits.
  const divide = (limit?: number): number | undefined =>
    whenFull === 'refuse' ? undefined : limit && Math.ceil(limit / partitions);
  const acknowledged = untilAcknowledged === true ? 0 : undefined;
  return { ageMs, bytes: divide(retention.bytes), events: divide(retention.events), eventsPerTopic, acknowledged };
}
