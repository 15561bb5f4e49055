/**
 * Measures the memory of this process, so that a node can size its limits and reject work before it runs out of heap.
 */
import { totalmem } from 'node:os';
import { constants, performance, PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics } from 'node:v8';
import { readField } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';

/**
 * One measurement of the heap. `liveBytes` is the estimated size of the live objects. `isOld` means that the major GC
 * on which that estimate rests was not recent.
 */
type HeapReading = { readonly liveBytes: number; readonly limitBytes: number; readonly isOld: boolean };

const listeners = new Set<(reading: HeapReading) => void>();
let cachedHeapLimitBytes: number | undefined;
let cachedMemoryLimitBytes: number | undefined;
let isObserving = false;
/** Size of the old generation after the last major GC. */
let survivedBytes = 0;
let collectedAtMs = 0;
/**
 * Time since the last major GC after which a reading is marked `isOld`. A heap that approaches its limit is collected
 * far more often.
 */
const staleAfterMs = 10_000;

/**
 * Estimates the live size of the old generation. Its current size includes garbage, so the estimate is capped at the
 * size after the last major GC.
 */
export function readHeap(): HeapReading {
  if (!isObserving) {
    isObserving = true;
    new PerformanceObserver((list) => {
      const kinds = list.getEntries().map((entry) => readField(readField(entry, 'detail'), 'kind'));
      if (!kinds.includes(constants.NODE_PERFORMANCE_GC_MAJOR)) return;
      survivedBytes = readOldGenerationBytes();
      collectedAtMs = performance.now();
      for (const listener of listeners) listener(readHeap());
    }).observe({ entryTypes: ['gc'] });
  }
  return {
    liveBytes: Math.min(survivedBytes, readOldGenerationBytes()),
    limitBytes: readHeapLimit(),
    isOld: performance.now() - collectedAtMs > staleAfterMs,
  };
}

/** Calls the listener after each major GC. */
export function watchHeap(listener: (reading: HeapReading) => void): Unlisten {
  readHeap();
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

/** Returns the heap size at which this process runs out of memory. */
export function readHeapLimit(): number {
  return (cachedHeapLimitBytes ??= findLimitBytes());
}

/** Reads the total memory use of this process. The limit is that of its container, or else the machine's memory. */
export function readMemory(): { residentBytes: number; externalBytes: number; limitBytes: number } {
  // Without a container limit, `constrainedMemory` returns 0 or a huge number.
  cachedMemoryLimitBytes ??= Math.min(totalmem(), process.constrainedMemory() || Infinity);
  return {
    // A getter, because reading the resident size opens a file.
    get residentBytes() {
      return readResidentBytes();
    },
    externalBytes: getHeapStatistics().external_memory,
    limitBytes: cachedMemoryLimitBytes,
  };
}

/**
 * Returns the flags that Node.js was started with. Underscores, which V8 also accepts in flag names, are normalized to
 * hyphens.
 */
export function readNodeFlags(): string {
  return [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ').replaceAll('_', '-');
}

function readResidentBytes(): number {
  try {
    return process.memoryUsage.rss();
  } catch {
    // `rss()` fails when the process has run out of file descriptors. V8's own figures cover most of the memory.
    const { total_physical_size: heapBytes, external_memory: externalBytes } = getHeapStatistics();
    return heapBytes + externalBytes;
  }
}

function readOldGenerationBytes(): number {
  const spaces = getHeapSpaceStatistics().filter((space) => !space.space_name.startsWith('new_'));
  return spaces.reduce((sum, space) => sum + space.space_used_size, 0);
}

/**
 * Prefers `--max-old-space-size`, because the limit that V8 reports includes the young generation, which is significant
 * in a small heap.
 */
function findLimitBytes(): number {
  const megabytes = Number([...readNodeFlags().matchAll(/--max-old-space-size=(\d+)/g)].at(-1)?.[1] ?? 0);
  return Math.min(getHeapStatistics().heap_size_limit, megabytes > 0 ? megabytes * 2 ** 20 : Infinity);
}
