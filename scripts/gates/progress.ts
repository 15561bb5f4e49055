import { appendFileSync, existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import type { Counts } from './gate.ts';

/** A gate that has passed. */
export interface Pass {
  readonly gate: string;
  /** The state of the checkout when its run began. */
  readonly commit: string;
  readonly counts: Counts;
}

/** The gates that have passed, in a file with one line for each. So a run that was ended can go on where it was. */
export class Progress {
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
    mkdirSync(dirname(path), { recursive: true });
  }

  /** The passes that are not forgotten, by the name of their gate. */
  read(): ReadonlyMap<string, Pass> {
    const lines = existsSync(this.#path) ? readFileSync(this.#path, 'utf8').split('\n').filter(Boolean) : [];
    return new Map(lines.map((line) => JSON.parse(line) as Pass).map((pass) => [pass.gate, pass]));
  }

  add(pass: Pass): void {
    appendFileSync(this.#path, `${JSON.stringify(pass)}\n`);
  }

  /** Forgets the passes of gates that are about to run again, so that a failure does not leave an earlier pass behind. */
  forget(gates: readonly string[]): void {
    const kept = [...this.read().values()].filter(({ gate }) => !gates.includes(gate));
    rmSync(this.#path, { force: true });
    for (const pass of kept) this.add(pass);
  }
}
