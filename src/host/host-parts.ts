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
 * The facilities that a node provides to every feature and module. Applications see them as `node.parts`, so this type
 * and the types reachable from it are public API, and must not change incompatibly.
 */
export interface HostParts {
  readonly clock: Clock;
  readonly random: Random;
  /** `warn` and `error` reach a person even when the program gave no logger. */
  readonly logger: Logger;
  /** Counters made here are part of the node's `metricsText()`. */
  readonly metrics: Metrics;
  /** Connections without TLS, because devices have their own listeners. */
  readonly deviceConnections: Connections;
  /** UDP sockets for devices. */
  readonly deviceDatagrams: Datagrams;
  /** Limits the total size of the send buffers of all clients. */
  readonly unread?: UnreadBytes | undefined;
  /** The accounts of this node, for modules that admit clients other than members. */
  readonly access: Access;
  /** Persistent storage. `undefined` on a node without `data` and `storage`, and before `start()` has resolved. */
  readonly storage: NodeStorage | undefined;
  /**
   * The links to other nodes, for the modules of scalebus itself. Throws `not-started` before `start()` has resolved.
   */
  links(): Links<ReleasableView>;
  /**
   * Registers a module that must stop with the node. `stop` runs after the handlers have ended, or before that with the
   * option `stopOrder`. It can still publish and call. Newer modules stop before older ones. `stop` MUST be idempotent,
   * and the node waits up to 15 s for it. The returned function unregisters it, for a module that stops before its
   * node.
   */
  onStop(name: string, stop: () => Promise<void>): Unlisten;
}
