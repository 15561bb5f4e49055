import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/logger.js';
import type { Checksum } from './machine/layout.js';
import type { TargetPool } from './machine/target-pool.js';
import type { Files } from './files.js';
import type { ResolvedLogOptions } from './log-options.js';
import type { DiskWatch } from './disk-watch.js';
import type { SegmentFiles } from './segment-files.js';
import type { StorageMetrics } from './storage-metrics.js';
import type { SyncGate } from './sync-gate.js';

/** Dependencies that all logs of one data directory share. */
export interface StorageContext {
  readonly files: Files;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: StorageMetrics;
  readonly checksum: Checksum;
  readonly pool: TargetPool;
  readonly gate: SyncGate;
  readonly disk: DiskWatch;
  /** Generates the id of a new log: 32 hexadecimal digits. */
  readonly newId: () => string;
}

/** Dependencies that the components of one log share. */
export interface LogContext {
  readonly shared: StorageContext;
  readonly name: string;
  readonly segments: SegmentFiles;
  readonly options: ResolvedLogOptions;
}
