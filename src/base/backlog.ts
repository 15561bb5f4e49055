import { ClusterError } from './errors.js';

/** Counts the size of the work that each owner has waiting. */
export class Backlog {
  readonly #sizes = new Map<string, number>();
  readonly #refusal: string;

  /** `refusal` is the message for an owner that has too much. */
  constructor(refusal: string) {
    this.#refusal = refusal;
  }

  /** Counts work until the returned function is called, once. Throws `overloaded` beyond `most`, unless the owner has no other work. */
  add(owner: string, size: number, most: number): () => void {
    const before = this.#sizes.get(owner) ?? 0;
    if (before > 0 && before + size > most) throw new ClusterError('overloaded', this.#refusal);
    this.#sizes.set(owner, before + size);
    return () => {
      const left = (this.#sizes.get(owner) ?? 0) - size;
      if (left > 0) this.#sizes.set(owner, left);
      else this.#sizes.delete(owner);
    };
  }
}
