/** Where reading begins, in a form that can be sent. */
export type StartPoint =
  | { readonly kind: 'start' }
  | { readonly kind: 'new' }
  | { readonly kind: 'sequence'; readonly sequence: number }
  | { readonly kind: 'time'; readonly timeMs: number };

/** Converts the option `from`, whose parts `startField` has checked. */
export function toStartPoint(
  from: 'start' | 'new' | { readonly sequence?: number; readonly time?: number },
): StartPoint {
  if (typeof from === 'string') return { kind: from };
  const { sequence, time: timeMs } = from;
  if (sequence !== undefined && timeMs === undefined) return { kind: 'sequence', sequence: Math.max(1, sequence) };
  if (timeMs !== undefined && sequence === undefined) return { kind: 'time', timeMs };
  throw new Error('give either sequence or time');
}
