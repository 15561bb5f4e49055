import { ClusterError } from '../../../base/errors.ts';
import type { MonotonicMs } from '../../../base/clock.ts';
import { isSystemService } from '../../access/system-names.ts';
import { isEdgeInstance } from '../edge-instance.ts';
import { keyRefusal } from '../idempotency-key.ts';
import type { Balancer } from '../machine/balance.ts';
import type { ServiceDescription, ServiceInstance } from '../api.ts';
import { findIncompatibility, findMismatch } from '../mismatch.ts';
import type { ServerEnd } from '../remote-error.ts';
import type { Select } from '../call-fields.ts';
import type { ResolvedCallOptions } from '../service-types.ts';
import { Target, type TargetLimits } from './target.ts';

/** A pool's view of the cluster. */
export interface PoolContext {
  readonly selfName: string;
  /** Why this node has stopped; `undefined` while it runs. */
  readonly stopReason: string | undefined;
  /** True once this node has begun to stop. */
  readonly isLeaving?: boolean;
  /** Incremented whenever an instance, a link or the status of a member changes. */
  readonly revision: number;
  /** For a client of a single RSocket server: returns the server's reason for closing the connection. */
  findServerEnd?(): ServerEnd | undefined;
  /** Updates the link and the status of a target at another node. */
  refresh(target: Target): void;
  /** The current instances of a service. */
  instances(service: string): readonly ServiceInstance[];
}

export interface PoolParts {
  /** The contract of the caller. */
  readonly expected: ServiceDescription;
  /** The method that is called. `undefined` for a pool that is only used to count reachable instances. */
  readonly method: string | undefined;
  readonly limits: TargetLimits;
  readonly balancer: Balancer;
}

/**
 * Chooses the instance for each call of one method. An instance is one registration of the service on a node, and its
 * `Target` adds this node's statistics about it. `choose` narrows the compatible, reachable instances by the call's
 * filter, by earlier failed attempts, and by circuit breakers and in-flight limits. The balancing strategy then picks
 * one.
 *
 * The lists are rebuilt at the first call after a change in the cluster, so other calls only read them. Only its client
 * refers to a pool, so both can be garbage-collected together.
 */
export class TargetPool {
  readonly #context: PoolContext;
  readonly #parts: PoolParts;
  /** All compatible instances, reachable or not. A target survives refreshes, and with it its statistics. */
  readonly #targets = new Map<ServiceInstance, Target>();
  #reachable: readonly Target[] = [];
  /**
   * The reachable targets that a call without a filter may use. See `#prefer`.
   */
  #preferred: readonly Target[] = [];
  /** Cached candidates for calls that filter only by node, as most calls of built-in services do. */
  readonly #candidatesByNode = new Map<string, readonly Target[]>();
  /** The context's `revision` for which the lists were built. -1 until they are first built. */
  #revision = -1;

  constructor(context: PoolContext, parts: PoolParts) {
    this.#context = context;
    this.#parts = parts;
  }

