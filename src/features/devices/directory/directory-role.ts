import { ClusterError } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { waitUntil } from '../../../base/time/waiting.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import type { KeyCall, PlacedRole, Placement, PlacementRole } from '../../../state/placement/api.ts';
import { keyToSlot, watchRole } from '../../../state/placement/api/stored-roles.ts';
import { clusterDataOf } from '../../../state/sinks/api/cluster-data.ts';

/** How long a call waits for the first data node of a role. It equals the default timeout of the call itself. */
const ownersWaitMs = 10_000;

/**
 * A placement role of the device directory, as one node uses it. In a cluster with data directories, the records belong
 * on those disks. A node without one then only calls their owners, so it never starts with empty records, and its
 * restart moves none. It joins the role only when it knows that the cluster has no data node.
 *
 * Until this node has joined, it owns no slot, and reading or writing throws `unavailable`.
 */
export class DirectoryRole {
  readonly name: string;
  readonly slots: number;
  readonly #host: FeatureHost;
  readonly #placement: Placement;
  #joined: PlacedRole | undefined;
  readonly #unlisten: Unlisten | undefined;

  constructor(host: FeatureHost, placement: Placement, definition: PlacementRole & { readonly slots: number }) {
    const data = clusterDataOf(host);
    this.name = definition.name;
    this.slots = definition.slots;
    this.#host = host;
    this.#placement = placement;
    const joinIfNeeded = (): void => {
      if (host.storage !== undefined || !data.isExpected) this.#joined ??= placement.join(definition);
    };
    joinIfNeeded();
    if (data.state === 'unknown') this.#unlisten = data.listen(joinIfNeeded);
  }

  get isJoined(): boolean {
    return this.#joined !== undefined;
  }

  get missingNodes(): readonly string[] {
    return this.#joined?.missingNodes ?? [];
  }

  /** Calls the owner of a key, and repeats the call after a failover. Rejects like `Placement.call`. */
  call(key: string, body: Uint8Array): Promise<Uint8Array> {
    const request = { role: this.name, key, body, repeat: true };
    return this.#joined === undefined ? this.#callDataNodes(request) : this.#placement.call(request);
  }

  slotOf(key: string): number {
    return keyToSlot(key, this.slots);
  }

  readonly owned: PlacedRole['owned'] = () => this.#joined?.owned() ?? [];
  readonly owns: PlacedRole['owns'] = (key) => this.#joined?.owns(key) === true;
  readonly isServing: PlacedRole['isServing'] = (slot) => this.#joined?.isServing(slot) === true;
  readonly isPartial: PlacedRole['isPartial'] = (slot) => this.#joined?.isPartial(slot) === true;
  readonly tokenOf: PlacedRole['tokenOf'] = (slot) => this.#role.tokenOf(slot);
  readonly read: PlacedRole['read'] = (key) => this.#role.read(key);
  readonly records: PlacedRole['records'] = (slot, test) => this.#role.records(slot, test);
  readonly write: PlacedRole['write'] = (key, value) => this.#role.write(key, value);
  readonly writeSlot: PlacedRole['writeSlot'] = (slot, changes) => this.#role.writeSlot(slot, changes);

  findRoomFault(slot: number): ClusterError | undefined {
    return this.#joined?.findRoomFault?.(slot);
  }

  listenUnwritable(listener: () => void): Unlisten | undefined {
    return this.#joined?.listenUnwritable?.(listener);
  }

  /** Keeps a stopping node from joining. Placement itself leaves the role. */
  stop(): void {
    this.#unlisten?.();
  }

  get #role(): PlacedRole {
    if (this.#joined === undefined) throw this.#createUnavailableError();
    return this.#joined;
  }

  /** Placement takes a role without nodes for one that does not exist, but the data nodes may be starting. */
  async #callDataNodes(request: KeyCall): Promise<Uint8Array> {
    const { clusterParts, environment, stopRequested } = this.#host;
    const hasNodes = (): boolean => this.isJoined || this.#placement.explain(this.name, '').state !== 'no-nodes';
    const sources = [
      (check: () => void) => watchRole(clusterParts.placementTable, this.name, check),
      (check: () => void) => clusterDataOf(this.#host).listen(check),
      (check: () => void) => stopRequested.listen(check),
    ];
    if (this.#placement.findOwner?.(this.name, request.key) === undefined) {
      await waitUntil(environment.clock, ownersWaitMs, () => hasNodes() || stopRequested.cancelled, ...sources);
      if (!hasNodes()) throw this.#createUnavailableError();
    }
    try {
      return await this.#placement.call(request);
    } catch (error) {
      throw error instanceof ClusterError && error.code === 'not-found' && !hasNodes()
        ? this.#createUnavailableError()
        : error;
    }
  }

  #createUnavailableError(): ClusterError {
    const text = 'the records of devices are on the nodes with a data directory, and none of them is reachable';
    return new ClusterError('unavailable', text, { ran: false });
  }
}
