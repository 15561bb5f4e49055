/**
 * The object through which the producer of `fromCredit` sends items. After the end of the stream its methods do
 * nothing.
 */
export interface CreditRequest<T> {
  /** Sets the function that is called when the reader wants more items, with the number of additional items. */
  onCredit(listener: (count: number) => void): void;
  /** Sends one item. Sending more than the reader wants ends the stream with `overflow`. */
  next(item: T): void;
  complete(): void;
  fail(error: unknown): void;
  /** Aborted when the reader wants no more items. */
  readonly signal: AbortSignal;
}

/** A source that produces items only when the reader wants them. `fromCredit` makes it. */
export interface CreditSource<T> {
  readonly kind: 'credit';
  readonly produce: (request: CreditRequest<T>) => void;
}
