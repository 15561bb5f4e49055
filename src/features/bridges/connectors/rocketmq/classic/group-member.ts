import { ClusterError, errorText, readField, withoutCode } from '../../../../../base/errors.ts';
import { LimitedLog } from '../../../../../base/limited-log.ts';
import { Listeners } from '../../../../../base/listeners.ts';
import { bytesToText, textToBytes } from '../../../../../base/text.ts';
import { sleep, waitUntil } from '../../../../../base/time/waiting.ts';
import type { BridgeServer } from '../../../api/bridge.ts';
import { hostToString } from '../../clients.ts';
import { ConnectionPool, type Host } from './connection-pool.ts';
import {
  type Frame,
  jsonBytesMax,
  jsonRequest,
  readJson,
  readList,
  type Request,
  requestCodes,
  requireOk,
} from './frames.ts';
import { type Deliver, Inbox } from './inbox.ts';
import { noTopicError } from './name-servers.ts';
import { QueueReader, type ReaderParts } from './queue-reader.ts';
import { type Queue, queueToString, readQueue, shareOf, type TopicRoute } from './routes.ts';
import { filterOf, type GroupSettings, retryTopicOf } from './subscriptions.ts';
import type { LinkDeps } from './write-targets.ts';

/**
 * Interval of the rebalance rounds, which renew locks and membership. A broker expires a lock after 60 s, and a member
 * after 120 s.
 */
const roundIntervalMs = 10_000;
const requestTimeoutMaxMs = 15_000;
/** Interval of the rounds while a lock or a broker is missing. */
const retryIntervalMs = 1000;
/** Delay before a round, so that the notices of many brokers about one change cause only one round. */
const debounceMs = 100;
/** Error codes that affect only one connection. The other brokers may still work. */
const connectionCodes = new Set<unknown>(['link-lost', 'deadline-exceeded', 'unavailable']);

/**
 * Reads the subscriptions of a bridge from RocketMQ, as a member of a consumer group. It lasts as long as one link
 * (connection) of the bridge. A topic consists of queues on several brokers, and its *route* lists them. Brokers do not
 * assign queues, so every member computes by itself which ones it reads: its *share*.
 *
 * Each rebalance *round* fetches the routes, sends heartbeats, computes the share, and takes or renews the locks of its
 * queues. Rounds run periodically, and after a broker reports a change of members.
 *
 * - A `QueueReader` is only started for a queue that this member has locked, and is stopped if the lock is lost or its
 *   broker fails.
 * - A queue that leaves the share is *handed over*: its reader finishes the current delivery and stores its offset, and
 *   only then is the queue unlocked.
 * - The link fails if no broker works, or if one rejects a pull.
 */
export class GroupMember {
  readonly #linkDeps: Omit<LinkDeps, 'pool'>;
  readonly #readerDeps: ReaderParts;
  readonly #topics: readonly string[];
  readonly #log: LimitedLog;
  /** The readers of the locked queues, by queue name. */
  readonly #readers = new Map<string, QueueReader>();
  /** Readers that are handing over their queue, with the promise of that handover. */
  readonly #handovers = new Map<QueueReader, Promise<void>>();
  /** The brokers that know this member, by address, with the time of the last heartbeat. */
  readonly #lastHeartbeats = new Map<string, { readonly master: Host; readonly atMs: number }>();
  readonly #wakeListeners = new Listeners<void>();
  /** The lock requests of the latest round. */
  #locking: Promise<unknown> = Promise.resolve();
  /** True if the next round should start without waiting for its interval. */
  #isDue = false;
  #isClosed = false;

