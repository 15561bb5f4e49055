import { after } from '../../../base/clock.ts';
import { readField } from '../../../base/errors.ts';
import type { RegistryLock } from '../../../state/registry/api.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import type { Registry } from '../../../state/registry/api.ts';
import { registry as registryFeature } from '../../../state/registry/feature.ts';

/**
 * This node's participation in the election of the one node that runs a listener. It is used for listeners that connect
 * out, such as a Modbus poller, where every node would otherwise read the same devices. `onChange` is called when
 * `isChosen` changes.
 *
 * The elected node continues until it learns of another leader, even while the registry has no majority: reading a
 * device twice is better than not reading it.
 */
export class Candidacy {
  readonly #node: HostNode;
  readonly #registry: Registry;
  readonly #name: string;
  readonly #stopped = new AbortController();
  readonly #watch: { unsubscribe(): void };
  #lock: RegistryLock | undefined;
  #isChosen = false;

  constructor(node: HostNode, name: string, onChange: () => Promise<void>) {
    this.#node = node;
    this.#registry = hostOf(node).api(registryFeature);
    this.#name = name;
    this.#watch = this.#registry.leader$(name).subscribe({
      next: (leader) => {
        if (leader === undefined || this.#isChosen === (leader.value === node.name)) return;
        this.#isChosen = !this.#isChosen;
        onChange().catch((error: unknown) => this.#report(error));
      },
      error: (error) => this.#report(error),
    });
    void this.#campaign();
  }

  get isChosen(): boolean {
    return this.#isChosen;
  }

  stop(): void {
    this.#stopped.abort();
    this.#watch.unsubscribe();
    void this.#lock?.release();
  }

  /** Campaigns for the leadership, and campaigns again a second after an error or after losing it. */
  async #campaign(): Promise<void> {
    const { parts, name } = this.#node;
    const registry = this.#registry;
    const { signal } = this.#stopped;
    const retryLater = (): void =>
      void parts.clock.setTimer(after(parts.clock.now(), 1000), () => void this.#campaign());
    try {
      signal.throwIfAborted();
      this.#lock = await registry.elect(this.#name, name, { signal });
      if (signal.aborted) await this.#lock.release();
      else if (this.#lock.lost.aborted) retryLater();
      else this.#lock.lost.addEventListener('abort', retryLater);
    } catch (error) {
      this.#report(error);
      if (!signal.aborted) retryLater();
    }
  }

  #report(error: unknown): void {
    if (this.#stopped.signal.aborted || readField(error, 'code') === 'stopped') return;
    this.#node.parts.logger.error('choosing the node of a listener failed', { election: this.#name, error });
  }
}
