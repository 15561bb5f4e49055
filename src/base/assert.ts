/** Throws when code of this program breaks a contract. Never use it for what a peer sent. */
export function assert(condition: boolean, expected: string): asserts condition {
  if (!condition) throw new TypeError(`Expected ${expected}`);
}

/** Holds the first invariant that has failed. */
export interface InvariantWatch {
  broken: Error | undefined;
}

let watch: InvariantWatch | undefined;

/**
 * Lets the simulator observe failed invariants. It replaces the previous watch, because one simulation runs at a time.
 */
export function watchInvariants(next: InvariantWatch): void {
  watch = next;
}

/**
 * An `assert` for the state of a protocol, which no caller, peer or disk can make fail. Drivers catch errors and retry,
 * so it also notifies the simulator. `assert` does not, because a simulated program may misuse an API and handle the
 * error.
 */
export function invariant(condition: boolean, expected: string): asserts condition {
  if (condition) return;
  const error = new TypeError(`Expected ${expected}`);
  if (watch !== undefined) watch.broken ??= error;
  throw error;
}

/** Returns a value that must be defined, and throws if it is `undefined`. */
export function must<T>(value: T | undefined, expected: string): T {
  if (value === undefined) throw new TypeError(`Expected ${expected}`);
  return value;
}

/** Marks a branch that the types exclude. */
export function unreachable(value: never): never {
  throw new TypeError(`Unreachable: ${String(value)}`);
}
