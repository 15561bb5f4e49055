import { after } from '../../../core/clock.js';
import { readField } from '../../../core/errors.js';
import type { RegistryLock } from '../../../state/registry/api.js';
import type { ClusterNode } from '../../../node/cluster-node.js';

/**
 * This node's part in choosing one node. The chosen node goes on until it learns of another one, also without a majority of the registry: to
 * read a device twice is better than not to read it.
 */
export class Candidacy {
  readonly #node: ClusterNode;
  readonly #name: string;
  readonly #stopped = new AbortController();
  readonly #watch: { unsubscribe(): void };
  #lock: RegistryLock | undefined;
  #isChosen = false;

  constructor(node: ClusterNode, name: string, onChange: () => Promise<void>) {
    this.#node = node;
    this.#name = name;
    this.#watch = node.registry.leader$(name).subscribe({
      next: (leader) => {
        if (leader === undefined || this.#isChosen === (leader.value === node.name)) return;
        this.#isChosen = !this.#isChosen;
        onChange().catch((error: unknown) => this.#report(error));
      },
      error: (error) => this.#report(error),
    });
    void this.#stand();
  }

  get isChosen(): boolean {
    return this.#isChosen;
  }

  stop(): void {
    this.#stopped.abort();
    this.#watch.unsubscribe();
    void this.#lock?.release();
  }

  async #stand(): Promise<void> {
    const { registry, parts, name } = this.#node;
    const { signal } = this.#stopped;
    const again = (): void => void parts.clock.setTimer(after(parts.clock.now(), 1000), () => void this.#stand());
    try {
      signal.throwIfAborted();
      this.#lock = await registry.elect(this.#name, name, { signal });
      if (signal.aborted) await this.#lock.release();
      else if (this.#lock.lost.aborted) again();
      else this.#lock.lost.addEventListener('abort', again);
    } catch (error) {
      this.#report(error);
      if (!signal.aborted) again();
    }
  }

  #report(error: unknown): void {
    if (this.#stopped.signal.aborted || readField(error, 'code') === 'stopped') return;
    this.#node.parts.logger.error('choosing the node of a listener failed', { election: this.#name, error });
  }
}
