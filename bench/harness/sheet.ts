/** The result lines of a bench that starts its systems itself. */
import { describeMachine, figureLine, type Line, type Machine } from './lines.ts';

/** Collects lines, all with the commit and the machine at its creation. */
export class Sheet {
  readonly #bench: string;
  readonly #machine: Machine;
  readonly #lines: Line[] = [];

  constructor(bench: string, method?: string) {
    this.#bench = bench;
    this.#machine = describeMachine(method);
  }

  get lines(): readonly Line[] {
    return this.#lines;
  }

  /** A figure is a number, or a list with its value in each round. `rounds` is 0 where the bench does not say of how many its figures are. */
  addFigures(
    name: string,
    peer: string,
    figures: Readonly<Record<string, number | readonly number[]>>,
    rounds: number,
  ): void {
    const subject = { bench: this.#bench, case: name, peer, payload: '', concurrency: 1 };
    const samples = Object.entries(figures).flatMap(([figure, values]) =>
      [values].flat().map((value) => ({ figures: { [figure]: value } })),
    );
    this.#lines.push({ ...figureLine(this.#machine, subject, samples), rounds });
  }

  addAbsent(kind: 'skipped' | 'failed', name: string, peer: string, why: string): void {
    this.#lines.push({ kind, bench: this.#bench, case: name, peer, why, ...this.#machine });
  }

  addGoal(name: string, metric: string, value: number, bound: { atLeast: number } | { atMost: number }): void {
    const [target, met] =
      'atLeast' in bound ? [bound.atLeast, value >= bound.atLeast] : [bound.atMost, value <= bound.atMost];
    this.#lines.push({ kind: 'goal', bench: this.#bench, case: name, metric, value, target, met, ...this.#machine });
  }
}
