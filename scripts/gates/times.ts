import type { Stage } from './gate.ts';

/** When a gate ran. */
export interface Span {
  readonly gate: string;
  readonly startSeconds: number;
  readonly endSeconds: number;
}

/** One line for each stage that ran: its duration, and the sum for each kind of gate. Gates run side by side, so the sums add up to more. */
export function describeTimes(stages: readonly Stage[], spans: readonly Span[]): string[] {
  return stages.flatMap(({ gates }, at) => {
    const own = spans.filter(({ gate }) => gates.some(({ name }) => name === gate));
    if (own.length === 0) return [];
    const sums = new Map<string, number>();
    for (const { gate, startSeconds, endSeconds } of own) {
      const kind = gate.replace(/\/.*/, '');
      sums.set(kind, (sums.get(kind) ?? 0) + endSeconds - startSeconds);
    }
    const seconds = Math.max(...own.map((one) => one.endSeconds)) - Math.min(...own.map((one) => one.startSeconds));
    const kinds = Array.from(sums, ([kind, sum]) => `${kind} ${sum.toFixed(0)} s`);
    return `stage ${at + 1} took ${seconds.toFixed(0)} s: ${kinds.join(', ')}`;
  });
}
