import type { Bridges } from '../features/bridges/api.ts';
import type { Devices } from '../features/devices/api.ts';
import type { Files } from '../features/files/api.ts';
import type { History } from '../features/history/api.ts';
import type { Jobs } from '../features/jobs/api.ts';
import type { Rollouts } from '../features/rollouts/api.ts';
import type { KeyedObjects } from '../features/objects/api.ts';
import type { Registry } from '../state/registry/api.ts';
import type { SharedData } from '../features/shared/api.ts';
import type { Streams } from '../state/streams/api.ts';
import type { Resources } from '../state/resources/api.ts';
import type { ClusterConfig } from '../state/resources/node-resources.ts';
import type { CoreNode } from './core-node.ts';

/**
 * A node of the cluster in this process. Before `start()` has resolved, only `name`, `state`, `parts`, `startup`,
 * `config`, `resources.define`, `start` and `stop` can be used.
 */
export interface ClusterNode extends CoreNode {
  /**
   * Recorded events: streams that the cluster shares, and their consumers. A stream lives on a node with a data
   * directory (option `data`). Throws `not-started` before `start` has resolved.
   */
  readonly streams: Streams;
  /** Maps, counters, sets and queues that all nodes read and change. They need no registry. */
  readonly shared: SharedData;
  /** Work that runs on one node, by a schedule or once for each id. It needs the registry. */
  readonly jobs: Jobs;
  /** Bridges to other brokers and to databases. `defineEnd` works before `start()`. */
  readonly bridges: Bridges;
  /**
   * Keys that all nodes agree on, with locks, elections and a service directory. Some node needs the option `registry`.
   */
  readonly registry: Registry;
  /** Documents that change the running cluster. They need a registry. */
  readonly resources: Resources;
  /** Settings of the program that `scalebus apply` changes on all nodes. */
  readonly config: ClusterConfig;
  /** Keyed objects: one object for each key, whose state survives the failure of its node. */
  readonly objects: KeyedObjects;
  /** The devices of the cluster: their directory, state, latest values and commands. */
  readonly devices: Devices;
  /** The files of the cluster, such as firmware. It needs a registry, and a node with a data directory. */
  readonly files: Files;
  /**
   * The stored readings and activity of devices. Some node needs the option `history`, or the cluster a resource of
   * that kind.
   */
  readonly history: History;
  /** The updates of firmware that documents of the kind `rollout` have started. */
  readonly rollouts: Rollouts;
}
