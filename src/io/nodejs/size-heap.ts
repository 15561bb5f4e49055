import { performance, PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { readHeapLimit, readNodeFlags } from './read-heap.ts';

/**
 * Newest Node.js version that is tuned. The effect of setting V8 flags at run time is not guaranteed, so later versions
 * keep their defaults until they are tested.
 */
const nodeVersionMax = 26;
/**
 * Flags that show that the user tunes the heap, so it is left alone. With `--freeze-flags`, setting a flag would crash
 * the process.
 */
const userFlags =
  /-(semi-space|new-space|heap-(size|growing)|initial-old-space|minor-m[cs]|optimize-for-size|memory-(balancer|saver|reducer)|freeze-flags)/;
/**
 * Growth of the old generation that triggers the next major GC. By default, V8 lets it grow to four times its live
 * size.
 */
const growingPercent = 50;
/** Heap limit up to which V8 already chooses a smaller growth factor by itself. */
const smallLimitBytes = 768 * 2 ** 20;
/** Size above which a semi-space stops doubling, so it typically ends at 16 MiB. */
const semiSpaceBytes = 12 * 2 ** 20;
/**
 * Largest heap that is shrunk. At this size, the GC that shrinks it pauses the process for up to 360 ms. In a larger
 * heap, the pause could be so long that the node fails to renew its leases in the cluster.
 */
const shrinkableHeapBytesMax = 320 * 2 ** 20;
/**
 * Event loop utilization above which a sample of at least `sampleMs` is busy. The process becomes busy when all samples
 * of `busyAfterMs` were, and stays so until `calmAfterMs` after the last busy one.
 */
const busyUtilization = 0.8;
const sampleMs = 1000;
/**
 * A busy time lets the young generation grow, so it ends with the long pause that shrinks the heap. A short spike is
 * not worth that, and the GC that shrinks the heap can itself be such a spike.
 */
const busyAfterMs = 5000;
const calmAfterMs = 10_000;
/**
 * In this time after its start, one busy sample makes the process busy. A starting node loads its data, and its heap
 * would otherwise need a major GC for each growth by `growingPercent`.
 */
const startMs = 10_000;

/**
 * Makes V8 reserve less unused memory while the process is not busy. A busy process gets V8's defaults, which use less
 * CPU. The heap limit is unchanged. This affects the whole process, so only the scalebus executable may call it. See
 * docs/decisions/0149-heap-sizes.md.
 */
export function sizeHeap(): void {
  if (Number.parseInt(process.versions.node, 10) > nodeVersionMax || userFlags.test(readNodeFlags())) return;
  let current = chooseFlags(false);
  let sampled = performance.eventLoopUtilization();
  let calmForMs = calmAfterMs;
  let busyForMs = 0;
  let runningMs = 0;
  // V8 resizes the heap only during a GC, so no timer is needed.
  new PerformanceObserver(() => {
    const { idle, active, utilization } = performance.eventLoopUtilization(sampled);
    if (idle + active >= sampleMs) {
      busyForMs = utilization > busyUtilization ? busyForMs + idle + active : 0;
      const isBusy = runningMs < startMs || calmForMs < calmAfterMs ? busyForMs > 0 : busyForMs >= busyAfterMs;
      runningMs += idle + active;
      calmForMs = isBusy ? 0 : calmForMs + idle + active;
      sampled = performance.eventLoopUtilization();
    }
    const next = chooseFlags(calmForMs >= calmAfterMs);
    for (const flag of next) if (!current.includes(flag)) setFlagsFromString(flag);
    current = next;
  }).observe({ entryTypes: ['gc'] });
}

/**
 * Chooses among flags that V8 reads at each GC. `--max-semi-space-size` is no use here, because it is read only at
 * startup.
 */
function chooseFlags(isCalm: boolean): readonly string[] {
  const young = isCalm ? getHeapSpaceStatistics().find((space) => space.space_name === 'new_space') : undefined;
  const youngBytes = young === undefined ? 0 : young.space_used_size + young.space_available_size;
  const shrinks = youngBytes > 2 * semiSpaceBytes && getHeapStatistics().used_heap_size < shrinkableHeapBytesMax;
  return [
    // A growing percent of 0 selects V8's default. A growth factor of 1 stops the semi-space from growing.
    `--heap-growing-percent=${isCalm && readHeapLimit() > smallLimitBytes ? growingPercent : 0}`,
    `--semi-space-growth-factor=${youngBytes > semiSpaceBytes ? 1 : 2}`,
    // This flag triggers an incremental GC that shrinks both generations, after which `shrinks` is false again.
    shrinks ? '--optimize-for-size' : '--no-optimize-for-size',
  ];
}
