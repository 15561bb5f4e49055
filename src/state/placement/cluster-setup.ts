import type { Unlisten } from '../../base/listeners.ts';
import type { Links } from '../../cluster/link/api.ts';
import { dataDirectoryCapability } from '../../host/member-traits.ts';
import { durableTraitFor040, isPeerOf040 } from '../../host/upgrade-from-0.4.ts';
import type { NodeRegistry } from '../registry/api/voters.ts';
import type { ClusterData } from '../sinks/api/cluster-data.ts';

export interface ClusterSetupDeps {
  readonly links: Links;
  readonly registry: Pick<NodeRegistry, 'isPresent' | 'whenPresent' | 'voters'>;
  readonly clusterData: Pick<ClusterData, 'state' | 'listen'>;
  readonly hasData: boolean;
  /** True if this node is set up to be the only voter. */
  readonly isOwnVoter: boolean;
  /** The option `strict` of the node. */
  readonly isStrictByDefault: boolean;
  /** True if other machines can reach this node, so that a network partition can separate it from its peers. */
  readonly isReachable: boolean;
  /** True if the options lead to other nodes, which may bring a registry later. */
  readonly namesOtherNodes: boolean;
}

/** What to do on a node that other machines can reach, if the cluster has no registry. */
export const missingRegistryRemedy =
  'start the voters, or give the nodes the option registry: { voters: [...] }; to do without, and accept that a network partition drops changes, set strict: false';

/**
 * What placement knows about the registry and the data directories of the cluster. It decides whether a role (one kind
 * of keys) is strict by default, and which nodes count as its replicas.
 */
export class ClusterSetup {
  readonly #deps: ClusterSetupDeps;
  /** True once a peer with a data directory was linked, even one of 0.4.0 or one that is still starting. */
  #hasSeenAnyDisk = false;
  /** The linked data nodes of 0.4.0, and whether each has the option `copies`. */
  #dataNodesOf040: ReadonlyMap<string, boolean> = new Map();

  constructor(deps: ClusterSetupDeps) {
    this.#deps = deps;
    this.#readLinks();
  }

  /**
   * True if the cluster has a node that stores replicas for nodes without a data directory. A link alone does not show
   * that, because the start of the peer may still be refused.
   */
  get hasDataNodes(): boolean {
    return this.#deps.clusterData.state === 'present';
  }

  /** True until this node knows whether its cluster has data nodes. */
  get isDataUnknown(): boolean {
    return this.#deps.clusterData.state === 'unknown';
  }

  /** True if no node has a data directory, so that all records end with the processes that hold them. */
  get isMemoryOnly(): boolean {
    return !this.#hasSeenAnyDisk && !this.hasDataNodes;
  }

  /** True if a role that is strict by default has to wait for a registry. */
  get missesRegistry(): boolean {
    const { isStrictByDefault, isReachable, links } = this.#deps;
    // Seeds that are all down may have the records, even on one machine.
    const awaitsSeeds = this.isDataUnknown && links.links().length === 0;
    return isStrictByDefault && (isReachable || awaitsSeeds) && !this.hasRegistry;
  }

  /** True if the cluster has a registry, even if no voter is running. */
  get hasRegistry(): boolean {
    return this.#deps.registry.isPresent || this.hasDataNodes;
  }

  /** True if it would wait in vain, because nothing leads to another node. */
  get expectsNoRegistry(): boolean {
    return this.missesRegistry && !this.#deps.namesOtherNodes && this.#deps.links.links().length === 0;
  }

  /**
   * Whether a role without an explicit mode requests strict mode. It becomes strict only with a registry, so that a
   * role that is serving never stops for want of one. The only voter needs no claims while it has the role to itself:
   * no other node can claim a slot without it.
   */
  requestsStrict(isStrict: boolean, hasOtherNodes: boolean): boolean {
    const { isStrictByDefault, registry, hasData, isOwnVoter, links } = this.#deps;
    if (!isStrictByDefault) return false;
    if (!this.hasRegistry) return isStrict && this.#needsRegistry;
    if (isStrict) return true;
    // The voters may have no majority until the data nodes of 0.4.0 without the option `copies` are upgraded.
    if ([...this.#dataNodesOf040.values()].includes(false)) return false;
    // A new voter has no list of voters until it has founded the registry.
    const { length } = registry.voters;
    const isOnlyVoter = length === 1 || (length === 0 && isOwnVoter && links.links().length === 0);
    return hasOtherNodes || !isOnlyVoter || (!hasData && this.hasDataNodes);
  }

  /**
   * True if a role cannot count on a second disk yet, because a data node of 0.4.0 stays out of it. Such a cluster
   * has confirmed these changes with one disk before.
   */
  awaitsUpgrade(roleNodes: ReadonlyMap<string, unknown>): boolean {
    for (const [node, hasCopies] of this.#dataNodesOf040) {
      if (!roleNodes.has(node) && !(hasCopies && this.#deps.hasData)) return true;
    }
    return false;
  }

  /** Calls the listener when the registry appears, or the data nodes change. */
  listen(listener: () => void): Unlisten {
    let isListening = true;
    const { registry, links, clusterData } = this.#deps;
    if (!registry.isPresent) registry.whenPresent(() => (isListening ? listener() : undefined));
    const unlistenLinks = links.listen(() => (this.#readLinks() ? listener() : undefined));
    const unlistenData = clusterData.listen(listener);
    return () => {
      isListening = false;
      unlistenLinks();
      unlistenData();
    };
  }

  /** False on one machine whose cluster has turned out to have no data. */
  get #needsRegistry(): boolean {
    return this.#deps.isReachable || this.#deps.clusterData.state !== 'absent';
  }

  /** Returns true if something has changed. */
  #readLinks(): boolean {
    const describe = (): string => [this.#hasSeenAnyDisk, ...this.#dataNodesOf040.keys()].join();
    const before = describe();
    const of040 = new Map<string, boolean>();
    for (const { peer } of this.#deps.links.links()) {
      if (peer.role !== 'peer' || !peer.capabilities.has(dataDirectoryCapability)) continue;
      this.#hasSeenAnyDisk = true;
      if (isPeerOf040(peer.capabilities)) {
        of040.set(peer.name, peer.capabilities.has(durableTraitFor040));
      }
    }
    this.#dataNodesOf040 = of040;
    return describe() !== before;
  }
}
