/** One call of a history. Omit calls that certainly had no effect. */
export interface HistoryCall<Call> {
  readonly start: number;
  /** `Infinity` if the result is unknown: the call takes effect at any later time, or never. */
  readonly end: number;
  /** The input of the call, together with its result. */
  readonly call: Call;
}

/** The sequential specification: how a single, unreplicated object behaves. States are compared as strings. */
export interface SequentialModel<Call> {
  readonly initial: string;
  /** Returns the next state, or `undefined` if the call cannot have its result in this state. */
  step(state: string, call: Call): string | undefined;
}

/**
 * Searches for an order of the calls that respects real time and the model (Wing and Gong, 1993, with the cache of
 * Lowe, 2017). Give it the calls of one key at a time. `unknown`: the search ended after `statesMax` states.
 */
export function checkLinearizable<Call>(
  model: SequentialModel<Call>,
  history: readonly HistoryCall<Call>[],
  statesMax = 500_000,
): 'legal' | 'illegal' | 'unknown' {
  const calls = history
    .toSorted((left, right) => left.start - right.start)
    .map(({ start, end, call }, id) => ({ start, end, call, id }));
  const seen = new Set<string>();
  // All calls before the index `next` are already linearized, except those in `open`.
  const stack = [{ state: model.initial, next: 0, open: calls.slice(0, 0) }];
  for (let top = stack.pop(); top !== undefined; top = stack.pop()) {
    const { open } = top;
    let { next } = top;
    // A call can be linearized next only if it starts before every open call has ended. Add all such calls to `open`.
    let earliestEnd = Math.min(...open.map(({ end }) => end));
    for (let call = calls[next]; call !== undefined && call.start <= earliestEnd; call = calls[next]) {
      open.push(call);
      earliestEnd = Math.min(earliestEnd, call.end);
      next += 1;
    }
    // Only calls with an unknown result are left, if any, and those need not take effect.
    if (earliestEnd === Infinity) return 'legal';
    // Push the calls in descending order of their end, so that the one that ends first is popped and tried first.
    for (const chosen of open.toSorted((left, right) => (left.end > right.end ? -1 : 1))) {
      const state = model.step(top.state, chosen.call);
      if (state === undefined) continue;
      const remaining = open.filter((call) => call !== chosen);
      const key = `${next} ${remaining.map(({ id }) => id).join()} ${state}`;
      if (!seen.has(key)) stack.push({ state, next, open: remaining });
      seen.add(key);
    }
    if (seen.size > statesMax) return 'unknown';
  }
  return 'illegal';
}

/**
 * A call to one key. The empty string stands for a missing key. `refused` is a compare-and-set that found a value other
 * than `expected`.
 */
export type RegisterCall =
  | { readonly type: 'read'; readonly value: string }
  | { readonly type: 'write'; readonly value: string; readonly expected?: string }
  | { readonly type: 'refused'; readonly expected: string };

/** A register with compare-and-set. */
export const registerModel: SequentialModel<RegisterCall> = {
  initial: '',
  step: (state, call) => {
    if (call.type === 'read') return call.value === state ? state : undefined;
    if (call.type === 'refused') return call.expected === state ? undefined : state;
    return (call.expected ?? state) === state ? call.value : undefined;
  },
};
