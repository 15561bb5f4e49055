import type { Given } from '../config/field.ts';
import type { startOptions } from '../host/method-options.ts';
import type { Observable } from 'rxjs';
import type { Gossip, PartitionState } from '../cluster/membership/api.ts';
import type { Contexts } from '../cluster/rpc/context-types.ts';
import type { HostNode } from '../host/host-node.ts';
import type { KeyRing } from './key-ring.ts';

/**
 * A node with membership, the bus and calls, as `scalebus/core` creates it. Every `ClusterNode` is one. `await using`
 * stops it.
 */
export interface CoreNode extends HostNode, AsyncDisposable {
  /** Emits the partition state first, then each change of it. It completes when the node stops. */
  readonly partition$: Observable<PartitionState>;
  /** Small messages that travel with gossip. They may get lost. */
  readonly gossip: Gossip;
  /** The keys for gossip and links, to change the key of a running cluster. `undefined` without the option `key`. */
  readonly keyRing: KeyRing | undefined;
  /** The `meta`, deadline and cancellation that pass from a handler to what it sends. It needs the option `context`. */
  readonly context: Contexts;
  /**
   * Aborted with the error `stopped` when the node begins to stop. Endless streams, loops and leaders can use it to end
   * their work.
   */
  readonly stopping: AbortSignal;
  /** Changes the metadata that other nodes read of this node, at most 64 KiB. Throws `too-large`. */
  updateMetadata(metadata: Uint8Array): void;
  /**
   * Opens the ports, joins the cluster and connects to its members. Rejects with `address-in-use`, `name-taken`,
   * `join-failed`, or `stopped` if `stop()` came first. After an error nothing stays open.
   */
  start(options?: Given<typeof startOptions>): Promise<void>;
  /** All counters in the text format of Prometheus. Empty if the program gave the option `metrics`. */
  metricsText(): string;
}
