import { totalmem } from 'node:os';
import { constants, performance, PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics } from 'node:v8';
import { readField } from '../../base/errors.js';
import type { Unlisten } from '../../base/listeners.js';

type Reading = { readonly liveBytes: number; readonly limitBytes: number; readonly isOld: boolean };

const listeners = new Set<(reading: Reading) => void>();
let knownLimitBytes: number | undefined;
let knownMemoryBytes: number | undefined;
let isObserving = false;
let survivedBytes = 0;
let collectedAtMs = 0;
/** A heap that grows near its limit is collected far more often. */
const freshMs = 10_000;

/** Reads the old part of this process's heap. Its present size includes garbage, so the size after the last full collection bounds it. */
export function readHeap(): Reading {
  if (!isObserving) {
    isObserving = true;
    new PerformanceObserver((list) => {
      const kinds = list.getEntries().map((entry) => readField(readField(entry, 'detail'), 'kind'));
      if (!kinds.includes(constants.NODE_PERFORMANCE_GC_MAJOR)) return;
      survivedBytes = readOldBytes();
      collectedAtMs = performance.now();
      for (const listener of listeners) listener(readHeap());
    }).observe({ entryTypes: ['gc'] });
  }
  return {
    liveBytes: Math.min(survivedBytes, readOldBytes()),
    limitBytes: readHeapLimit(),
    isOld: performance.now() - collectedAtMs > freshMs,
  };
}

/** Calls the listener after each full collection of garbage. */
export function watchHeap(listener: (reading: Reading) => void): Unlisten {
  readHeap();
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

/** The bytes of the heap at which this process ends. */
export function readHeapLimit(): number {
  return (knownLimitBytes ??= findLimitBytes());
}

/** Reads all memory of this process. Its limit is that of its container, or else the memory of the machine. */
export function readMemory(): { residentBytes: number; externalBytes: number; limitBytes: number } {
  // Without a limit, Node.js gives 0 or a huge number.
  knownMemoryBytes ??= Math.min(totalmem(), process.constrainedMemory() || Infinity);
  return {
    // It is read from a file, so only when it is needed.
    get residentBytes() {
      return readResidentBytes();
    },
    externalBytes: getHeapStatistics().external_memory,
    limitBytes: knownMemoryBytes,
  };
}

/** The flags that Node.js was started with. V8 also accepts underscores in their names, which are hyphens here. */
export function readNodeFlags(): string {
  return [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ').replaceAll('_', '-');
}

function readResidentBytes(): number {
  try {
    return process.memoryUsage.rss();
  } catch {
    // A process that has run out of files cannot open that one. What V8 knows is the larger part.
    const { total_physical_size: heapBytes, external_memory: externalBytes } = getHeapStatistics();
    return heapBytes + externalBytes;
  }
}

function readOldBytes(): number {
  const spaces = getHeapSpaceStatistics().filter((space) => !space.space_name.startsWith('new_'));
  return spaces.reduce((sum, space) => sum + space.space_used_size, 0);
}

/** The limit that V8 reports includes the young objects, which matters in a small heap. */
function findLimitBytes(): number {
  const megabytes = Number([...readNodeFlags().matchAll(/--max-old-space-size=(\d+)/g)].at(-1)?.[1] ?? 0);
  return Math.min(getHeapStatistics().heap_size_limit, megabytes > 0 ? megabytes * 2 ** 20 : Infinity);
}
