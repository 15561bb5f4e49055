import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import type { Checksum } from './machine/layout.ts';
import type { TargetPool } from './machine/target-pool.ts';
import type { Files } from './files.ts';
import type { ResolvedLogOptions } from './log-options.ts';
import type { DiskWatch } from './disk-watch.ts';
import type { SegmentFiles } from './segment-files.ts';
import type { StorageMetrics } from './storage-metrics.ts';
import type { SyncGate } from './sync-gate.ts';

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
