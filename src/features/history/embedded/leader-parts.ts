import type { CancelToken } from '../../../base/cancel.js';
import type { Clock } from '../../../base/clock.js';
import type { Logger } from '../../../base/logger.js';
import type { Concerns } from '../../../host/concerns.js';
import type { Absence } from '../../../host/data-owners.js';
import type { RecordedEvent, Taken } from '../intake/history-intake.js';
import type { OwnTimes } from '../intake/own-times.js';
import type { HistoryStreams } from './history-streams.js';
import type { NodeHeadroom } from './machine/disk-headroom.js';
import type { Keeping } from './machine/plan-job.js';
import type { Rewrite } from './rewrite-device.js';
import type { StoreMetrics } from './store-metrics.js';
import type { StoreSizes } from './store-sizes.js';

/** What a leader uses of another partition of its history. */
export interface OtherPartition {
  readonly streams: HistoryStreams;
  readonly store: { rewrite(rewrite: Rewrite, cancel: CancelToken): Promise<void> };
}

/** What a leader is built on. */
export interface LeaderParts extends Keeping {
  /** What compaction must keep, if that can be more than readers get. */
  readonly findStoredKeeping?: (() => Keeping) | undefined;
  readonly streams: HistoryStreams;
  /** When the resource of this history did not exist. */
  readonly listAbsences?: () => readonly Absence[];
  readonly take: (event: RecordedEvent, times: OwnTimes) => Taken;
  /** The disks of the nodes that hold the streams, as far as they answer. */
  readonly readHeadrooms: () => Promise<readonly NodeHeadroom[]>;
  /** Says whether a node of an earlier release could become the leader of this history. */
  readonly expectsOlderNode: () => boolean;
  readonly partitionAt: (index: number) => OtherPartition;
  readonly sizes: StoreSizes;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly concerns: Concerns;
  readonly metrics: StoreMetrics;
}
