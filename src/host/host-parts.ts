import type { Clock } from '../base/clock.js';
import type { Unlisten } from '../base/listeners.js';
import type { Logger } from '../base/logger.js';
import type { Random } from '../base/random.js';
import type { Access } from '../cluster/access/api.js';
import type { Connections } from '../io/transport/connections.js';
import type { Datagrams } from '../io/transport/datagrams.js';
import type { UnreadBytes } from '../io/transport/unread-bytes.js';
import type { ReleasableView } from '../base/payload-view.js';
import type { Links } from '../cluster/link/api.js';
import type { Metrics } from '../io/metrics/api.js';
import type { NodeStorage } from '../io/storage/api.js';

/** What every feature and module takes from its node. Programs see it as `node.parts`, so it and the types behind it are frozen. */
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
  /** Limits the bytes that wait for all clients together. */
  readonly unread?: UnreadBytes | undefined;
  /** The accounts of this node, for whatever lets in others than members. */
  readonly access: Access;
  /** What survives a restart. `undefined` on a node without `data` and `storage`, and before `start()` has resolved. */
  readonly storage: NodeStorage | undefined;
  /** The links to other nodes, for the modules of scalebus itself. Throws `not-started` before `start()` has resolved. */
  links(): Links<ReleasableView>;
  /**
   * Registers what must stop with the node. `stop` runs after the handlers have ended, or before with the option `stopOrder`. It can
   * still publish and call. Newer modules stop before older ones. It MUST be idempotent. The node waits up to 15 s for it.
   * The returned function removes it again, for a module that stops first.
   */
  onStop(name: string, stop: () => Promise<void>): Unlisten;
}
