import type { Clock } from '../base/clock.ts';
import type { Unlisten } from '../base/listeners.ts';
import type { Logger } from '../base/logger.ts';
import type { Random } from '../base/random.ts';
import type { Access } from '../cluster/access/api.ts';
import type { Connections } from '../io/transport/connections.ts';
import type { Datagrams } from '../io/transport/datagrams.ts';
import type { UnreadBytes } from '../io/transport/unread-bytes.ts';
import type { ReleasableView } from '../base/payload-view.ts';
import type { Links } from '../cluster/link/api.ts';
import type { Metrics } from '../io/metrics/api.ts';
import type { NodeStorage } from '../io/storage/api.ts';

/**
 * What a node provides to code that runs on it, as `node.parts`: its clock, logger, metrics, connections for devices
 * and a stop hook.
 */
export interface HostParts {
  readonly clock: Clock;
  /** @internal */
  readonly random: Random;
  /** `warn` and `error` reach a person even when the program gave no logger. */
  readonly logger: Logger;
  /** Counters made here are part of the node's `metricsText()`. */
  readonly metrics: Metrics;
  /** Connections without TLS, because devices have their own listeners. */
  readonly deviceConnections: Connections;
  /** @internal UDP sockets for devices. */
  readonly deviceDatagrams: Datagrams;
  /** @internal Limits the total size of the send buffers of all clients. */
  readonly unread?: UnreadBytes | undefined;
  /** @internal The accounts of this node, for modules that admit clients other than members. */
  readonly access: Access;
  /** @internal Persistent storage. `undefined` on a node without `data` and `storage`, and before `start()` has resolved. */
  readonly storage: NodeStorage | undefined;
  /** @internal The links to other nodes. Throws `not-started` before `start()` has resolved. */
  links(): Links<ReleasableView>;
  /**
   * Registers a module that must stop with the node. `stop` runs after the handlers have ended.
   * It can still publish and call. Newer modules stop before older ones. `stop` MUST be idempotent,
   * and the node waits up to 15 s for it. The returned function unregisters it, for a module that stops before its
   * node.
   */
  onStop(name: string, stop: () => Promise<void>): Unlisten;
}
