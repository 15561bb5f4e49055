import { performance } from 'node:perf_hooks';
import { getHeapStatistics } from 'node:v8';
import { countDroppedLines } from '../nodejs/print-or-drop.ts';
import { usageMetrics } from './usage-metrics.ts';

/** The resource usage of a process. */
export interface ProcessUsage {
  readonly memoryBytes: number;
  readonly cpuMs: number;
  readonly upMs: number;
}

/** One measurement of the process, for `/metrics`. */
export interface ProcessFigure {
  readonly kind: 'counter' | 'gauge';
  readonly name: string;
  readonly help: string;
  readonly value: number;
}

/** Reads the CPU and memory usage of this process, and its lost output. It is called only on demand. */
export function readProcessUsage(): readonly ProcessFigure[] {
  const { user, system } = process.cpuUsage();
  const heap = getHeapStatistics();
  const rows = [
    [usageMetrics.cpu, (user + system) / 1000],
    [usageMetrics.busy, performance.eventLoopUtilization().active],
    [usageMetrics.memory, process.memoryUsage.rss()],
    [usageMetrics.heap, heap.used_heap_size],
    [usageMetrics.heapLimit, heap.heap_size_limit],
    [usageMetrics.droppedLines, countDroppedLines()],
  ] as const;
  return rows.map(([{ kind, name, help }, value]) => ({ kind, name, help, value: Math.round(value) }));
}
