/** Removes one listener. Calling it twice does nothing. */
export type Unlisten = () => void;

/** A list of listeners. One that is added or removed while they are called is so from the next event on. */
export class Listeners<T> {
  #listeners: readonly ((event: T) => void)[] = [];

  get size(): number {
    return this.#listeners.length;
  }

  add(listener: (event: T) => void): Unlisten {
    // With a wrapper for each, a function that is added twice is two listeners, which are removed one by one.
    const own = (event: T): void => listener(event);
    this.#listeners = [...this.#listeners, own];
    return () => {
      this.#listeners = this.#listeners.filter((other) => other !== own);
    };
  }

  /** Calls all listeners in order. One that throws is a fault of this program: the error reaches the caller. */
  tell(event: T): void {
    for (const listener of this.#listeners) listener(event);
  }

  /**
   * Calls all listeners in order, also after one has thrown, and passes each error to `onThrow`, which MUST NOT throw. For listeners of
   * the embedding program, whose faults must not disturb the caller.
   */
  tellEach(event: T, onThrow: (error: unknown) => void): void {
    for (const listener of this.#listeners) {
      try {
        const result: unknown = listener(event);
        // An async listener reports its error later.
        if (typeof result === 'object' && result !== null) Promise.resolve(result).catch(onThrow);
      } catch (error) {
        onThrow(error);
      }
    }
  }
}