  constructor(server: BridgeServer, link: Omit<LinkDeps, 'pool'>, settings: GroupSettings, deliver: Deliver) {
    const { context } = link;
    const pool = new ConnectionPool(server, context, (notice) => this.#onNotice(notice));
    this.#linkDeps = link;
    this.#readerDeps = {
      context,
      pool,
      settings,
      inbox: new Inbox(deliver),
      requestTimeoutMs: Math.min(requestTimeoutMaxMs, context.sendTimeoutMs),
    };
    this.#topics = [...new Set([...settings.subscriptions.map(({ topic }) => topic), retryTopicOf(settings)])];
    this.#log = new LimitedLog(context.logger, context.clock, 4);
    context.cancel.listen(() => this.#stop());
  }

  /** Resolves after the first round. */
  async start(): Promise<void> {
    this.#run(await this.#rebalance()).catch((error: unknown) => this.#onLost(error));
  }

  /** Stores the offsets and leaves the group, so that the other members can take over immediately. */
  async close(): Promise<void> {
    const { pool, settings } = this.#readerDeps;
    this.#stop();
    try {
      await this.#handOverAll();
      // A round may still be taking new locks. They would keep the other members from those queues until they expire,
      // so wait for the round and release again. Its error is ignored here, because `#run` handles it.
      await Promise.allSettled([this.#locking]);
      await this.#handOverAll();
      const fields = { clientID: this.#linkDeps.clientId, consumerGroup: settings.group };
      await Promise.all(
        Array.from(this.#lastHeartbeats.values(), ({ master }) =>
          this.#request(master, { code: requestCodes.leave, fields }),
        ),
      );
    } finally {
      pool.close();
    }
  }

  #stop(): void {
    this.#isClosed = true;
    for (const reader of this.#readers.values()) reader.stop();
    this.#wake();
  }

  #wake(): void {
    this.#isDue = true;
    this.#wakeListeners.tell();
  }

  #onLost(error: unknown): void {
    if (!this.#isClosed) this.#readerDeps.context.onLost(error);
  }

  async #run(readsWholeShareAtStart: boolean): Promise<void> {
    const { clock } = this.#readerDeps.context;
    for (let readsWholeShare = readsWholeShareAtStart; ; readsWholeShare = await this.#rebalance()) {
      await waitUntil(
        clock,
        readsWholeShare ? roundIntervalMs : retryIntervalMs,
        () => this.#isDue,
        (notify) => this.#wakeListeners.add(notify),
      );
      if (!this.#isClosed) await sleep(clock, debounceMs);
      if (this.#isClosed) return;
      this.#isDue = false;
    }
  }

  /** Runs one rebalance. Resolves with true if this member now reads its whole share. */
  async #rebalance(): Promise<boolean> {
    const routes = await this.#findRoutes();
    const masters = new Map<string, Host>();
    for (const { brokers } of routes.values()) {
      for (const { name, master } of brokers) if (master !== undefined) masters.set(name, master);
    }
    const membersByBroker = await this.#onEachBroker(masters, (master) => this.#join(master));
    const share = [...routes].flatMap(([topic, route]) => {
      // Use the member list from a broker of this topic, because other brokers know members that read other topics.
      const members = route.brokers
        .map(({ name }) => membersByBroker.get(name))
        .find((memberIds) => memberIds !== undefined);
      return members === undefined ? [] : shareOf(topic, route, members, this.#linkDeps.clientId);
    });
    if (this.#isClosed) return true;
    const assigned = new Set(share.map(queueToString));
    for (const [name, reader] of this.#readers) {
      const master = masters.get(reader.queue.brokerName);
      if (!assigned.has(name) || master === undefined || hostToString(master) !== hostToString(reader.master)) {
        void this.#handOver(reader);
      }
    }
    const healthyMasters = new Map([...masters].filter(([name]) => membersByBroker.has(name)));
    this.#locking = this.#onEachBroker(healthyMasters, (master, name) => this.#lock(master, name, share));
    await this.#locking;
    return share.every((queue) => this.#readers.has(queueToString(queue))) && this.#handovers.size === 0;
  }

  async #findRoutes(): Promise<Map<string, TopicRoute>> {
    const { settings } = this.#readerDeps;
    const found = await Promise.all(
      this.#topics.map(async (topic) => [topic, await this.#linkDeps.nameServers.findRoute(topic)] as const),
    );
    const routes = new Map(found.flatMap(([topic, route]) => (route === undefined ? [] : [[topic, route] as const])));
    const missing = settings.subscriptions.filter(({ topic }) => !routes.has(topic));
    for (const { topic } of missing) {
      if (missing.length === settings.subscriptions.length) throw noTopicError(topic);
      this.#log.warn('a bridge cannot read a topic of RocketMQ', { error: noTopicError(topic) });
    }
    return routes;
  }

  /** Runs `work` on each broker. Resolves with the successful results by broker name, and rejects if there is none. */
  async #onEachBroker<Result>(
    masters: ReadonlyMap<string, Host>,
    work: (master: Host, name: string) => Promise<Result>,
  ): Promise<Map<string, Result>> {
    const results = new Map<string, Result>();
    const errors = new Map<string, ClusterError>();
    const tryAt = async ([name, master]: readonly [string, Host]): Promise<void> => {
      try {
        results.set(name, await work(master, name));
      } catch (error) {
        errors.set(name, ClusterError.from(error, 'unavailable'));
        this.#forgetBroker(master);
      }
    };
    await Promise.all(Array.from(masters, tryAt));
    if (results.size === 0) {
      throw (
        [...errors.values()][0] ?? new ClusterError('unavailable', 'RocketMQ: no broker of the topics has a master')
      );
    }
    for (const [broker, error] of errors) {
      this.#log.warn('a bridge cannot read from a broker of RocketMQ', { broker, error });
    }
    return results;
  }

  /**
   * Drops the state of a failed broker. The locks that this member had there may have expired, and the broker does not
   * count a new connection as a member until it gets a heartbeat.
   */
  #forgetBroker(master: Host): void {
    const address = hostToString(master);
    this.#lastHeartbeats.delete(address);
    for (const reader of this.#readers.values()) {
      if (hostToString(reader.master) === address) this.#discardReader(reader);
    }
  }

  #discardReader(reader: QueueReader): void {
    const name = queueToString(reader.queue);
    reader.stop();
    if (this.#readers.get(name) === reader) this.#readers.delete(name);
  }

  /** Sends a heartbeat if one is due, and resolves with the members that this broker knows. */
  async #join(master: Host): Promise<string[]> {
    const { context, settings } = this.#readerDeps;
    const { group } = settings;
    const atMs = context.clock.now();
    // A heartbeat whose subscriptions differ from those of another member makes the broker notify the group, which
    // starts a round. If every round sent a heartbeat, two such members would trigger each other forever.
    if (atMs - (this.#lastHeartbeats.get(hostToString(master))?.atMs ?? -Infinity) >= roundIntervalMs) {
      await this.#request(master, this.#heartbeat());
      this.#lastHeartbeats.set(hostToString(master), { master, atMs });
    }
    const request = { code: requestCodes.members, fields: { consumerGroup: group } };
    const response = await this.#request(master, request).catch((cause: unknown) => {
      if (readField(cause, 'code') !== 'rejected') throw cause;
      throw new ClusterError('rejected', `${withoutCode(errorText(cause))}: create the consumer group ${group}`, {
        cause,
      });
    });
    const members = readList(readJson(response.body, 'list of members'), 'consumerIdList').filter(
      (id) => typeof id === 'string',
    );
    if (members.includes(this.#linkDeps.clientId)) return members;
    throw new ClusterError('unavailable', `RocketMQ does not list this bridge in the group ${group}`);
  }

  #heartbeat(): Request {
    const { settings } = this.#readerDeps;
    // The broker keeps one filter per topic for the whole group: the one with the highest `subVersion`. A Java client
    // in the same group relies on that filter, while this member sends its own with each pull. Version 0 therefore
    // leaves the Java client's filter in place.
    const subscriptionDataSet = this.#topics.map((topic) => ({
      topic,
      subString: filterOf(settings, topic),
      subVersion: 0,
      expressionType: 'TAG',
    }));
    const consumer = {
      groupName: settings.group,
      consumeType: 'CONSUME_PASSIVELY',
      messageModel: 'CLUSTERING',
      consumeFromWhere: settings.start === 'latest' ? 'CONSUME_FROM_LAST_OFFSET' : 'CONSUME_FROM_FIRST_OFFSET',
      subscriptionDataSet,
    };
    return jsonRequest(requestCodes.heartbeat, {
      clientID: this.#linkDeps.clientId,
      producerDataSet: [],
      consumerDataSet: [consumer],
    });
  }

  /**
   * Takes and renews the locks at one broker, including those of queues that are being handed over but still
   * delivering.
   */
  async #lock(master: Host, broker: string, share: readonly Queue[]): Promise<void> {
    const isOnBroker = ({ brokerName }: Queue): boolean => brokerName === broker;
    const existingReaders = [...this.#readers.values()].filter(({ queue }) => isOnBroker(queue));
    // A reader that was dropped during its handover will still store its offset and unlock its queue. That queue must
    // not get a new reader until then.
    const occupiedQueues = new Set(
      [...existingReaders, ...this.#handovers.keys()].map(({ queue }) => queueToString(queue)),
    );
    const newQueues = share.filter((queue) => isOnBroker(queue) && !occupiedQueues.has(queueToString(queue)));
    const renewed = existingReaders.filter((reader) => !this.#handovers.has(reader) || reader.isDelivering);
    const queues = [...renewed.map(({ queue }) => queue), ...newQueues];
    if (queues.length === 0) return;
    const { body } = await this.#request(master, this.#lockRequest(requestCodes.lock, queues));
    const locked = new Set(
      readList(readJson(body, 'list of locks'), 'lockOKMQSet').map((one) => queueToString(readQueue(one))),
    );
    for (const reader of renewed) if (!locked.has(queueToString(reader.queue))) this.#discardReader(reader);
    for (const queue of newQueues) if (locked.has(queueToString(queue))) this.#startReader(queue, master);
  }

  #startReader(queue: Queue, master: Host): void {
    const reader = new QueueReader(this.#readerDeps, queue, master);
    this.#readers.set(queueToString(queue), reader);
    if (this.#isClosed) return;
    reader.run().catch((error: unknown) => {
      if (!connectionCodes.has(readField(error, 'code'))) this.#onLost(error);
      else if (this.#readers.get(queueToString(queue)) === reader) {
        this.#forgetBroker(master);
        this.#wake();
      }
    });
  }

  async #handOverAll(): Promise<void> {
    await Promise.all(Array.from(this.#readers.values(), (reader) => this.#handOver(reader)));
  }

  #handOver(reader: QueueReader): Promise<void> {
    const release = async (): Promise<void> => {
      try {
        await reader.finish();
        await this.#request(reader.master, this.#lockRequest(requestCodes.unlock, [reader.queue]));
      } catch (error) {
        if (this.#readerDeps.context.cancel.cancelled) return;
        const queue = queueToString(reader.queue);
        this.#log.warn('a bridge could not hand over a queue of RocketMQ, so its last messages may come again', {
          queue,
          error,
        });
      } finally {
        this.#discardReader(reader);
        this.#handovers.delete(reader);
      }
    };
    const released = this.#handovers.get(reader) ?? release();
    this.#handovers.set(reader, released);
    return released;
  }

  #lockRequest(code: number, mqSet: readonly Queue[]): Request {
    return jsonRequest(code, {
      consumerGroup: this.#readerDeps.settings.group,
      clientId: this.#linkDeps.clientId,
      mqSet,
    });
  }

  async #request(master: Host, request: Request): Promise<Frame> {
    return requireOk(await this.#readerDeps.pool.query(master, request, this.#readerDeps.requestTimeoutMs));
  }

  #onNotice({ code, body }: Frame): void {
    if (code === requestCodes.membersChanged) this.#wake();
    if (code !== requestCodes.resetOffsets) return;
    // When an operator resets the group's offsets, a RocketMQ 4 broker only sends the new ones to the members, which
    // must apply them. The body maps queues to offsets, as in `{"topic":"t",…}:42`. Such keys are not valid JSON, so
    // the pairs are extracted with a regular expression.
    for (const [, key = '', offset] of bytesToText(body.subarray(0, jsonBytesMax)).matchAll(
      /(\{[^{}]*\}):(\d{1,15})/g,
    )) {
      this.#readers.get(queueToString(readQueue(readJson(textToBytes(key), 'queue'))))?.reset(Number(offset));
    }
  }
}
