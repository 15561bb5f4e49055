import { after, type CancelTimer } from '../../../base/clock.js';
import { ClusterError } from '../../../base/errors.js';
import { askStatus } from './ask-status.js';
import type { VoterDeps } from './voter-deps.js';

/** A node waits for the dials that begin this soon after its start. A later one would make a node unready that serves already. */
const waitingMs = 10_000;
/** A host name may lead to the machine of the last start for some time. So an address without an answer is dialed again for this long. */
const redialingMs = 60_000;
const redialMs = 2000;

/** Finds out which node has the address of a voter. The list may have host names, and the members other addresses. */
export class AddressOwners {
  readonly #deps: Pick<VoterDeps, 'clock' | 'dial'>;
  readonly #startedAt: number;
  /** The name of the node at each address of the last check; `undefined` until another node has answered. */
  readonly #nodes = new Map<string, string | undefined>();
  readonly #awaited = new Set<string>();
  readonly #redials = new Map<string, CancelTimer>();
  #isStopped = false;

  /** `dial` is that of the `RegistryServer`, which notes each address that leads to this node itself. */
  constructor(deps: Pick<VoterDeps, 'clock' | 'dial'>) {
    this.#deps = deps;
    this.#startedAt = deps.clock.now();
  }

  /** The first dial of this address has not ended, so it may be one of this node. */
  isAwaited(address: string): boolean {
    return this.#awaited.has(address);
  }

  findNode(address: string): string | undefined {
    return this.#nodes.get(address);
  }

  /** Dials the addresses that are new and that no member has, and forgets those that are missing now. */
  check(addresses: readonly string[], members: readonly { readonly name: string; readonly address: string }[]): void {
    if (this.#isStopped) return;
    for (const known of this.#nodes.keys()) if (!addresses.includes(known)) this.#nodes.delete(known);
    for (const address of addresses) {
      if (this.#nodes.has(address)) continue;
      const member = members.find((one) => one.address === address);
      this.#nodes.set(address, member?.name);
      if (member !== undefined) continue;
      if (this.#deps.clock.now() - this.#startedAt < waitingMs) this.#awaited.add(address);
      void this.#ask(address);
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#redials.values()) cancel();
  }

  async #ask(address: string): Promise<void> {
    const { clock } = this.#deps;
    const status = await askStatus(this.#deps, address);
    this.#awaited.delete(address);
    this.#redials.get(address)?.();
    this.#redials.delete(address);
    if (this.#isStopped || !this.#nodes.has(address)) return;
    if (!(status instanceof ClusterError)) this.#nodes.set(address, status.node);
    else if (status.code !== 'name-taken' && clock.now() - this.#startedAt < redialingMs) {
      this.#redials.set(
        address,
        clock.setTimer(after(clock.now(), redialMs), () => void this.#ask(address)),
      );
    }
  }
}
