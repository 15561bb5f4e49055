import { AbortListener } from '../../base/abort-listener.ts';
import { CancelSource, type CancelToken } from '../../base/cancel.ts';
import { after, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import type { Random } from '../../base/random.ts';
import { bytesToText } from '../../base/text.ts';
import { retryPauseMs } from '../../base/time/retry.ts';
import { sleep } from '../../base/time/waiting.ts';
import type { Placement } from '../../state/placement/api.ts';
import { Replica, type ReplicaChange } from './replica.ts';
import { SharedOwner } from './shared-owner.ts';
import { bytesToPage, deletesMax, pollMs, requestToBytes, roleName, type SharedRequest } from './shared-wire.ts';
import type { Resolved } from '../../config/field.ts';
import type { takeOptions } from './method-options.ts';
import { isPacked, packedToJson } from './shared-values.ts';

const retryMs = 250;
/** Time limit for loading all pages of a snapshot. */
const snapshotMsMax = 60_000;

export interface SharedDeps {
  readonly placement: Placement;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly hasPeerOf040: () => boolean;
  /** Resolves when placement can hand the collections over, or when no node will take them. */
  readonly findSuccessor: () => Promise<void>;
  /** Called with the number of entries that no other node has taken over when this node leaves. */
  readonly abandoned: (entries: number) => void;
}

/**
 * The shared maps, counters, sets and queues of one node. Each such *collection* has an `id` made of its kind and name,
 * and is held by one *owner* node, which `placement` chooses and routes calls to. This class sends the calls of the
 * public API to the owners, and runs this node's own `SharedOwner`.
 */
export class SharedClient {
  readonly clock: Clock;
  readonly #deps: SharedDeps;
  readonly #owner: SharedOwner;
  readonly #stopped = new CancelSource();
  readonly #idPrefix: string;
  #idCount = 0;

  constructor(deps: SharedDeps) {
    const { placement, clock, random, logger } = deps;
    this.clock = clock;
    this.#deps = deps;
    this.#idPrefix = `${Math.floor(clock.wallMs()).toString(36)}.${random.below(0x1_0000_0000).toString(36)}`;
    this.#owner = new SharedOwner(
      placement,
      { abandoned: deps.abandoned },
      { clock, logger, createId: () => this.createId() },
    );
  }

  /** Returns an id that is unique in the cluster, for a queue item or a load of a collection. */
  createId(): string {
    this.#idCount += 1;
    return `${this.#idPrefix}.${this.#idCount.toString(36)}`;
  }

  /** Calls the owner of a collection. The calls of this node reach a collection in order. */
  async call(id: string, request: SharedRequest): Promise<string> {
    const { value = '' } = request;
    const needsJson = isPacked(value) && this.#deps.hasPeerOf040();
    const body = requestToBytes(needsJson ? { ...request, value: packedToJson(value) } : request);
    // `repeat` lets placement resend the call if its response was lost. `key` selects the owner.
    return bytesToText(await this.#deps.placement.call({ role: roleName, key: id, body, repeat: true, ordered: true }));
  }

  async clear(id: string, signal?: AbortSignal): Promise<void> {
    // Each call deletes up to `deletesMax` entries, and returns how many remain. Other nodes may add entries meanwhile,
    // so that number may never reach 0. `remaining` therefore drops by at least `deletesMax` per call, which ends the
    // loop.
    for (let remaining = Infinity; remaining > 0;) {
      signal?.throwIfAborted();
      remaining = Math.min(remaining - deletesMax, Number(await this.call(id, { operation: 'clear' })));
    }
  }

  /** Takes the oldest item of a queue, as JSON. Resolves with the empty string if there is none within the wait. */
  async take(id: string, { waitMs, signal }: Resolved<typeof takeOptions>): Promise<string> {
    const endAt = after(this.clock.now(), waitMs);
    const cancel = new CancelSource();
    const abort = signal && new AbortListener(signal);
    abort?.start(() => cancel.cancel());
    try {
      while (!cancel.cancelled) {
        // Do not pass `cancel` to this call. The owner may already have removed the item, which would then be lost.
        const item = await this.call(id, { operation: 'take' });
        const durationMs = Math.min(pollMs, Math.ceil(endAt - this.clock.now()));
        if (item !== '' || durationMs <= 0) return item;
        await this.#poll(id, { operation: 'await-item', durationMs }, cancel);
        if (this.#stopped.cancelled) throw new ClusterError('stopped', 'the node has stopped', { ran: false });
      }
      throw new ClusterError('cancelled', 'the wait for an item was cancelled', { ran: false });
    } finally {
      abort?.stop();
    }
  }

  /** Loads a consistent snapshot of all entries. */
  async load(id: string): Promise<Replica> {
    // This ordered call is a barrier: earlier calls of this node complete before the snapshot is read.
    await this.call(id, { operation: 'size' });
    const replica = new Replica();
    const endAt = after(this.clock.now(), snapshotMsMax);
    while ((await this.#fetchPage(id, replica, new CancelSource())) === undefined) {
      if (this.clock.now() > endAt) {
        throw new ClusterError('deadline-exceeded', `the shared ${id} changes too fast to be read`);
      }
    }
    return replica;
  }

  /**
   * Polls the owner for changes and calls the listener after each response, until `cancel` is cancelled or the node
   * stops.
   */
  async follow(
    id: string,
    cancel: CancelSource,
    listener: FollowListener,
    replica: Replica = new Replica(),
  ): Promise<void> {
    const isOpen = (): boolean => !cancel.cancelled && !this.#stopped.cancelled;
    const unlisten = this.#stopped.listen(() => cancel.cancel());
    for (let failures = 0; isOpen();) {
      const [read] = await Promise.allSettled([this.#fetchPage(id, replica, cancel)]);
      if (!isOpen()) break;
      failures = read.status === 'fulfilled' ? 0 : failures + 1;
      if (read.status === 'rejected') await this.#backOff(id, read.reason, failures);
      else if (read.value !== undefined) listener(read.value, replica);
    }
    unlisten();
  }

  async stop(): Promise<void> {
    this.#stopped.cancel();
    await this.#deps.findSuccessor();
    this.#owner.stop();
  }

  #backOff(id: string, reason: unknown, failures: number): Promise<void> {
    // Warn once per outage. A single failure is not worth a warning.
    if (failures === 2) this.#deps.logger.warn('changes of shared data do not arrive', { id, reason });
    return sleep(this.clock, retryPauseMs(this.clock, { budget: 'shared data', pause: retryMs }, reason));
  }

  /** Fetches and applies one page. Resolves with its changes, or with `undefined` while a snapshot is incomplete. */
  async #fetchPage(id: string, replica: Replica, cancel: CancelToken): Promise<readonly ReplicaChange[] | undefined> {
    return replica.apply(bytesToPage(await this.#poll(id, { operation: 'follow', cursor: replica.cursor }, cancel)));
  }

  #poll(id: string, request: SharedRequest, cancel: CancelToken): Promise<Uint8Array> {
    return this.#deps.placement.call({ role: roleName, key: id, body: requestToBytes(request), repeat: true, cancel });
  }
}

/** Receives the changes of one response, and the replica with those changes applied. */
export type FollowListener = (changes: readonly ReplicaChange[], replica: Replica) => void;
