import type { ErrorCode } from '../../../base/errors.ts';
import { findRendezvous } from '../../../base/rendezvous.ts';
import { spreadOverZones } from '../../../base/zone-spread.ts';
import { replicasOfTerm } from '../machine/term-history.ts';
import type { DataNode } from '../stream-directory.ts';
import type { ReplicationParts } from './replication-context.ts';
import type { HeldStream } from './held-stream.ts';

type ChoiceParts = Pick<ReplicationParts, 'self' | 'hostOf' | 'zoneOf' | 'dataNodes'>;

/**
 * Number of recent terms (periods with one leader and the same followers) whose replicas are tried first, because they
 * may still have most records.
 */
const recentTerms = 3;

/**
 * Chooses the nodes for the followers of a stream, on its leader. Each replica gets its own zone and host, if there are
 * enough of them. `ReplicationPolicy` calls it, and passes as `active` the nodes that already follow.
 */
export class FollowerChoice {
  readonly #held: Pick<HeldStream, 'row'>;
  readonly #parts: ChoiceParts;
  /**
   * Nodes that failed as followers, with the error code, oldest failure first. They are retried only after all other
   * nodes.
   */
  readonly #failed = new Map<string, ErrorCode>();

  constructor(held: Pick<HeldStream, 'row'>, parts: ChoiceParts) {
    this.#held = held;
    this.#parts = parts;
  }

  /** True if there is no candidate, or if all candidates have failed, at least one of them with a disk error. */
  get isExhausted(): boolean {
    const names = this.candidates().map(({ name }) => name);
    if (!names.every((name) => this.#failed.has(name))) return false;
    return names.length === 0 || names.some((name) => this.hasDiskFailed(name));
  }

  /** True if the last session with a node has failed because of its disk. */
  hasDiskFailed(node: string): boolean {
    return this.#failed.get(node)?.startsWith('disk-') === true;
  }

  /** The nodes that are not leaving. */
  candidates(): readonly DataNode[] {
    return this.#parts.dataNodes().filter(({ isLeaving }) => !isLeaving);
  }

  noteFailure(node: string, code: ErrorCode): void {
    this.#failed.delete(node);
    this.#failed.set(node, code);
  }

  noteSuccess(node: string): void {
    this.#failed.delete(node);
  }

  /**
   * Reorders followers by preference. Those that share no zone with a preceding replica come first, then those that at
   * least share no host.
   */
  sortByIsolation<T extends { readonly name: string }>(followers: readonly T[]): readonly T[] {
    const { self, hostOf, zoneOf } = this.#parts;
    const hosts = [self, ...followers.map(({ name }) => name)].map(hostOf);
    const onOwnHost = followers.filter((_, index) => hosts.indexOf(hosts[index + 1]) === index + 1);
    return [
      ...spreadOverZones(onOwnHost, zoneOf(self), ({ name }) => zoneOf(name)),
      ...followers.filter((follower) => !onOwnHost.includes(follower)),
    ];
  }

  /**
   * Returns the node for an additional follower, or for one that replaces a follower on a shared host or in a shared
   * zone.
   */
  findNext(active: readonly string[], desiredCount: number): DataNode | undefined {
    const { self, hostOf, zoneOf } = this.#parts;
    const all = this.candidates();
    const staying = active.filter((name) => all.some((node) => node.name === name));
    const hosts = new Set([self, ...staying].map(hostOf));
    const zones = new Set([zoneOf(self), ...staying.flatMap((name) => zoneOf(name) ?? [])]);
    // Both sets include the leader, so a size above `desiredCount` means that every replica has its own host or zone.
    if (hosts.size > desiredCount && zones.size > desiredCount) return undefined;
    const unused = all.filter(({ name }) => !active.includes(name));
    const onNewHost = unused.filter(({ name }) => !hosts.has(hostOf(name)));
    const inNewZone = onNewHost.filter(({ name }) => zoneOf(name) !== undefined && !zones.has(zoneOf(name)));
    // Only the zones can still be improved.
    if (hosts.size > desiredCount) return this.#findPreferringUntried(inNewZone);
    // For a missing follower, any node will do. A replacement must be on a new host.
    const usable = staying.length < desiredCount ? unused : onNewHost;
    return this.#findUntried(inNewZone) ?? this.#findUntried(onNewHost) ?? this.#findPreferringUntried(usable);
  }

  /** Returns a candidate among `names`, unless one of `names` is already active. */
  findAmong(names: readonly string[], active: readonly string[]): DataNode | undefined {
    if (names.length === 0 || names.some((name) => active.includes(name))) return undefined;
    return this.#findPreferringUntried(this.candidates().filter(({ name }) => names.includes(name)));
  }

  /** Returns the best node that has not failed, or else the one whose failure is oldest. */
  #findPreferringUntried(nodes: readonly DataNode[]): DataNode | undefined {
    const oldest = [...this.#failed.keys()].find((name) => nodes.some((node) => node.name === name));
    return this.#findUntried(nodes) ?? nodes.find(({ name }) => name === oldest);
  }

  #findUntried(nodes: readonly DataNode[]): DataNode | undefined {
    return this.#findBest(nodes.filter(({ name }) => !this.#failed.has(name)));
  }

  /** Prefers a replica of a recent term, which needs the fewest records. Otherwise chooses by rendezvous hashing. */
  #findBest(nodes: readonly DataNode[]): DataNode | undefined {
    const { stream, terms } = this.#held.row;
    const names = nodes.map(({ name }) => name);
    // `copy` is the first follower of a term, so this skips the terms in which the leader was alone.
    const recent = terms.filter(({ copy }) => copy !== undefined).slice(-recentTerms);
    const recentReplicas = recent.toReversed().flatMap(replicasOfTerm);
    const recentReplica = recentReplicas.find((name) => names.includes(name));
    return nodes[recentReplica === undefined ? findRendezvous(stream, names) : names.indexOf(recentReplica)];
  }
}
