/** Keeps the rows with the highest scores, without sorting all the others. */
export class TopRows<T> {
  /** The rows by descending score. Equal scores stay in insertion order. */
  readonly rows: T[] = [];
  readonly #scores: number[] = [];
  readonly #size: number;

  constructor(size: number) {
    this.#size = size;
  }

  add(row: T, score: number): void {
    const scores = this.#scores;
    let at = scores.length;
    while (at > 0 && (scores[at - 1] ?? 0) < score) at -= 1;
    if (at >= this.#size) return;
    scores.splice(at, 0, score);
    this.rows.splice(at, 0, row);
    if (scores.length <= this.#size) return;
    scores.pop();
    this.rows.pop();
  }
}
