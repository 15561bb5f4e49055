import { retriedByCaller } from '../../../cluster/rpc/machine/retry-policy.ts';
import type { ServiceClient, CallOptions } from '../../../cluster/rpc/service-types.ts';
import type { CancelToken } from '../../../base/cancel.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError, errorText, readField, withoutCode } from '../../../base/errors.ts';
import { isFailover } from '../../../base/failures.ts';
import type { Logger } from '../../../base/logger.ts';
import { retryPauseMs } from '../../../base/time/retry.ts';
import { waitFor } from '../../../base/time/waiting.ts';
import { isAtLimit } from '../../../state/streams/api/engine.ts';
import type { HistoryEntry, HistoryPoint } from '../api.ts';
import type {
  DeviceRange,
  DeviceSummaries,
  HistoryStore,
  StoreCompleteness,
  StoreEntryQuery,
  StoreQuery,
  StoreRange,
  StoreSelection,
} from '../history-store.ts';
import { toDeviceRecords } from '../intake/written-points.ts';
import { type HistoryStreams, internalTopics } from './history-streams.ts';
import type { leaderContract } from './leader-contract.ts';
import type { LeaderSupervisor } from './leader-supervisor.ts';
import { isLessComplete, type HistoryLeader } from './history-leader.ts';
import type { Rewrite } from './rewrite-device.ts';

export interface EmbeddedParts {
  readonly self: string;
  readonly streams: HistoryStreams;
  /** Runs the leader on this node while the node is chosen to lead. */
  readonly supervisor: LeaderSupervisor;
  readonly client: ServiceClient<typeof leaderContract.methods>;
  /** Returns the node that should currently be the leader. */
  readonly findLeader: () => string;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** One request in two forms: a direct call for a leader on this node, and an RPC for a leader on another node. */
interface LeaderRequest<Item> {
  readonly local: (leader: HistoryLeader) => AsyncIterable<Item>;
  readonly remote: (options: CallOptions) => AsyncIterable<Item>;
}

/** How long a request waits for a new leader, counted from its first failure. */
const failoverWaitMs = 15_000;
const retryPolicy = { budget: 'history', pause: 100 };
/** Number of batches that the leader may send ahead. */
const credit = 2;
/** Approximate size limit of one inbox record from `write`. The leader processes a record without yielding. */
const writeBytesMax = 128 * 1024;
const concurrentWritesMax = 8;
/** How long a write waits for the leader to accept its devices. */
const reserveTimeoutMs = 2000;

/**
 * An embedded history (one that is stored on the nodes), or one partition of it, as seen from any node. New data is
 * first recorded in a stream, the inbox. One node, the leader, compacts it and serves all queries.
 *
 * Writes and removals of devices are appended to the inbox, so they work even without a leader. Queries, corrections
 * and `compact` go to the `HistoryLeader`, directly if it is on this node and by RPC otherwise. During a failover they
 * are retried for up to `failoverWaitMs`, but never after part of the result has been delivered.
 */
export class EmbeddedStore implements HistoryStore {
  readonly #parts: EmbeddedParts;

  constructor(parts: EmbeddedParts) {
    this.#parts = parts;
  }

  /**
   * Waits for the leader to read the inbox, and returns how complete a query will be. The caller passes that result to
   * the query methods as `promised`. The leader then fails the query if it can no longer deliver that much, for example
   * after a failover.
   */
  async catchUp(
    { fromMs, toMs }: Pick<StoreRange, 'fromMs' | 'toMs'>,
    cancel: CancelToken,
  ): Promise<StoreCompleteness> {
    const range = { fromMs, toMs };
    return this.#call(
      cancel,
      (leader) => leader.catchUp(range, cancel),
      (options) => this.#parts.client.catchUp(range, { ...options, timeoutMs: failoverWaitMs }),
    );
  }

