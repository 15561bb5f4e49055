import type { Held } from './workloads.js';

/** What a writer was told. `refused` says that the write has not happened. */
export type Outcome =
  | { readonly result: 'confirmed'; readonly place?: number | undefined }
  | { readonly result: 'refused' | 'unknown'; readonly error: string };

/** All that the writers and consumers of one workload have seen. */
export class History {
  readonly #outcomes = new Map<number, Outcome>();
  readonly #consumed = new Set<number>();
  #ids = 0;

  get confirmed(): number {
    return [...this.#outcomes.values()].filter(({ result }) => result === 'confirmed').length;
  }

  /** Gives the number of a new write. */
  begin(): number {
    this.#ids += 1;
    this.#outcomes.set(this.#ids, { result: 'unknown', error: 'no answer yet' });
    return this.#ids;
  }

  end(id: number, outcome: Outcome): void {
    this.#outcomes.set(id, outcome);
  }

  consume(id: number): void {
    this.#consumed.add(id);
  }

  /** Each broken promise, if the workload holds these numbers at the end. */
  check(held: readonly Held[], hasConsumer: boolean): readonly string[] {
    const found = new Map<number, Held>();
    const faults: string[] = [];
    for (const one of held) {
      if (found.has(one.id)) faults.push(`${one.id} is there twice`);
      if (!this.#outcomes.has(one.id)) faults.push(`${one.id} was never written`);
      found.set(one.id, one);
    }
    for (const [id, outcome] of this.#outcomes) {
      const fault = judge(outcome, found.get(id));
      if (fault !== undefined) faults.push(`${id} ${fault}`);
      else if (hasConsumer && found.has(id) && !this.#consumed.has(id)) faults.push(`${id} reached no consumer`);
    }
    return faults;
  }
}

function judge(outcome: Outcome, held: Held | undefined): string | undefined {
  if (outcome.result === 'refused' && held !== undefined) return `is there, but was refused: ${outcome.error}`;
  if (outcome.result !== 'confirmed') return undefined;
  if (held === undefined) return 'was confirmed and is lost';
  return held.place === outcome.place ? undefined : `has moved from ${outcome.place} to ${held.place}`;
}
