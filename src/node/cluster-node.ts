import type { Observable } from 'rxjs';
import type { EventBus } from '../cluster/bus/event-bus.js';
import type { RpcManager } from '../cluster/rpc/rpc-manager.js';
import type { Bridges } from '../features/bridges/api.js';
import type { Devices } from '../features/devices/api.js';
import type { Jobs } from '../features/jobs/api.js';
import type { ClusterWatch, Gossip, Member, PartitionState } from '../cluster/membership/api.js';
import type { KeyedObjects } from '../features/objects/api.js';
import type { Registry } from '../state/registry/api.js';
import type { SharedData } from '../features/shared/api.js';
import type { Streams } from '../state/streams/api.js';
import type { KeyRing } from './key-ring.js';
import type { MembersEvent } from './members-stream.js';
import type { NodeParts } from '../host/node-parts.js';
import type { Resources } from '../state/resources/api.js';
import type { Startup } from '../host/startup.js';
import type { ClusterConfig } from '../state/resources/lazy-resources.js';

/** The state of a node. `idle`: not started. `stopped`: it cannot start again. */
export type NodeState = 'idle' | 'starting' | 'running' | 'stopping' | 'stopped';

/** A node of the cluster in this process. Before `start()` has resolved, only `name`, `state`, `parts`, `startup`, `config`, `resources.define`, `start` and `stop` can be used. */
export interface ClusterNode {
  readonly name: string;
  readonly state: NodeState;
  /** The address that other nodes use for this node, as `host:port`. */
  readonly address: string;
  /** A number that is higher after each restart of the node. */
  readonly epoch: number;
  /** The event bus: publish, subscribe, request. */
  readonly bus: EventBus;
  /**
   * Recorded events: streams that the cluster shares, and their consumers. A stream lives on a node with a data folder (option `data`). Throws
   * `not-started` before `start` has resolved.
   */
  readonly streams: Streams;
  /** Maps, counters, sets and queues that all nodes read and change. They need no registry. */
  readonly shared: SharedData;
  /** Work that runs on one node, by a schedule or once for each id. It needs the registry. */
  readonly jobs: Jobs;
  /** Bridges to other brokers and to databases. `defineEnd` works before `start()`. */
  readonly bridges: Bridges;
  /** Keys that all nodes agree on, with locks, elections and a service directory. Some node needs the option `registry`. */
  readonly registry: Registry;
  /** Documents that change the running cluster. They need a registry. */
  readonly resources: Resources;
  /** Settings of the program that `scalebus apply` changes on all nodes. */
  readonly config: ClusterConfig;
  /** What must be ready before this node accepts devices. */
  readonly startup: Startup;
  /** Keyed objects: one object for each key, whose state survives the failure of its node. */
  readonly objects: KeyedObjects;
  /** The devices of the cluster: their directory, state, latest values and commands. */
  readonly devices: Devices;
  /** Typed calls between nodes. */
  readonly rpc: RpcManager;
  /** All members of the cluster, including this node. */
  members(): readonly Member[];
  /** All members first, then each change. It completes when the node stops. */
  readonly members$: Observable<MembersEvent>;
  /** The health of this node, whether a part of the cluster is lost, and quorum. */
  readonly cluster: ClusterWatch;
  /** The partition state first, then each change of it. It completes when the node stops. */
  readonly partition$: Observable<PartitionState>;
  /** Small messages that travel with gossip. They may get lost. */
  readonly gossip: Gossip;
  /** The keys for gossip and links, to change the key of a running cluster. `undefined` without the option `key`. */
  readonly keyRing: KeyRing | undefined;
  /** Changes the metadata that other nodes read of this node, at most 64 KiB. Throws `too-large`. */
  updateMetadata(metadata: Uint8Array): void;
  /** What a module on this node can use: clock, logger, metrics, connections, and a hook for its stop. */
  readonly parts: NodeParts;
  /**
   * Opens the ports, joins the cluster and connects to its members. Rejects with `address-in-use`, `name-taken`, `join-failed`, or `stopped` if `stop()`
   * came first. After an error nothing stays open.
   */
  start(): Promise<void>;
  /**
   * Stops the modules on this node, lets running work finish for up to `drainMs`, tells the other nodes, and closes. Idempotent. A stopped node cannot start again.
   */
  stop(): Promise<void>;
  /** All counters in the text format of Prometheus. Empty if the program gave the option `metrics`. */
  metricsText(): string;
}
