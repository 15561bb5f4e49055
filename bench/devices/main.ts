/** `npm run bench -- devices [COUNT]`: one of three simulated nodes dies, and the CPU time of each callback is measured. */
import assert from 'node:assert/strict';
import { type PerformanceEntry, PerformanceObserver } from 'node:perf_hooks';
import { setImmediate } from 'node:timers/promises';
import { loseNode } from './lose-node.js';

interface Callback {
  readonly phase: string;
  readonly fromMs: number;
  readonly toMs: number;
  readonly cpuMs: number;
}

const count = Number(process.argv[2] ?? 100_000);
const collections: PerformanceEntry[] = [];
const observer = new PerformanceObserver((list) => collections.push(...list.getEntries()));
observer.observe({ entryTypes: ['gc'] });
const slow: Callback[] = [];
let callbacks = 0;
let last: { readonly atMs: number; readonly usedMs: number } | undefined;

const result = await loseNode(count, 1024, (phase) => {
  const { user, system } = process.cpuUsage();
  const now = { atMs: performance.now(), usedMs: (user + system) / 1000 };
  const cpuMs = now.usedMs - (last ?? now).usedMs;
  if (last !== undefined && cpuMs > 1) slow.push({ phase, fromMs: last.atMs, toMs: now.atMs, cpuMs });
  callbacks += 1;
  last = now;
});
await setImmediate();
collections.push(...observer.takeRecords());
assert.deepEqual([result.reported, result.states, result.events], [result.lost, result.lost, result.lost]);
process.stdout.write(`${JSON.stringify({ devices: count, ...result, callbacks })}\n`);
for (const phase of ['connect', 'kill']) {
  const times = slow
    .filter((one) => one.phase === phase)
    .map(ownMs)
    .toSorted((one, other) => other - one);
  const longest = times
    .slice(0, 5)
    .map((ms) => ms.toFixed(1))
    .join(', ');
  process.stdout.write(
    `${phase}: ${times.filter((ms) => ms > 10).length} callbacks above 10 ms without garbage collection; the longest: ${longest}\n`,
  );
}

/** CPU time includes other threads, and wall time includes other processes. So the smaller one is still an upper bound. */
function ownMs({ fromMs, toMs, cpuMs }: Callback): number {
  const inside = collections.filter(({ startTime }) => startTime >= fromMs && startTime < toMs);
  return Math.min(cpuMs, toMs - fromMs - inside.reduce((sum, { duration }) => sum + duration, 0));
}
