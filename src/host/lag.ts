/** How far a rule, bridge, history, consumer or job is behind. */
export interface Lag {
  readonly kind: 'rule' | 'bridge' | 'history' | 'consumer' | 'job';
  /** For a consumer: its name, ` of ` and the name of its stream. */
  readonly name: string;
  /**
   * The events that it has not finished. For a rule these are its backlog, and the outputs whose actions have not
   * ended. For a job they are its waiting runs.
   */
  readonly waiting: number;
  /** The age of the oldest waiting event; 0 if it cannot be read. */
  readonly oldestMs: number;
}

/** Sums the lags with the same kind and name, which several nodes can report. The result is sorted oldest first. */
export function mergeLags(lags: readonly Lag[]): readonly Lag[] {
  const merged = new Map<string, Lag>();
  for (const lag of lags) {
    const id = `${lag.kind} ${lag.name}`;
    const { waiting = 0, oldestMs = 0 } = merged.get(id) ?? {};
    merged.set(id, { ...lag, waiting: waiting + lag.waiting, oldestMs: Math.max(oldestMs, lag.oldestMs) });
  }
  return [...merged.values()].toSorted((left, right) => right.oldestMs - left.oldestMs);
}
