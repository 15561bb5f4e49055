/**
 * `npm run bench -- devices [COUNT]`: one of three simulated nodes dies, and the CPU time of each callback is measured.
 * The simulation runs the same callbacks each time, so each callback has a median over several runs.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { buildDir, compiledPath } from '../harness/paths.ts';
import { median } from '../harness/stats.ts';
import { readCollectorSpans, type Span, traceFlags } from './collector-times.ts';
import { measureLists } from './list-devices.ts';
import type { Callback, DevicesRun } from './one-run.ts';

const count = Number(process.argv.slice(2).find((word) => !word.startsWith('--')) ?? 100_000);
console.log(JSON.stringify(await measureLists(8)));
const runs = [runOnce(), runOnce(), runOnce()] as const;
const { slow: _slow, spans: _spans, ...first } = runs[0];
for (const { reported, states, events, callbacks } of runs) {
  assert.deepEqual([reported, states, events, callbacks], [first.lost, first.lost, first.lost, first.callbacks]);
}
console.log(
  JSON.stringify({
    name: `one node dies, ${count} devices`,
    'devices lost': first.lost,
    'simulated ms to notice': first.detectionMs,
    'simulated ms to the last report': first.lastReportMs,
    'most events in a callback': first.eventsPerCallbackMax,
    responders: first.responders,
    'interest bytes for a device': first.rowBytes / count,
  }),
);
for (const phase of ['connect', 'kill']) {
  const timesOf = (slow: readonly Callback[], spans: readonly Span[]): Map<number, number> =>
    new Map(slow.filter((one) => one.phase === phase).map((one) => [one.number, msWithout(one, spans)]));
  const own = runs.map(({ slow, spans }) => timesOf(slow, spans));
  const numbers = new Set(own.flatMap((run) => Array.from(run.keys())));
  console.log(`${phase}: callbacks above 10 ms, and the longest`);
  show(phase, 'our code, median of each callback', [
    Array.from(numbers, (number) => median(own.map((run) => run.get(number) ?? 1))),
  ]);
  show(
    phase,
    'our code, each run',
    own.map((run) => Array.from(run.values())),
  );
  show(
    phase,
    'with garbage collection, each run',
    runs.map(({ slow }) => Array.from(timesOf(slow, []).values())),
  );
}

function runOnce(): DevicesRun & { readonly spans: readonly Span[] } {
  const trace = join(buildDir, 'devices-trace.json');
  const args = [...traceFlags(trace), compiledPath('bench/devices/one-run.ts'), String(count)];
  const run = JSON.parse(execFileSync(process.execPath, args, { encoding: 'utf8', maxBuffer: 2 ** 27 })) as DevicesRun;
  return { ...run, spans: readCollectorSpans(trace) };
}

/** CPU time includes other threads, and wall time includes other processes. So the smaller one is still an upper bound. */
function msWithout({ fromMs, toMs, cpuMs }: Callback, spans: readonly Span[]): number {
  const insideMs = spans.reduce((sum, [from, to]) => sum + Math.max(0, Math.min(to, toMs) - Math.max(from, fromMs)), 0);
  return Math.min(cpuMs, toMs - fromMs - insideMs);
}

function show(phase: string, title: string, lists: readonly (readonly number[])[]): void {
  if (process.argv.includes('--json')) {
    console.log(JSON.stringify({ phase, title, longestCallbackMs: Math.max(1, ...lists.flat()) }));
    return;
  }
  const texts = lists.map(
    (times) => `${times.filter((ms) => ms > 10).length} (${Math.max(1, ...times).toFixed(1)} ms)`,
  );
  console.log(`  ${title}: ${texts.join(', ')}`);
}
