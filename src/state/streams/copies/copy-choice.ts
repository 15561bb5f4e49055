import type { ErrorCode } from '../../../base/errors.js';
import { findRendezvous } from '../../../base/rendezvous.js';
import { spreadOverZones } from '../../../base/zone-spread.js';
import { replicasOfTerm } from '../machine/term-history.js';
import type { DataNode } from '../stream-directory.js';
import type { CopyParts } from './copy-context.js';
import type { HeldStream } from './held-stream.js';

type ChoiceParts = Pick<CopyParts, 'self' | 'hostOf' | 'zoneOf' | 'dataNodes'>;

/** The replicas of this many terms are tried first, because they may still have most records. Set in 5d8024e71, which cites no measurement. */
const recentTerms = 3;

/** Chooses the nodes for the followers of a stream. Each replica gets a zone and a host of its own if there are that many. */
export class CopyChoice {
  readonly #held: Pick<HeldStream, 'row'>;
  readonly #parts: ChoiceParts;
  /** Why nodes could not keep a replica, the oldest failure first. They are asked again after all others. */
  readonly #failed = new Map<string, ErrorCode>();

  constructor(held: Pick<HeldStream, 'row'>, parts: ChoiceParts) {
    this.#held = held;
    this.#parts = parts;
  }

  /** True if there is no candidate, or if all have failed and one of them because of its disk. */
  get isHopeless(): boolean {
    const names = this.candidates().map(({ name }) => name);
    if (!names.every((name) => this.#failed.has(name))) return false;
    return names.length === 0 || names.some((name) => this.#failed.get(name)?.startsWith('disk-') === true);
  }

  /** The nodes that stay, and that can read the stream. */
  candidates(): readonly DataNode[] {
    const isForAll = this.#held.row.format === 1;
    return this.#parts.dataNodes().filter(({ isCurrent, isLeaving }) => !isLeaving && (isCurrent || isForAll));
  }

  noteFailure(node: string, code: ErrorCode): void {
    this.#failed.delete(node);
    this.#failed.set(node, code);
  }

  noteSuccess(node: string): void {
    this.#failed.delete(node);
  }

  /** The same followers, with those first that share their zone, or at least their host, with no replica before them. */
  spread<T extends { readonly name: string }>(copies: readonly T[]): readonly T[] {
    const { self, hostOf, zoneOf } = this.#parts;
    const hosts = [self, ...copies.map(({ name }) => name)].map(hostOf);
    const apart = copies.filter((_, index) => hosts.indexOf(hosts[index + 1]) === index + 1);
    return [
      ...spreadOverZones(apart, zoneOf(self), ({ name }) => zoneOf(name)),
      ...copies.filter((copy) => !apart.includes(copy)),
    ];
  }

  /** The node for one more follower, or for one that replaces a follower on a shared host or in a shared zone. */
  findNext(active: readonly string[], wanted: number): DataNode | undefined {
    const { self, hostOf, zoneOf } = this.#parts;
    const all = this.candidates();
    const staying = active.filter((name) => all.some((node) => node.name === name));
    const hosts = new Set([self, ...staying].map(hostOf));
    const zones = new Set([zoneOf(self), ...staying.flatMap((name) => zoneOf(name) ?? [])]);
    if (hosts.size > wanted && zones.size > wanted) return undefined;
    const free = all.filter(({ name }) => !active.includes(name));
    const distant = free.filter(({ name }) => !hosts.has(hostOf(name)));
    const inNewZone = distant.filter(({ name }) => zoneOf(name) !== undefined && !zones.has(zoneOf(name)));
    if (hosts.size > wanted) return this.#findAny(inNewZone);
    const usable = staying.length < wanted ? free : distant;
    return this.#findUntried(inNewZone) ?? this.#findUntried(distant) ?? this.#findAny(usable);
  }

  /** One of these nodes, unless one of them is active already. */
  findAmong(names: readonly string[], active: readonly string[]): DataNode | undefined {
    if (names.length === 0 || names.some((name) => active.includes(name))) return undefined;
    return this.#findAny(this.candidates().filter(({ name }) => names.includes(name)));
  }

  #findAny(nodes: readonly DataNode[]): DataNode | undefined {
    const oldest = [...this.#failed.keys()].find((name) => nodes.some((node) => node.name === name));
    return this.#findUntried(nodes) ?? nodes.find(({ name }) => name === oldest);
  }

  #findUntried(nodes: readonly DataNode[]): DataNode | undefined {
    return this.#findBest(nodes.filter(({ name }) => !this.#failed.has(name)));
  }

  /** One of the last partners, which need the fewest records; else the first by rendezvous order. */
  #findBest(nodes: readonly DataNode[]): DataNode | undefined {
    const { stream, terms } = this.#held.row;
    const names = nodes.map(({ name }) => name);
    const recent = terms.filter(({ copy }) => copy !== undefined).slice(-recentTerms);
    const partners = recent.toReversed().flatMap(replicasOfTerm);
    const partner = partners.find((name) => names.includes(name));
    return nodes[partner === undefined ? findRendezvous(stream, names) : names.indexOf(partner)];
  }
}