  /** All compatible instances that can be called now. */
  get reachable(): readonly Target[] {
    if (this.#revision !== this.#context.revision) this.#refresh();
    return this.#reachable;
  }

  /**
   * Chooses the instance for a call, or returns why there is none. One of `excluded` is chosen only when there is no
   * other.
   */
  choose(
    options: ResolvedCallOptions,
    strategy: Select,
    now: MonotonicMs,
    excluded: readonly Target[],
  ): Target | ClusterError {
    let candidates = this.#findCandidates(options);
    if (candidates.length === 0) return this.explainNoTarget(options);
    if (options.idempotencyKey !== undefined) {
      candidates = candidates.filter(supportsIdempotencyKeys);
      if (candidates.length === 0) {
        const text = `no instance of ${this.#parts.expected.name} takes an idempotency key; it needs a node in this cluster`;
        return keyRefusal('incompatible', text);
      }
    }
    if (excluded.length > 0) {
      const others = candidates.filter((target) => !excluded.includes(target));
      if (others.length > 0) candidates = others;
    }
    if (hasUnavailable(candidates, now)) {
      candidates = candidates.filter((target) => target.acceptsCalls(now));
      if (candidates.length === 0) {
        return new ClusterError(
          'overloaded',
          `every instance of ${this.#parts.expected.name} is at its limit or failing`,
        );
      }
    }
    return typeof strategy === 'function'
      ? this.#chooseBy(strategy, candidates)
      : (this.#parts.balancer.choose(strategy, candidates, options.key) ?? this.explainNoTarget(options));
  }

  /** Returns why no instance can be called with these options. */
  explainNoTarget(options: ResolvedCallOptions): ClusterError {
    const { stopReason } = this.#context;
    if (stopReason !== undefined) return new ClusterError('stopped', stopReason, { ran: false });
    const { name } = this.#parts.expected;
    const all = this.#context.instances(name);
    if (all.length === 0) {
      return new ClusterError(
        'no-responders',
        `no node serves ${name}; start a node that registers it, and check seeds and key`,
      );
    }
    const matching = all.filter(({ node, id, tags }) => matches({ node, instanceId: id, tags }, options));
    if (matching.length === 0) {
      const text = `no instance of ${name} ${describeFilter(options)}; it is served at ${listNodes(all)}`;
      return new ClusterError('not-found', text, { details: all.map(({ node }) => node) });
    }
    const compatible = matching.filter((instance) => this.#targets.has(instance));
    if (compatible.length > 0) {
      const unreachable =
        matching.length < all.length
          ? `no instance of ${name} ${describeFilter(options)} can be reached`
          : `no node that serves ${name} can be reached; it is served at ${listNodes(compatible)}`;
      const text = this.#context.findServerEnd?.()?.message ?? unreachable;
      return new ClusterError('unavailable', text, { details: compatible.map(({ node }) => node) });
    }
    const reasons = matching.map((instance) => `${instance.node}: ${this.#findIncompatibleReason(instance) ?? ''}`);
    const text = `${name} is served with another contract: ${reasons[0]}; deploy the server before its callers`;
    return new ClusterError('incompatible', text, { details: reasons });
  }

  #findCandidates(options: ResolvedCallOptions): readonly Target[] {
    const { reachable } = this;
    const { node, instanceId, tags } = options;
    const isCacheable = instanceId === undefined && tags === undefined;
    const cached = isCacheable ? (node === undefined ? this.#preferred : this.#candidatesByNode.get(node)) : undefined;
    if (cached !== undefined) return cached;
    const found = this.#prefer(reachable.filter((target) => matches(target, options)));
    if (isCacheable && node !== undefined && found.length > 0) this.#candidatesByNode.set(node, found);
    return found;
  }

  #chooseBy(select: Exclude<Select, string>, candidates: readonly Target[]): Target | ClusterError {
    const { name } = this.#parts.expected;
    try {
      const chosen = select(candidates);
      const target = candidates.find((candidate) => candidate === chosen);
      return (
        target ?? new ClusterError('unavailable', `select chose none of ${candidates.length} instances of ${name}`)
      );
    } catch (cause) {
      return new ClusterError('handler-failed', `select of ${name} has thrown`, { cause, ran: false });
    }
  }

  #refresh(): void {
    this.#revision = this.#context.revision;
    const instances = this.#context.instances(this.#parts.expected.name);
    const present = new Set(instances);
    for (const instance of this.#targets.keys()) if (!present.has(instance)) this.#targets.delete(instance);
    for (const instance of instances) {
      if (this.#targets.has(instance) || this.#findIncompatibleReason(instance) !== undefined) continue;
      const isLocal = instance.node === this.#context.selfName;
      this.#targets.set(instance, new Target(instance, isLocal, this.#parts.limits));
    }
    for (const target of this.#targets.values()) if (!target.isLocal) this.#context.refresh(target);
    this.#reachable = [...this.#targets.values()].filter((target) => target.reachable);
    this.#preferred = this.#prefer(this.#reachable);
    this.#candidatesByNode.clear();
  }

  /**
   * Narrows the targets in two steps, each of which is skipped if it would leave none: to those in this cluster rather
   * than in connected ones (edges), and for the program's services on a stopping node, to those on other nodes.
   */
  #prefer(targets: readonly Target[]): readonly Target[] {
    const inOwnCluster = preferOwnCluster(targets);
    if (this.#context.isLeaving !== true || isSystemService(this.#parts.expected.name)) return inOwnCluster;
    const others = inOwnCluster.filter(({ isLocal }) => !isLocal);
    return others.length > 0 ? others : inOwnCluster;
  }

  /** Returns why an instance cannot be called. */
  #findIncompatibleReason({ service }: ServiceInstance): string | undefined {
    const { expected, method } = this.#parts;
    if (method !== undefined) return findIncompatibility(expected, service, method);
    const mismatch = findMismatch(expected, service);
    return mismatch?.affectsAllMethods === true ? mismatch.why : undefined;
  }
}

/**
 * Omits the instances that stand for services of a connected cluster (an edge, or this cluster's hub), unless there are
 * no others.
 */
function preferOwnCluster(targets: readonly Target[]): readonly Target[] {
  const inOwnCluster = targets.filter((target) => !isEdgeInstance(target.instance));
  return inOwnCluster.length === 0 || inOwnCluster.length === targets.length ? targets : inOwnCluster;
}

/**
 * Returns true if a target supports idempotency keys. Instances of a connected cluster do not: the identity of the
 * calling user is not sent there, so the keys of different users would collide.
 */
function supportsIdempotencyKeys({ instance, isLocal, link }: Target): boolean {
  return !isEdgeInstance(instance) && (isLocal || link?.peer.role === 'peer');
}

function hasUnavailable(targets: readonly Target[], now: MonotonicMs): boolean {
  for (const target of targets) if (!target.acceptsCalls(now)) return true;
  return false;
}

/** Returns true if an instance passes the `node`, `instanceId` and `tags` filters of a call. */
export function matches(target: Pick<Target, 'node' | 'instanceId' | 'tags'>, options: ResolvedCallOptions): boolean {
  const { node, instanceId, tags } = options;
  if (node !== undefined && target.node !== node) return false;
  if (instanceId !== undefined && target.instanceId !== instanceId) return false;
  for (const [key, value] of Object.entries(tags ?? {})) if (target.tags[key] !== value) return false;
  return true;
}

function describeFilter({ node, instanceId, tags }: ResolvedCallOptions): string {
  const parts: string[] = [];
  if (node !== undefined) parts.push(`at node ${node}`);
  if (instanceId !== undefined) parts.push(`with id ${instanceId}`);
  for (const [key, value] of Object.entries(tags ?? {})) parts.push(`with tag ${key}=${value}`);
  return parts.join(' ');
}

/** Lists the distinct node names for an error message, at most `listedMax`. */
function listNodes(instances: readonly ServiceInstance[]): string {
  const nodes = [...new Set(instances.map(({ node }) => node))];
  const more = nodes.length - listedMax;
  return more > 0 ? `${nodes.slice(0, listedMax).join(', ')} and ${more} more` : nodes.join(', ');
}

const listedMax = 8;
