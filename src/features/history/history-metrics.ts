import { declareCounter, declareGauge } from '../../io/metrics/declared-metric.ts';

/** The metrics of histories. */
export const historyMetrics = {
  readings: declareCounter<'history'>('scalebus_history_readings_total', 'Readings that a history has accepted'),
  /** A report that is dropped entirely counts once. The log has the reason. */
  dropped: declareCounter<'history'>('scalebus_history_dropped_total', 'Readings and entries that cannot be stored'),
  /** They arrived when only the summary of their period was still stored. */
  tooLate: declareCounter<'history'>('scalebus_history_too_late_total', 'Late readings that were left out'),
  behind: declareGauge<'history'>(
    'scalebus_history_behind_records',
    'Recorded events that are not yet visible to queries',
  ),
  freshBytes: declareGauge<'history'>('scalebus_history_memory_bytes', 'Heap used by uncompacted data'),
  /** The streams also keep replaced data until it becomes their oldest data. */
  storedBytes: declareGauge<'history'>('scalebus_history_stored_bytes', 'Bytes of compacted data'),
  writtenBytes: declareCounter<'history'>('scalebus_history_written_bytes_total', 'Bytes that compaction has written'),
  /** Reads from the cache do not count. */
  readBytes: declareCounter<'history'>(
    'scalebus_history_read_bytes_total',
    'Bytes that queries and compaction have read',
  ),
  failures: declareCounter<'history'>(
    'scalebus_history_failures_total',
    'Compaction steps that failed and are retried',
  ),
};
