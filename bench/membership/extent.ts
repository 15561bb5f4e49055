/** How much is run. */
export interface Extent {
  readonly full: boolean;
  readonly smoke: boolean;
  /** Overrides how many seeds each case takes. */
  readonly seeds: number | undefined;
  /** The one size that `join` and `crash` run, instead of all. */
  readonly nodes: number | undefined;
}
