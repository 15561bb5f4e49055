import { Listeners, type Unlisten } from '../../../base/listeners.ts';
import { onGrid } from '../../../base/time/grid.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { perNode } from '../../../host/host-of.ts';
import { dataDirectoryCapability } from '../../../host/member-traits.ts';
import { nodeServiceName } from '../../../host/node-version.ts';
import { hasDataOption } from '../../../host/replication-factor.ts';
import { isPeerOf040 } from '../../../host/upgrade-from-0.4.ts';
import { sinksContract } from '../sinks-contract.ts';

/**
 * Whether the cluster has nodes with a data directory.
 *
 * - `unknown`: this node has not reached its cluster yet, or its only data nodes are still starting.
 * - `absent`: it knows its cluster, which has none. That changes when one joins.
 * - `present`: it has one itself, has seen one, or has seen a node that has. This state is final, because a data node
 *   that is gone looks the same as one that restarts.
 */
export type ClusterDataState = 'unknown' | 'absent' | 'present';

/** Interval of the checks while the state is `unknown`. No event says that a seed has turned out to be this node. */
const checkIntervalMs = 250;

/** Tells a node without a data directory whether its acknowledgements must wait for the disks of others. */
export class ClusterData {
  readonly #host: FeatureHost;
  readonly #changes = new Listeners<void>();
  #state: ClusterDataState;

  constructor(host: FeatureHost) {
    this.#host = host;
    this.#state = hasDataOption(host.options) ? 'present' : 'unknown';
  }

  get state(): ClusterDataState {
    return this.#state;
  }

  /** False only if it is certain that nothing could store an event. */
  get isExpected(): boolean {
    return this.#state !== 'absent';
  }

  /** Calls the listener after each change of `state`. */
  listen(listener: () => void): Unlisten {
    return this.#changes.add(listener);
  }

  /** Begins to watch the members. Call it once, when the node has joined. */
  start(): void {
    const { clusterParts, environment, stopRequested } = this.#host;
    this.#update();
    if (this.#state === 'present') return;
    const update = (): void => this.#update();
    stopRequested.listen(clusterParts.rpc.listen(() => environment.clock.afterTurn(update)));
    if (this.#state === 'absent') return;
    const stopChecks = onGrid(environment.clock, checkIntervalMs, update);
    stopRequested.listen(stopChecks);
    this.listen(stopChecks);
  }

  #update(): void {
    if (this.#state === 'present') return;
    if (this.#hasDurablePeer()) this.#state = 'present';
    else if (this.#state === 'unknown' && this.#knowsWholeCluster()) this.#state = 'absent';
    else return;
    this.#changes.tell();
  }

  /**
   * Each data node serves the sinks once its start is certain, and so does a gateway that has seen one. The latter lets
   * a gateway restart while the data nodes are down.
   */
  #hasDurablePeer(): boolean {
    const { rpc, links } = this.#host.clusterParts;
    return rpc.instances(sinksContract.name).some(({ node }) => {
      const capabilities = links.findLink(node)?.peer.capabilities;
      return capabilities !== undefined && !isPeerOf040(capabilities);
    });
  }

  /** True if this node is where its seeds lead, knows the services of all members, and none is a starting data node. */
  #knowsWholeCluster(): boolean {
    const { membership, links, rpc } = this.#host.clusterParts;
    // With a fixed member list, a member that has not been seen has epoch 0.
    const others = membership
      .members()
      .filter(({ name, epoch, status }) => name !== this.#host.name && epoch > 0 && status === 'alive');
    if (others.length === 0) return membership.hasOnlyOtherSeeds !== true;
    const withServices = new Set(rpc.instances(nodeServiceName).map(({ node }) => node));
    return others.every(({ name }) => {
      const capabilities = links.findLink(name)?.peer.capabilities;
      if (capabilities === undefined || !withServices.has(name)) return false;
      return !capabilities.has(dataDirectoryCapability) || isPeerOf040(capabilities);
    });
  }
}

/** The `ClusterData` of a node. */
export const clusterDataOf = perNode('data of the cluster', (host) => new ClusterData(host));
