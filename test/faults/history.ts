/** What a writer was told. `refused` says that the write has not happened. */
export type Outcome =
  | { readonly result: 'confirmed'; readonly place?: number | undefined }
  | { readonly result: 'refused' | 'unknown'; readonly error: string };

/** A number that a workload holds. */
export interface Held {
  readonly id: number;
  /** Where it is, if the workload promises that this never changes. */
  readonly place?: number;
  /** A newer number stands in its place, so nobody can tell whether it was there. */
  readonly isReplaced?: boolean;
  /** What should have followed from it, and has not. */
  readonly lacks?: string;
}

/** What a workload promises besides keeping each confirmed write. */
export interface Promises {
  /** Every number that is held also arrives there. */
  readonly end?: string;
  /** A number may be held twice, and nothing need follow from one that was not confirmed. */
  readonly isAtLeastOnce?: true;
}

/** All that the writers and consumers of one workload have seen. */
export class History {
  readonly #promises: Promises;
  readonly #outcomes = new Map<number, Outcome>();
  readonly #arrived = new Set<number>();

  constructor(promises: Promises) {
    this.#promises = promises;
  }

  get confirmed(): number {
    return [...this.#outcomes.values()].filter(({ result }) => result === 'confirmed').length;
  }

  get lastId(): number {
    return this.#outcomes.size;
  }

  /** Gives the number of a new write. */
  begin(): number {
    this.#outcomes.set(this.lastId + 1, { result: 'unknown', error: 'no answer yet' });
    return this.lastId;
  }

  end(id: number, outcome: Outcome): void {
    this.#outcomes.set(id, outcome);
  }

  arrive(id: number): void {
    this.#arrived.add(id);
  }

  /** Each broken promise, if the workload holds these numbers at the end. */
  check(held: readonly Held[]): readonly string[] {
    const found = new Map<number, Held>();
    const faults: string[] = [];
    for (const one of held) {
      if (found.has(one.id) && !this.#promises.isAtLeastOnce) faults.push(`${one.id} is there twice`);
      if (!this.#outcomes.has(one.id)) faults.push(`${one.id} was never written`);
      found.set(one.id, one);
    }
    for (const [id, outcome] of this.#outcomes) {
      const fault = judge(outcome, found.get(id)) ?? this.#judgeEffects(outcome, found.get(id));
      if (fault !== undefined) faults.push(`${id} ${fault}`);
    }
    return faults;
  }

  /** The faults of `check` that no later event can mend, if a read has all that was confirmed before it. A consumer or an alarm may still come. */
  checkAtOnce(held: readonly Held[]): readonly string[] {
    const found = new Map(held.map((one) => [one.id, one]));
    return [...this.#outcomes].flatMap(([id, outcome]) => {
      const fault = judge(outcome, found.get(id));
      return fault === undefined ? [] : [`${id} ${fault}`];
    });
  }

  #judgeEffects({ result }: Outcome, held: Held | undefined): string | undefined {
    const { end, isAtLeastOnce } = this.#promises;
    if (held === undefined || (isAtLeastOnce && result !== 'confirmed')) return undefined;
    if (held.lacks !== undefined) return `has no ${held.lacks}`;
    return end === undefined || this.#arrived.has(held.id) ? undefined : `reached no ${end}`;
  }
}

function judge(outcome: Outcome, held: Held | undefined): string | undefined {
  if (outcome.result === 'refused' && held !== undefined && held.isReplaced !== true) {
    return `is there, but was refused: ${outcome.error}`;
  }
  if (outcome.result !== 'confirmed') return undefined;
  if (held === undefined) return 'was confirmed and is lost';
  return held.place === outcome.place ? undefined : `has moved from ${outcome.place} to ${held.place}`;
}
