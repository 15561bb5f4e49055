import { Breaker, type BreakerOptions } from '../machine/breaker.ts';
import { updateLatency } from '../machine/balance.ts';
import type { MonotonicMs } from '../../../base/clock.ts';
import type { Link } from '../../link/api.ts';
import type { ServiceInstance } from '../api.ts';
import type { SelectCandidate } from '../call-fields.ts';
import type { FoundRoute } from '../serving/route-cache.ts';

/** The limits at which this node stops calling a method of an instance. */
export interface TargetLimits {
  readonly breaker: BreakerOptions;
  /** Maximum number of pending calls. When all instances have reached it, calls fail as `overloaded`. */
  readonly inFlightMax: number;
}

/**
 * A route (service, instance and method) on one link, the connection to one peer. The metadata of calls refers to it by
 * `number`. The number 0 means that the peer's table is full, so each call must spell out the route.
 */
export interface TargetRoute {
  readonly link: Link;
  readonly number: number;
  /** True once the peer has responded to a call that spelled out the route. Later calls send only the number. */
  isKnownToPeer: boolean;
  /** The remaining time that is encoded in `cachedMetadata`. It is the same for most calls of a client. */
  cachedRemainingMs: number;
  /** The metadata of the last call that was not nested in another and had no headers, for reuse. */
  cachedMetadata: Uint8Array | undefined;
}

/**
 * One method of one instance (a registration of a service on a node), with this node's statistics about it, for load
 * balancing and the circuit breaker.
 */
export class Target implements SelectCandidate {
  readonly instance: ServiceInstance;
  readonly isLocal: boolean;
  readonly #limits: TargetLimits;
  readonly #breaker: Breaker;
  /** The link to its node; `undefined` without a link, and for this node itself. */
  link: Link | undefined;
  /** True while membership suspects the instance's node. */
  isSuspect = false;
  /** Number of calls in progress. */
  pending = 0;
  latencyMs = 0;
  /** The route of this method on the link that was used last. */
  route: TargetRoute | undefined;
  #localRoute: FoundRoute | undefined;

  constructor(instance: ServiceInstance, isLocal: boolean, limits: TargetLimits) {
    this.instance = instance;
    this.isLocal = isLocal;
    this.#limits = limits;
    this.#breaker = new Breaker(limits.breaker);
  }

  get node(): string {
    return this.instance.node;
  }

  get instanceId(): string {
    return this.instance.id;
  }

  get tags(): Readonly<Record<string, string>> {
    return this.instance.tags;
  }

  /** True if the instance is local, or its node has a link and is not suspect. */
  get reachable(): boolean {
    return this.isLocal || (this.link?.up === true && !this.isSuspect);
  }

  /** For a local instance: the route object in which `RpcServer` caches the method lookup. */
  localRoute(service: string, method: string): FoundRoute {
    // Revision -1 matches no revision of the server, so the first call looks the method up.
    this.#localRoute ??= { route: { service, instanceId: this.instanceId, method }, method: undefined, revision: -1 };
    return this.#localRoute;
  }

  /** Says whether the breaker and `inFlightMax` allow one more call. */
  acceptsCalls(now: MonotonicMs): boolean {
    return this.pending < this.#limits.inFlightMax && (this.isLocal || this.#breaker.allows(now));
  }

  begin(now: MonotonicMs): void {
    this.pending += 1;
    this.#breaker.begin(now);
  }

  /** Records the end of a call. `peerFailed` means that the peer caused the failure, not the handler or the caller. */
  end(now: MonotonicMs, startedAt: MonotonicMs, peerFailed: boolean): void {
    this.pending -= 1;
    this.#breaker.end(now, peerFailed);
    if (!peerFailed) this.latencyMs = updateLatency(this.latencyMs, now - startedAt);
  }
}
