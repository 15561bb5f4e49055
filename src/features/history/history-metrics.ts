import { declareCounter, declareGauge } from '../../io/metrics/declared-metric.js';

/** The metrics of histories. */
export const historyMetrics = {
  readings: declareCounter<'history'>('scalebus_history_readings_total', 'Readings that a history has taken'),
  /** A report that is dropped whole counts once. The log has the reason. */
  dropped: declareCounter<'history'>('scalebus_history_dropped_total', 'Readings and entries that cannot be stored'),
  /** Only the summary of their time was left. */
  tooLate: declareCounter<'history'>('scalebus_history_too_late_total', 'Late readings that were left out'),
  behind: declareGauge<'history'>('scalebus_history_behind_records', 'Recorded events that are in no answer yet'),
  freshBytes: declareGauge<'history'>('scalebus_history_memory_bytes', 'The heap of what is not compacted'),
  /** The streams also have replaced data, until that is their oldest. */
  storedBytes: declareGauge<'history'>('scalebus_history_stored_bytes', 'Bytes of compacted data'),
  writtenBytes: declareCounter<'history'>('scalebus_history_written_bytes_total', 'Bytes that compaction has written'),
  /** Those from the cache do not count. */
  readBytes: declareCounter<'history'>(
    'scalebus_history_read_bytes_total',
    'Bytes that questions and compaction have read',
  ),
  failures: declareCounter<'history'>(
    'scalebus_history_failures_total',
    'Steps of compaction that failed, and are repeated',
  ),
};
