import { performance } from 'node:perf_hooks';
import { getHeapStatistics } from 'node:v8';

/** What a process uses. */
export interface ProcessUsage {
  readonly memoryBytes: number;
  readonly cpuMs: number;
  readonly upMs: number;
}

/** One figure of the process, for `/metrics`. */
export interface ProcessFigure {
  readonly kind: 'counter' | 'gauge';
  readonly name: string;
  readonly help: string;
  readonly value: number;
}

/** What this process uses of its machine. It is read only when somebody asks. */
export function readProcessUsage(): readonly ProcessFigure[] {
  const { user, system } = process.cpuUsage();
  const heap = getHeapStatistics();
  const rows = [
    ['scalebus_process_cpu_ms_total', 'CPU time of all threads', (user + system) / 1000],
    [
      'scalebus_process_busy_ms_total',
      'Time in which the event loop did not wait',
      performance.eventLoopUtilization().active,
    ],
    ['scalebus_process_memory_bytes', 'Resident memory', process.memoryUsage.rss()],
    ['scalebus_process_heap_bytes', 'Used part of the JavaScript heap', heap.used_heap_size],
    ['scalebus_process_heap_limit_bytes', 'Size of the heap at which the process ends', heap.heap_size_limit],
  ] as const;
  return rows.map(([name, help, value]) => ({
    kind: name.endsWith('_total') ? 'counter' : 'gauge',
    name,
    help,
    value: Math.round(value),
  }));
}