  /** Runs now the compaction that the leader would otherwise do over the next hours. */
  compact(cancel: CancelToken): Promise<void> {
    return this.#call(
      cancel,
      (leader) => leader.compact(cancel),
      (options) => this.#parts.client.compact(undefined, options),
    );
  }

  listDevices(
    product: string | undefined,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly string[]> {
    return this.#request(cancel, {
      local: (leader) => leader.listDevices(product, cancel, promised),
      remote: (options) => this.#parts.client.listDevices({ product, promised }, { ...options, credit }),
    });
  }

  summarize(
    query: StoreQuery,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly DeviceSummaries[]> {
    return this.#request(cancel, {
      local: (leader) => leader.query(cancel, promised, (reader) => reader.summarize(query)),
      remote: (options) => this.#parts.client.summarize({ ...query, promised }, { ...options, credit }),
    });
  }

  readPoints(
    selection: StoreSelection,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly HistoryPoint[]> {
    return this.#request(cancel, {
      local: (leader) => leader.query(cancel, promised, (reader) => reader.readPoints(selection)),
      remote: (options) => this.#parts.client.readPoints({ ...selection, promised }, { ...options, credit }),
    });
  }

  readEntries(
    query: StoreEntryQuery,
    cancel: CancelToken,
    promised?: StoreCompleteness,
  ): AsyncIterable<readonly HistoryEntry[]> {
    return this.#request(cancel, {
      local: (leader) => leader.query(cancel, promised, (reader) => reader.readEntries(query)),
      remote: (options) => this.#parts.client.readEntries({ ...query, promised }, { ...options, credit }),
    });
  }

  async write(points: readonly HistoryPoint[], cancel: CancelToken): Promise<void> {
    const refusal = await this.#reserveDevices([...new Set(points.map(({ device }) => device))]);
    if (refusal !== undefined) throw new ClusterError('too-large', refusal);
    await this.#write(points, cancel).catch(this.#rethrowInboxError);
  }

  async remove(device: string): Promise<void> {
    await this.#parts.streams.append('inbox', device, { topic: internalTopics.remove }).catch(this.#rethrowInboxError);
  }

  removeRange({ device, ...deletedRange }: DeviceRange, cancel: CancelToken): Promise<void> {
    return this.rewrite({ target: device, without: deletedRange }, cancel);
  }

  move(source: string, target: string, cancel: CancelToken): Promise<void> {
    return this.rewrite({ source, target }, cancel);
  }

  /**
   * Has the leader apply a correction: the deletion of a range of a device's readings, or a move of its data to another
   * device.
   */
  async rewrite(rewrite: Rewrite, cancel: CancelToken): Promise<void> {
    const { client } = this.#parts;
    await this.#call(
      cancel,
      (leader) => leader.rewrite(rewrite, cancel),
      (options) => client.rewrite(rewrite, options),
    );
  }

  /**
   * The leader keeps the names of all devices in memory, up to a limit. This reserves room for these names, and
   * resolves with an error message if there is none. It must happen before the write, because the leader cannot refuse
   * what the inbox has already acknowledged. If the leader is unreachable, the write goes ahead.
   */
  async #reserveDevices(names: readonly string[]): Promise<string | undefined> {
    const { self, supervisor, client, findLeader, streams, logger } = this.#parts;
    const node = findLeader();
    if (node === self) return supervisor.leader?.expectDevices(names);
    try {
      return await client.expectDevices(names, { node, instanceId: streams.id, timeoutMs: reserveTimeoutMs });
    } catch (error) {
      logger.debug('the devices of a write were not checked', { history: streams.history, error });
      return undefined;
    }
  }

  /** Rethrows an error. The generic error of a full stream is replaced by one that says how to free the inbox. */
  readonly #rethrowInboxError = (cause: unknown): never => {
    const { streams } = this.#parts;
    if (!isAtLimit(cause)) throw cause;
    const remedy = streams.isAtEdge ? 'connect the edge to its hub' : 'wait until it is compacted';
    const text = `the inbox of history ${streams.history} is full: ${remedy}, or raise inboxMax of the history`;
    throw new ClusterError('disk-full', text, { cause });
  };

  async #write(points: readonly HistoryPoint[], cancel: CancelToken): Promise<void> {
    const { streams } = this.#parts;
    const stream = await streams.open('inbox');
    let appends: Promise<unknown>[] = [];
    for (const part of cutPoints(points)) {
      if (cancel.cancelled) break;
      // One record for many devices is faster. But an edge uploads its inbox to the hub, which takes the device from
      // the topic of each record, so an edge needs one record per device.
      const records = streams.isAtEdge ? toDeviceRecords(part) : [{ topic: internalTopics.write, value: part }];
      appends.push(Promise.all(records.map(({ topic, value }) => stream.append(value, { topic }))));
      if (appends.length < concurrentWritesMax) continue;
      await Promise.all(appends);
      appends = [];
    }
    await Promise.all(appends);
    if (cancel.cancelled) throw ClusterError.from(cancel.reason, 'cancelled');
  }

  async #call<Result>(
    cancel: CancelToken,
    local: (leader: HistoryLeader) => Promise<Result>,
    remote: (options: CallOptions) => Promise<Result>,
  ): Promise<Result> {
    const request = {
      local: (leader: HistoryLeader) => toSingleItem(local(leader)),
      remote: (options: CallOptions) => toSingleItem(remote(options)),
    };
    for await (const result of this.#request(cancel, request)) return result;
    throw new ClusterError('internal', 'the leader of a history gave no response');
  }

  /**
   * Sends a request to the current leader. Retries during a failover, unless part of the result has already arrived.
   */
  async *#request<Item>(cancel: CancelToken, { local, remote }: LeaderRequest<Item>): AsyncGenerator<Item, void> {
    const { self, supervisor, findLeader, clock, streams } = this.#parts;
    let untilMs: number | undefined;
    const abort = new AbortController();
    const unlisten = cancel.listen((reason) => abort.abort(reason));
    try {
      for (let hasYielded = false; ;) {
        try {
          const node = findLeader();
          const options = {
            node,
            instanceId: streams.id,
            signal: abort.signal,
            timeoutMs: Infinity,
            [retriedByCaller]: isRetryable,
          };
          for await (const item of node === self ? local(await supervisor.find()) : remote(options)) {
            hasYielded = true;
            yield item;
          }
          return;
        } catch (error) {
          if (hasYielded || cancel.cancelled || !isRetryable(error)) throw error;
          // Only the store that replaces this one can reach a new leader on this node, so the caller must retry there.
          if (supervisor.isRetired) throw error;
          untilMs ??= clock.now() + failoverWaitMs;
          // Give up with a code that is not retried. Otherwise the node that sent the query would repeat this whole
          // wait, run into its own deadline, and report a timeout instead of the real reason.
          if (clock.now() >= untilMs) {
            throw new ClusterError('deadline-exceeded', withoutCode(errorText(error)), { cause: error });
          }
          await waitFor(clock, retryPauseMs(clock, retryPolicy, error), (wake) => cancel.listen(wake));
        }
      }
    } finally {
      unlisten();
    }
  }
}

function isRetryable(error: unknown): boolean {
  return (isFailover(error) || readField(error, 'code') === 'not-found') && !isLessComplete(error);
}

async function* toSingleItem<Result>(result: Promise<Result>): AsyncGenerator<Result, void> {
  yield await result;
}

function* cutPoints(points: readonly HistoryPoint[]): Generator<readonly HistoryPoint[], void> {
  let [start, bytes] = [0, 0];
  for (const [at, { device, properties }] of points.entries()) {
    // 40 and 9 estimate the encoding overhead of a point and of a value.
    bytes += device.length + 40;
    for (const path in properties) {
      const value = properties[path];
      bytes += path.length + 9 + (typeof value === 'string' ? value.length : 0);
    }
    if (bytes < writeBytesMax && at < points.length - 1) continue;
    yield points.slice(start, at + 1);
    [start, bytes] = [at + 1, 0];
  }
}
