/** When V8's garbage collector worked on the main thread. Only a trace has its marking steps; a `PerformanceObserver` does not see them. */
import { readFileSync } from 'node:fs';

/** From and to, in milliseconds of `process.hrtime`. */
export type Span = [fromMs: number, toMs: number];

interface TraceEvent {
  readonly tid: number;
  readonly name: string;
  readonly ts: number;
  readonly dur?: number;
}

/** Flags that make Node.js write the trace. */
export function traceFlags(file: string): readonly string[] {
  return ['--trace-event-categories', 'v8,disabled-by-default-v8.gc', '--trace-event-file-pattern', file];
}

/** The spans do not overlap. */
export function readCollectorSpans(file: string): readonly Span[] {
  const { traceEvents } = JSON.parse(readFileSync(file, 'utf8')) as { traceEvents: readonly TraceEvent[] };
  const mainThread = traceEvents.find(({ name }) => name === 'V8.GCScavenger')?.tid;
  const events = traceEvents.filter(
    ({ tid, name }) => tid === mainThread && /^V8\.(?:GC|ExternalMemoryPressure)/.test(name),
  );
  const spans: Span[] = [];
  for (const { ts, dur = 0 } of events.toSorted((one, other) => one.ts - other.ts)) {
    const last = spans.at(-1);
    if (last !== undefined && ts / 1000 <= last[1]) last[1] = Math.max(last[1], (ts + dur) / 1000);
    else spans.push([ts / 1000, (ts + dur) / 1000]);
  }
  return spans;
}
