import type { Counter, Gauge, Metrics } from '../metrics/api.js';

/** What storage counts. Labels would name logs, and there may be thousands. */
export class StorageMetrics {
  readonly writtenBytes: Counter;
  readonly syncs: Counter;
  readonly faults: Counter;
  readonly lostRecords: Counter;
  readonly cutEnds: Counter;
  readonly droppedRecords: Counter;
  readonly freeBytes: Gauge;

  constructor(metrics: Metrics) {
    this.writtenBytes = metrics.counter('scalebus_log_written_bytes_total', 'bytes written to logs');
    this.syncs = metrics.counter('scalebus_log_syncs_total', 'syncs of log files');
    this.faults = metrics.counter('scalebus_log_disk_faults_total', 'writes and syncs that failed');
    this.lostRecords = metrics.counter(
      'scalebus_log_lost_records_total',
      'records that were damaged or could not be stored',
    );
    this.cutEnds = metrics.counter(
      'scalebus_log_cut_ends_total',
      'logs whose end was incomplete when they were opened',
    );
    this.droppedRecords = metrics.counter(
      'scalebus_log_dropped_records_total',
      'records deleted while somebody still needed them',
    );
    this.freeBytes = metrics.gauge('scalebus_disk_free_bytes', 'free space of the disk that holds the data folder');
  }
}
