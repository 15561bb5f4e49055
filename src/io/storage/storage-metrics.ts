import type { Counter, Gauge, Metrics } from '../metrics/api.ts';
import { declareCounter, declareGauge, declareHistogram } from '../metrics/declared-metric.ts';
import type { Latency } from '../metrics/latency.ts';

/** The metrics of the data directory. */
const storageMetrics = {
  freeBytes: declareGauge('scalebus_disk_free_bytes', 'Free space of the disk that holds the data directory'),
  writtenBytes: declareCounter('scalebus_log_written_bytes_total', 'Bytes written to logs'),
  syncs: declareCounter('scalebus_log_syncs_total', 'Syncs of log files'),
  /** The wait for the syncs of other logs does not count. */
  syncDuration: declareHistogram(
    'scalebus_log_sync_duration_seconds',
    'Time that the disk takes for the sync of a log file',
    [0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10],
  ),
  faults: declareCounter('scalebus_log_disk_faults_total', 'Writes and syncs that failed'),
  lostRecords: declareCounter(
    'scalebus_log_lost_records_total',
    'Records that were found corrupt, or could not be stored',
  ),
  cutEnds: declareCounter('scalebus_log_cut_ends_total', 'Logs whose end was incomplete when they were opened'),
  /** A full disk deletes nothing, so the logs of a node leave this at 0. */
  droppedRecords: declareCounter(
    'scalebus_log_dropped_records_total',
    'Records deleted at the size limit of a log while somebody still needed them',
  ),
};

/** The storage metrics of a node. They have no label for the log, because there may be thousands of logs. */
export class StorageMetrics {
  readonly writtenBytes: Counter;
  readonly syncs: Counter;
  readonly syncLatency: Latency | undefined;
  readonly diskErrors: Counter;
  readonly lostRecords: Counter;
  readonly cutEnds: Counter;
  readonly droppedRecords: Counter;
  readonly freeBytes: Gauge;

  constructor(metrics: Metrics) {
    this.writtenBytes = storageMetrics.writtenBytes.in(metrics);
    this.syncs = storageMetrics.syncs.in(metrics);
    this.syncLatency = storageMetrics.syncDuration.in(metrics);
    this.diskErrors = storageMetrics.faults.in(metrics);
    this.lostRecords = storageMetrics.lostRecords.in(metrics);
    this.cutEnds = storageMetrics.cutEnds.in(metrics);
    this.droppedRecords = storageMetrics.droppedRecords.in(metrics);
    this.freeBytes = storageMetrics.freeBytes.in(metrics);
  }
}
