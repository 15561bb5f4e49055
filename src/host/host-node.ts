import type { Observable } from 'rxjs';
import type { EventBus } from '../cluster/bus/event-bus.ts';
import type { ClusterWatch, Member } from '../cluster/membership/api.ts';
import type { MembersEvent } from '../cluster/membership/members-stream.ts';
import type { RpcManager } from '../cluster/rpc/rpc-manager.ts';
import type { HostParts } from './host-parts.ts';
import type { Startup } from './startup.ts';

/** The state of a node. `idle`: not started. `stopped`: it cannot start again. */
export type NodeState = 'idle' | 'starting' | 'running' | 'stopping' | 'stopped';

/** A node without its features. Every `ClusterNode` is one. */
export interface HostNode {
  /** The name of the node, which is unique in the cluster. */
  readonly name: string;
  /** The lifecycle state of the node. */
  readonly state: NodeState;
  /** The address that other nodes use for this node, as `host:port`. */
  readonly address: string;
  /** A number that is higher after each restart of the node. */
  readonly epoch: number;
  /** The event bus: publish, subscribe, request. */
  readonly bus: EventBus;
  /** Typed calls between nodes. */
  readonly rpc: RpcManager;
  /** Tracks what must be ready before this node accepts devices. */
  readonly startup: Startup;
  /** All members of the cluster, including this node. */
  members(): readonly Member[];
  /** Emits all members first, then each change. It completes when the node stops. */
  readonly members$: Observable<MembersEvent>;
  /** The health of this node, whether a part of the cluster is lost, and quorum. */
  readonly cluster: ClusterWatch;
  /** The facilities for modules on this node: clock, logger, metrics, connections, and a stop hook. */
  readonly parts: HostParts;
  /**
   * Accepts no new work, lets running handlers finish for up to `drainMs`, stops the modules and features, notifies the
   * other nodes, and closes. Idempotent. A stopped node cannot start again.
   */
  stop(): Promise<void>;
}
