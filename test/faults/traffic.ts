import { setTimeout as pause } from 'node:timers/promises';
import { errorText } from '../../src/core/errors.js';
import { History, type Outcome } from './history.js';
import type { NodeProcess } from './node-process.js';
import type { Held, WorkloadName } from './workloads.js';

const pauseMs = 100;
/** Writers of one workload on one node. While one waits for a failed node, the others reach other keys. */
const writersPerNode = 2;

/** The paced writers of one workload on all nodes. */
export class Traffic {
  readonly name: WorkloadName;
  readonly history = new History();
  /** Writes that each node has had confirmed in a row. */
  readonly #streaks = new Map<NodeProcess, number>();
  #lastError = '';
  #writers: readonly Promise<void>[] = [];
  #isWriting = false;

  constructor(name: WorkloadName) {
    this.name = name;
  }

  start(nodes: readonly NodeProcess[]): void {
    this.#isWriting = true;
    for (const node of nodes) this.#streaks.set(node, 0);
    this.#writers = nodes.flatMap((node) => Array.from({ length: writersPerNode }, () => this.#write(node)));
  }

  /** From now on, `findStall` counts from zero. */
  mark(): void {
    for (const node of this.#streaks.keys()) this.#streaks.set(node, 0);
  }

  /** Names a node that has not had this many writes confirmed in a row since `mark`. */
  findStall(writes: number): string | undefined {
    const [node] = [...this.#streaks].find(([, streak]) => streak < writes) ?? [];
    return node && `${this.name} does not work on ${node.machine.name}; its last error: ${this.#lastError}`;
  }

  async stop(): Promise<void> {
    this.#isWriting = false;
    await Promise.all(this.#writers);
  }

  /** The first broken promises in what a node reads. */
  async check(node: NodeProcess): Promise<string | undefined> {
    const faults = await node.ask<readonly Held[]>('read', this.name).then(
      (held) => this.history.check(held, this.name.includes('stream')),
      (error: unknown) => [errorText(error)],
    );
    if (faults.length === 0) return undefined;
    return `${this.name}, read on ${node.machine.name}, has ${faults.length} faults: ${faults.slice(0, 5).join('; ')}`;
  }

  async #write(node: NodeProcess): Promise<void> {
    while (this.#isWriting) {
      await pause(pauseMs);
      if (!node.isRunning) continue;
      const id = this.history.begin();
      const outcome = await node
        .ask<Outcome>('write', { name: this.name, id })
        .catch((error: unknown): Outcome => ({ result: 'unknown', error: errorText(error) }));
      this.history.end(id, outcome);
      if (outcome.result !== 'confirmed') this.#lastError = outcome.error;
      this.#streaks.set(node, outcome.result === 'confirmed' ? (this.#streaks.get(node) ?? 0) + 1 : 0);
    }
  }
}
