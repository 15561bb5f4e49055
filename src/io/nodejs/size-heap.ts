import { performance, PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { readHeapLimit, readNodeFlags } from './read-heap.js';

/** Node.js does not promise what a flag does that is set at run time. So later versions keep their defaults until they are tested. */
const nodeVersionMax = 24;
/** With one of these, the user has taken over. Setting a frozen flag would end the process. */
const userFlags =
  /-(semi-space|new-space|heap-(size|growing)|initial-old-space|minor-m[cs]|optimize-for-size|memory-(balancer|saver|reducer)|freeze-flags)/;
/** V8's default lets the old generation grow to four times its live size before the next full collection. */
const growingPercent = 50;
/** Up to this heap limit, V8 itself chooses a smaller growth. */
const smallLimitBytes = 768 * 2 ** 20;
/** A semi-space stops doubling above this size, usually at 16 MiB. That is the limit of Node.js 20 and 22, while 24 goes on to 64 MiB. */
const semiSpaceBytes = 12 * 2 ** 20;
/** The collection that shrinks a heap of this size pauses the process for up to 360 ms. In a larger one it could outlast a lease. */
const shrunkBytesMax = 320 * 2 ** 20;
/** A process is busy from a second in which its event loop works for this share of the time, until `calmMs` after the last one. */
const busyShare = 0.8;
const sampleMs = 1000;
const calmMs = 10_000;

/**
 * Makes V8 keep less free memory while the process has time to spare. A busy process gets V8's defaults, which take less CPU time. The heap limit stays.
 * It changes the whole process, so only our own program may call it. See docs/decisions/0149-heap-sizes.md.
 */
export function sizeHeap(): void {
  if (Number.parseInt(process.versions.node, 10) > nodeVersionMax || userFlags.test(readNodeFlags())) return;
  let current = chooseFlags(false);
  let sampled = performance.eventLoopUtilization();
  let quietMs = calmMs;
  // V8 changes sizes only in a collection, so no timer is needed.
  new PerformanceObserver(() => {
    const { idle, active, utilization } = performance.eventLoopUtilization(sampled);
    if (idle + active >= sampleMs) {
      quietMs = utilization > busyShare ? 0 : quietMs + idle + active;
      sampled = performance.eventLoopUtilization();
    }
    const wanted = chooseFlags(quietMs >= calmMs);
    for (const flag of wanted) if (!current.includes(flag)) setFlagsFromString(flag);
    current = wanted;
  }).observe({ entryTypes: ['gc'] });
}

/** V8 reads these flags at each collection, but `--max-semi-space-size` only at its start. */
function chooseFlags(isCalm: boolean): readonly string[] {
  const young = isCalm ? getHeapSpaceStatistics().find((space) => space.space_name === 'new_space') : undefined;
  const youngBytes = young === undefined ? 0 : young.space_used_size + young.space_available_size;
  const shrinks = youngBytes > 2 * semiSpaceBytes && getHeapStatistics().used_heap_size < shrunkBytesMax;
  return [
    `--heap-growing-percent=${isCalm && readHeapLimit() > smallLimitBytes ? growingPercent : 0}`,
    `--semi-space-growth-factor=${youngBytes > semiSpaceBytes ? 1 : 2}`,
    // It brings an incremental collection that shrinks both generations, and so ends itself.
    shrinks ? '--optimize-for-size' : '--no-optimize-for-size',
  ];
}
