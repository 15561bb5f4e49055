/** Removes one listener. Calling it twice does nothing. */
export type Unlisten = () => void;

/** A list of listeners. Adding or removing one while they are being called takes effect from the next event. */
export class Listeners<T> {
  #listeners: readonly ((event: T) => void)[] = [];

  get size(): number {
    return this.#listeners.length;
  }

  add(listener: (event: T) => void): Unlisten {
    // Wrap the listener, so that a function that is added twice counts as two listeners, which are removed separately.
    const wrapper = (event: T): void => listener(event);
    this.#listeners = [...this.#listeners, wrapper];
    return () => {
      this.#listeners = this.#listeners.filter((other) => other !== wrapper);
    };
  }

  /**
   * Calls all listeners in order. A listener that throws is a bug in our own code, and the error reaches the caller.
   */
  tell(event: T): void {
    for (const listener of this.#listeners) listener(event);
  }

  /**
   * Calls all listeners in order, even after one has thrown, and passes each error to `onThrow`, which MUST NOT throw.
   * For listeners of the embedding program, whose errors must not disturb the caller.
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
