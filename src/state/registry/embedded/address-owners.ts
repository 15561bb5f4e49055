import { after, type CancelTimer } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { fetchStatus } from './fetch-status.ts';
import type { VoterDeps } from './voter-deps.ts';

/**
 * Only dials that begin this soon after startup delay the node's readiness. A later dial would mark a node as not ready
 * while it is already serving.
 */
const startupWindowMs = 10_000;
/**
 * How long after startup an unresponsive address is redialed. After a restart, a host name may still resolve to the
 * previous machine for a while.
 */
const redialWindowMs = 60_000;
const redialMs = 2000;

/**
 * Finds out which node is behind each address in the voter list of the embedded registry. A node that has lost its disk
 * needs this to notice that it is listed as a voter, and to delay its readiness until it votes again. Comparing
 * addresses is not enough, because the list may use host names while members announce other addresses. So such an
 * address is dialed. If it leads back to this node, the dial fails with `name-taken`.
 */
export class AddressOwners {
  readonly #deps: Pick<VoterDeps, 'clock' | 'dial'>;
  readonly #startedAt: number;
  /** Node name for each address of the last `check`. It is `undefined` until another node has responded there. */
  readonly #nodes = new Map<string, string | undefined>();
  readonly #firstDialPending = new Set<string>();
  readonly #redials = new Map<string, CancelTimer>();
  #isStopped = false;

  /** `dial` must be that of the `RegistryServer`, which records each address that leads back to this node. */
  constructor(deps: Pick<VoterDeps, 'clock' | 'dial'>) {
    this.#deps = deps;
    this.#startedAt = deps.clock.now();
  }

  /** Whether the first dial of `address` is still pending, so that it may yet turn out to be this node's own. */
  isAwaited(address: string): boolean {
    return this.#firstDialPending.has(address);
  }

  findNode(address: string): string | undefined {
    return this.#nodes.get(address);
  }

  /** Dials each new address that no member announces, and forgets the addresses that are no longer listed. */
  check(addresses: readonly string[], members: readonly { readonly name: string; readonly address: string }[]): void {
    if (this.#isStopped) return;
    for (const address of this.#nodes.keys()) if (!addresses.includes(address)) this.#nodes.delete(address);
    for (const address of addresses) {
      if (this.#nodes.has(address)) continue;
      const member = members.find((one) => one.address === address);
      this.#nodes.set(address, member?.name);
      if (member !== undefined) continue;
      if (this.#deps.clock.now() - this.#startedAt < startupWindowMs) this.#firstDialPending.add(address);
      void this.#resolve(address);
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#redials.values()) cancel();
  }

  async #resolve(address: string): Promise<void> {
    const { clock } = this.#deps;
    const status = await fetchStatus(this.#deps, address);
    this.#firstDialPending.delete(address);
    this.#redials.get(address)?.();
    this.#redials.delete(address);
    if (this.#isStopped || !this.#nodes.has(address)) return;
    if (!(status instanceof ClusterError)) this.#nodes.set(address, status.node);
    else if (status.code !== 'name-taken' && clock.now() - this.#startedAt < redialWindowMs) {
      this.#redials.set(
        address,
        clock.setTimer(after(clock.now(), redialMs), () => void this.#resolve(address)),
      );
    }
  }
}
