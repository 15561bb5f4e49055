/** One call of an effect: its name and its arguments. */
export type RecordedCall = readonly [name: string, ...args: unknown[]];

/** Effects that record what a state machine requests. */
export interface Recorder<E> {
  /** The recording implementation of the effects. Pass it to the state machine as `out`. */
  readonly effects: E;
  /** All calls since the last `take`, in order. */
  readonly calls: readonly RecordedCall[];
  /** Returns the calls and forgets them. */
  take(): readonly RecordedCall[];
}

/** The names of an interface's methods. */
export type MethodName<E> = {
  [K in keyof E]: E[K] extends (...args: never[]) => unknown ? K & string : never;
}[keyof E];

/**
 * Records the effects of a state machine, to compare them with `deepEqual`. Bytes are copied at the call. Effects
 * that return something get their result from `answers`, which is called with the same arguments.
 */
export function recordEffects<E extends object>(
  names: readonly MethodName<E>[],
  answers: Partial<E> = {},
): Recorder<E> {
  let calls: RecordedCall[] = [];
  const methods = names.map((name) => {
    const implementation: unknown = answers[name];
    return [
      name,
      (...args: unknown[]): unknown => {
        calls.push([name, ...args.map(snapshot)]);
        return typeof implementation === 'function' ? implementation(...args) : undefined;
      },
    ] as const;
  });
  return {
    effects: Object.fromEntries(methods) as E,
    get calls() {
      return calls;
    },
    take: () => {
      const taken = calls;
      calls = [];
      return taken;
    },
  };
}

function snapshot(argument: unknown): unknown {
  // Copy into a plain `Uint8Array`, so that `deepEqual` compares only the content.
  return argument instanceof Uint8Array ? new Uint8Array(argument) : argument;
}
