/** Runs a task after all earlier tasks have settled. */
export type Serializer = <T>(task: () => Promise<T>) => Promise<T>;

/** Returns a function that runs tasks one after the other. A task that fails does not stop the later ones. */
export function createSerializer(): Serializer {
  let last: Promise<unknown> = Promise.resolve();
  return (task) => {
    const result = last.then(task);
    last = Promise.allSettled([result]);
    return result;
  };
}

/**
 * Like `createSerializer`, but round-robin among owners. The next task of an owner waits for at most one task of each
 * other owner.
 */
export function createFairSerializer(): <T>(owner: string | undefined, task: () => Promise<T>) => Promise<T> {
  const serialize = createSerializer();
  const lastByOwner = new Map<string | undefined, Promise<unknown>>();
  return (owner, task) => {
    const result = lastByOwner.get(owner)?.then(() => serialize(task)) ?? serialize(task);
    const last: Promise<unknown> = Promise.allSettled([result]).then(
      () => lastByOwner.get(owner) === last && lastByOwner.delete(owner),
    );
    lastByOwner.set(owner, last);
    return result;
  };
}
