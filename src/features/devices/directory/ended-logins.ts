import type { Links } from '../../../cluster/link/api.ts';
import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { Logger } from '../../../base/logger.ts';
import { every } from '../../../base/time/every.ts';
import type { LoginRevocation, Holders } from './holders.ts';

export interface EndedLoginsDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly links: Pick<Links, 'listen'>;
  readonly holders: Pick<Holders, 'endedSince'>;
  /** Called for a revocation that this node had missed, to end the device's logins. */
  readonly onMissed: (ended: LoginRevocation) => void;
}

/**
 * The latest login revocation of each device. When a device is removed, disabled or given a new secret, all nodes are
 * notified to close its connections. Every node stores the revocations that it has received, and fetches those of a
 * peer whenever their link comes up. A node that was unreachable thus catches up, even if the node that issued the
 * revocation has gone in the meantime.
 */
export class EndedLogins {
  readonly #deps: EndedLoginsDeps;
  readonly #latestByDevice = new BoundedMap<string, LoginRevocation>(devicesMax);
  /** Nodes to query, each with the deadline for retries. */
  readonly #nodesToQuery = new Map<string, MonotonicMs>();
  /** Start time of this node. None of its connections is older, so earlier revocations do not matter. */
  readonly #sinceMs: number;
  readonly #unlisten: Unlisten;
  #cancel: CancelTimer | undefined;
  #isStopped = false;

  constructor(deps: EndedLoginsDeps) {
    this.#deps = deps;
    this.#sinceMs = deps.clock.wallMs();
    this.#unlisten = deps.links.listen(({ kind, link: { peer } }) => {
      if (kind === 'up' && peer.role === 'peer') this.#schedule(peer.name, after(deps.clock.now(), retryWindowMs));
    });
  }

  /** Records a revocation, and returns whether it is new to this node. */
  add(ended: LoginRevocation): boolean {
    const isNew = ended.atMs > (this.#latestByDevice.get(ended.name)?.atMs ?? -Infinity);
    if (isNew) this.#latestByDevice.set(ended.name, ended);
    return isNew;
  }

  since(sinceMs: number): readonly LoginRevocation[] {
    return Array.from(this.#latestByDevice, ([, ended]) => ended).filter(({ atMs }) => atMs >= sinceMs);
  }

  stop(): void {
    this.#isStopped = true;
    this.#unlisten();
    this.#cancel?.();
  }

  #schedule(node: string, until: MonotonicMs): void {
    if (this.#isStopped || this.#deps.clock.now() >= until) return;
    this.#nodesToQuery.set(node, until);
    this.#cancel ??= every(this.#deps.clock, periodMs, () => this.#queryAll());
  }

  #queryAll(): void {
    const due = [...this.#nodesToQuery];
    this.#nodesToQuery.clear();
    this.#cancel?.();
    this.#cancel = undefined;
    for (const [node, until] of due) void this.#queryNode(node, until);
  }

  async #queryNode(node: string, until: MonotonicMs): Promise<void> {
    const { holders, logger, onMissed } = this.#deps;
    const all = await holders.endedSince(node, this.#sinceMs - clockErrorMs).catch((error: unknown) => {
      logger.debug('a node has not said which logins of devices have ended', { node, error });
    });
    // Retry, because a peer's services become known shortly after its link.
    if (all === undefined) {
      this.#schedule(node, until);
      return;
    }
    for (const ended of all) if (this.add(ended)) onMissed(ended);
  }
}

const devicesMax = 100_000;
const periodMs = 500;
const retryWindowMs = 60_000;
/** Allowance for the difference between the clocks of two nodes. */
const clockErrorMs = 60_000;
