import { after, type CancelTimer, type Clock, setSharedTimer } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import type { HostResolver } from './host-resolver.ts';
import { findSystemCode } from './transport-errors.ts';

/**
 * Time for which a result is cached. It is short, because the system resolver reports no TTL, and a container can get a
 * new address at any time.
 */
const freshMs = 2000;
/** Delay after a failed lookup. It is short, because a container's name appears at about the time it starts. */
const retryMs = 500;
/** Longest time that a datagram waits for a lookup. A lookup cannot be cancelled, so a later result is still used. */
const deadlineMs = 2000;
/** Time for which a name must keep failing before a warning is logged. */
const warnAfterMs = 10_000;
/**
 * Maximum number of concurrent lookups. They share a small thread pool, and lookups for new connections must not queue
 * behind those for a whole cluster.
 */
const runningMax = 4;
/** Limits of the cached names, and of the waiters and addresses of each name. */
const namesMax = 4096;
const waitersMax = 8;
const addressesMax = 4;

export interface NameCacheDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly resolver: Pick<HostResolver, 'resolveHost'>;
  /** Whether the socket can send to an IP address, which depends on the IP version that it is bound to. */
  readonly canReach: (address: string) => boolean;
}

/** Receives the known addresses when a lookup has finished or timed out. */
type Waiter = (addresses: readonly string[]) => void;

interface Entry {
  readonly name: string;
  addresses: readonly string[];
  staleAt: number;
  /** Cancels the lookup's deadline. Set while a lookup is queued or running. */
  cancelDeadline: CancelTimer | undefined;
  /** Callbacks that wait for the lookup. `undefined` once it has finished or timed out. */
  waiters: Waiter[] | undefined;
  failingSince: number | undefined;
  hasWarned: boolean;
}

/**
 * DNS cache for the host names that a UDP socket sends to, such as those of other nodes for gossip. A name is resolved
 * only while it is in use, with at most one lookup at a time. If lookups fail, the last addresses stay in use, so that
 * a DNS outage does not split the cluster.
 */
export class NameCache {
  readonly #deps: NameCacheDeps;
  readonly #entries = new Map<string, Entry>();
  readonly #queue: Entry[] = [];
  #running = 0;
  #isClosed = false;

  constructor(deps: NameCacheDeps) {
    this.#deps = deps;
  }

  /** Returns the cached addresses, and starts a lookup if they are stale. */
  find(name: string): readonly string[] {
    const entry = this.#entries.get(name) ?? this.#add(name);
    if (entry === undefined) return [];
    if (this.#deps.clock.now() >= entry.staleAt) {
      // Start a lookup if none is pending. One that is pending but has no waiters is past its deadline, and counts as
      // another failure.
      if (entry.cancelDeadline === undefined) this.#startLookup(entry);
      else if (entry.waiters === undefined) this.#recordFailure(entry, 'no answer');
    }
    return entry.addresses;
  }

  /**
   * Calls `waiter` once, after the lookup that `find` has started. Returns false if there is no such lookup, or it has
   * too many waiters.
   */
  wait(name: string, waiter: Waiter): boolean {
    const waiters = this.#entries.get(name)?.waiters;
    if (waiters === undefined || waiters.length >= waitersMax) return false;
    waiters.push(waiter);
    return true;
  }

  /** Closes the cache. No waiter is called afterwards. */
  close(): void {
    this.#isClosed = true;
    for (const entry of this.#entries.values()) entry.cancelDeadline?.();
    this.#entries.clear();
    this.#queue.length = 0;
  }

  /** Adds an entry. A full cache evicts one without a pending lookup, and returns `undefined` if there is none. */
  #add(name: string): Entry | undefined {
    if (this.#entries.size >= namesMax) {
      const idle = [...this.#entries.values()].find((entry) => entry.cancelDeadline === undefined);
      if (idle === undefined) return undefined;
      this.#entries.delete(idle.name);
    }
    const entry: Entry = {
      name,
      addresses: [],
      staleAt: -Infinity,
      cancelDeadline: undefined,
      waiters: undefined,
      failingSince: undefined,
      hasWarned: false,
    };
    this.#entries.set(name, entry);
    return entry;
  }

  #startLookup(entry: Entry): void {
    const { clock } = this.#deps;
    entry.waiters = [];
    entry.cancelDeadline = setSharedTimer(clock, after(clock.now(), deadlineMs), () => {
      this.#recordFailure(entry, 'no answer');
      notifyWaiters(entry);
    });
    if (this.#running < runningMax) void this.#lookUp(entry);
    else this.#queue.push(entry);
  }

  /** Resolves one name, then starts the next queued lookup. Never rejects. */
  async #lookUp(entry: Entry): Promise<void> {
    const { clock, resolver, canReach } = this.#deps;
    let found: readonly string[] = [];
    let reason = 'no address of the IP version that this node listens on';
    this.#running += 1;
    try {
      found = [...new Set(await resolver.resolveHost(entry.name))].filter(canReach).slice(0, addressesMax);
    } catch (cause) {
      reason = findSystemCode(cause) ?? String(cause);
    }
    this.#running -= 1;
    if (this.#isClosed) return;
    entry.cancelDeadline?.();
    entry.cancelDeadline = undefined;
    entry.staleAt = clock.now() + (found.length > 0 ? freshMs : retryMs);
    if (found.length > 0) {
      entry.addresses = found;
      entry.failingSince = undefined;
      entry.hasWarned = false;
    } else this.#recordFailure(entry, reason);
    notifyWaiters(entry);
    const next = this.#queue.shift();
    if (next !== undefined) void this.#lookUp(next);
  }

  #recordFailure(entry: Entry, reason: string): void {
    const now = this.#deps.clock.now();
    entry.failingSince ??= now;
    if (entry.hasWarned || now - entry.failingSince < warnAfterMs) return;
    entry.hasWarned = true;
    this.#deps.logger.warn(unresolvedMessage, { host: entry.name, reason });
  }
}

const unresolvedMessage =
  'the host name of a node does not resolve, so gossip may not reach it: if that node runs, check its option advertise and the DNS of this machine';

function notifyWaiters(entry: Entry): void {
  const waiters = entry.waiters ?? [];
  entry.waiters = undefined;
  for (const waiter of waiters) waiter(entry.addresses);
}
