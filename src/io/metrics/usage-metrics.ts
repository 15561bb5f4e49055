import { declareCounter, declareGauge } from './declared-metric.ts';

/** The metrics that only `/metrics` has. */
export const usageMetrics = {
  /** `commit` is empty if the build does not know it. */
  build: declareGauge<'version' | 'commit'>('scalebus_build_info', 'Always 1, with the version of scalebus as labels'),
  cpu: declareCounter('scalebus_process_cpu_ms_total', 'CPU time of all threads'),
  /** At 1,000 ms a second, the event loop is saturated. */
  busy: declareCounter('scalebus_process_busy_ms_total', 'Time that the event loop was busy'),
  memory: declareGauge('scalebus_process_memory_bytes', 'Resident memory'),
  heap: declareGauge('scalebus_process_heap_bytes', 'The used part of the JavaScript heap'),
  heapLimit: declareGauge('scalebus_process_heap_limit_bytes', 'Heap size limit of the process'),
  /** A disk was full, a pipe was closed, or a reader was too slow. */
  droppedLines: declareCounter('scalebus_output_dropped_lines_total', 'Lines that the process could not print'),
  /** The `/metrics` response is limited to 1 MB. The largest metrics lose their newest series. */
  leftOut: declareGauge('scalebus_metrics_left_out', 'Series that did not fit into this response'),
};
