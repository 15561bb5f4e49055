import type { CancelToken } from '../../../base/cancel.ts';
import type { Clock } from '../../../base/clock.ts';
import type { Logger } from '../../../base/logger.ts';
import type { NodeHealth } from '../../../host/node-health.ts';
import type { Absence } from '../../../host/data-owners.ts';
import type { RecordedEvent, EventRows } from '../intake/history-intake.ts';
import type { TimestampAssigner } from '../intake/own-times.ts';
import type { HistoryStreams } from './history-streams.ts';
import type { NodeHeadroom } from './machine/disk-headroom.ts';
import type { HistoryRetention } from './machine/plan-job.ts';
import type { Rewrite } from './rewrite-device.ts';
import type { StoreMetrics } from './store-metrics.ts';
import type { StoreSizes } from './store-sizes.ts';

/** Another partition of the same history, as a leader needs it for moving a device. */
export interface OtherPartition {
  readonly streams: HistoryStreams;
  readonly store: { rewrite(rewrite: Rewrite, cancel: CancelToken): Promise<void> };
}

/**
 * Dependencies and settings shared by the components of a leader, which compacts an embedded history and serves its
 * queries.
 */
export interface LeaderParts extends HistoryRetention {
  /**
   * Returns the retention by which compaction deletes data. When a user shortens the retention, queries apply the new
   * one immediately, but this returns the old one for a grace period.
   */
  readonly findRetentionWithGrace?: (() => HistoryRetention) | undefined;
  readonly streams: HistoryStreams;
  /** Returns the periods in which the resource of this history did not exist. */
  readonly listAbsences?: () => readonly Absence[];
  /** Converts a recorded event to the readings and timeline entries to store. */
  readonly eventToRows: (event: RecordedEvent, times: TimestampAssigner) => EventRows;
  /** Reads the free disk space of the nodes that have the streams. Nodes that do not respond are omitted. */
  readonly readFreeSpace: () => Promise<readonly NodeHeadroom[]>;
  readonly partitionAt: (index: number) => OtherPartition;
  readonly sizes: StoreSizes;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Raises the warnings that `scalebus status` shows. */
  readonly health: NodeHealth;
  readonly metrics: StoreMetrics;
}
