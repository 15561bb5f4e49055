import type { Broker, ConnectionPool, Consumer } from '@platformatic/kafka';
import { emptyBytes } from '../../../../base/bytes.ts';
import { ClusterError } from '../../../../base/errors.ts';
import { sleep } from '../../../../base/time/waiting.ts';
import type { ReceivedMessage } from '../../api/bridge.ts';
import { toBuffer } from '../clients.ts';
import { groupBy } from '../outcome.ts';
import { type FetchedPartition, fetchPartitions, type Position } from './fetch-partitions.ts';
import { destroyOnCancel, toClusterError, type KafkaClient } from './kafka-client.ts';
import { PartitionReading } from './partition-reading.ts';
import type { FetchedRecord } from './read-batches.ts';

export interface ReaderSettings {
  readonly group: string;
  readonly start: 'earliest' | 'latest';
  readonly sessionTimeoutMs: number;
  readonly decodedBytesMax: number;
  /** The topic of each subscription. */
  readonly topics: readonly string[];
}

type Deliver = (batch: readonly ReceivedMessage[]) => Promise<void>;

const idleWaitMs = 200;

/**
 * Reads the Kafka topics of a bridge's subscriptions, as a member of a consumer group. It lasts as long as one
 * connection of the bridge. It loops over fetch, deliver and commit, so an offset is only committed after the bridge
 * has processed its records. After each group join, it reloads the positions of its assigned partitions. Any error ends
 * the loop, and is reported through `onLost`.
 *
 * The client library maintains the group membership. Its own message stream is not used, because that tracks only one
 * aborted transaction per producer in a fetch, and fails forever at an offset that was deleted.
 */
export class KafkaReader {
  readonly #client: KafkaClient;
  readonly #settings: ReaderSettings;
  readonly #consumer: Consumer;
  /** Separate connections for fetching, because a waiting fetch would block the heartbeats on its connection. */
  readonly #fetchPool: ConnectionPool;
  /** Read positions of the assigned partitions, in the order of the next fetch. */
  #positions: Position[] = [];
  /** True after a group join, until `#positions` is reloaded. */
  #isReassigned = false;
  #isClosed = false;
  /** The partition counts of all topics at the last check, to detect new partitions. */
  #partitionCounts: string | undefined;
  #running: Promise<void> | undefined;

  constructor(client: KafkaClient, settings: ReaderSettings) {
    const { kafka, options, context } = client;
    const { group, sessionTimeoutMs } = settings;
    this.#client = client;
    this.#settings = settings;
    this.#consumer = new kafka.Consumer({
      ...options,
      groupId: group,
      sessionTimeout: sessionTimeoutMs,
      rebalanceTimeout: sessionTimeoutMs,
      heartbeatInterval: Math.min(1000, Math.floor(sessionTimeoutMs / 3)),
      // Joining can take as long as the session timeout of a dead member.
      requestTimeout: sessionTimeoutMs + context.sendTimeoutMs,
      retries: 10,
      retryDelay: 300,
    });
    this.#fetchPool = new kafka.ConnectionPool(options.clientId, {
      ...options,
      requestTimeout: idleWaitMs + context.sendTimeoutMs,
    });
    this.#consumer.on('consumer:group:join', () => (this.#isReassigned = true));
    this.#consumer.on('consumer:heartbeat:error', ({ error }) => this.#onLost(error));
    this.#consumer.on('error', (error) => this.#onLost(error));
    destroyOnCancel(this.#consumer.connections, context);
    destroyOnCancel(this.#fetchPool, context);
    context.cancel.listen(() => {
      this.#isClosed = true;
      // This only stops the heartbeats. Without its sockets, the consumer cannot leave the group.
      this.#consumer.close(true, () => undefined);
    });
  }

  /** Starts reading. Resolves when the topics are found. */
  async start(deliver: Deliver): Promise<void> {
    this.#consumer.topics.trackAll(...this.#settings.topics);
    await this.#consumer.metadata({ topics: this.#consumer.topics.current });
    this.#running = this.#run(deliver).catch((error: unknown) => this.#onLost(error));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#running;
    await Promise.all([this.#consumer.close(), this.#fetchPool.close()]);
  }

  #onLost(error: unknown): void {
    if (!this.#isClosed) this.#client.context.onLost(toClusterError(error));
  }

  async #run(deliver: Deliver): Promise<void> {
    const { clock } = this.#client.context;
    let waitMs = 0;
    while (!this.#isClosed) {
      const { id, topics, brokers } = await this.#consumer.metadata({ topics: this.#consumer.topics.current });
      // New partitions are only assigned when a member rejoins.
      const counts = this.#settings.topics.map((topic) => topics.get(topic)?.partitionsCount).join();
      if (counts !== this.#partitionCounts) await this.#consumer.joinGroup({});
      this.#partitionCounts = counts;
      if (this.#isReassigned) {
        await this.#loadPositions();
        continue;
      }
      // -1 stands for a partition without a leader, for which `#fetch` throws.
      const byLeader = groupBy(
        this.#positions,
        ({ topic, partition }) => topics.get(topic)?.partitions[partition]?.leader ?? -1,
      );
      if (byLeader.size === 0) {
        await sleep(clock, idleWaitMs);
      }
      const errors: (ClusterError | undefined)[] = [];
      const positionsWithData = await Promise.all(
        Array.from(byLeader, async ([leader, positions]) => {
          const responses = await this.#fetch(brokers.get(leader), positions, waitMs);
          for (const [position, response] of responses) {
            errors.push(await this.#deliver(position, response, topics.get(position.topic)?.id ?? id, deliver));
          }
          return responses.map(([position]) => position);
        }),
      );
      const advanced = new Set(positionsWithData.flat());
      // Commit what was delivered before reporting a batch that could not be read.
      await this.#commit([...advanced]);
      const readError = errors.find((one) => one !== undefined);
      if (readError !== undefined) throw readError;
      // Kafka fills a fetch in the order of the request, so the partitions that got nothing go first.
      this.#positions.sort((one, other) => Number(advanced.has(one)) - Number(advanced.has(other)));
      waitMs = advanced.size === 0 ? idleWaitMs : 0;
    }
  }

  /**
   * Loads the committed offsets of the assigned partitions. In Kafka, the timestamp -2 selects the first offset and -1
   * the end, and a negative committed offset means that there is none.
   */
  async #loadPositions(): Promise<void> {
    this.#isReassigned = false;
    this.#positions = [];
    const assignments = this.#consumer.assignments ?? [];
    if (assignments.length === 0) return;
    const topics = assignments.map(({ topic }) => topic);
    this.#consumer.clearMetadata();
    const committed = await this.#consumer.listCommittedOffsets({ topics: assignments });
    const firstOffsets = await this.#consumer.listOffsets({ topics, timestamp: -2n });
    const endOffsets = await this.#consumer.listOffsets({ topics, timestamp: -1n, isolationLevel: 0 });
    this.#positions = assignments.flatMap(({ topic, partitions }) =>
      partitions.map((partition) => {
        const [offset = -1n, first = 0n, end = 0n] = [committed, firstOffsets, endOffsets].map(
          (offsets) => offsets.get(topic)?.[partition],
        );
        if (offset < 0n) return { topic, partition, offset: this.#settings.start === 'latest' ? end : first };
        if (offset >= first && offset <= end) return { topic, partition, offset };
        this.#client.context.logger.warn(
          `Kafka no longer has offset ${offset} of ${topic}, partition ${partition}; the bridge continues at ${first}`,
        );
        return { topic, partition, offset: first };
      }),
    );
    // Commit the start positions. Otherwise `latest` would skip records that arrive between this link and the next one.
    await this.#commit(this.#positions);
  }

  /** Resolves with the partitions that have records. */
  async #fetch(
    broker: Broker | undefined,
    positions: Position[],
    waitMs: number,
  ): Promise<[Position, FetchedPartition][]> {
    if (broker === undefined) throw new ClusterError('unavailable', 'Kafka: a partition has no leader');
    const fetched = await fetchPartitions(this.#client.kafka, await this.#fetchPool.get(broker), positions, waitMs);
    const responses = new Map(fetched.map((one) => [`${one.topic}:${one.partition}`, one]));
    return positions.flatMap((position) => {
      const response = responses.get(`${position.topic}:${position.partition}`);
      return response === undefined || response.bytes.length === 0 ? [] : [[position, response]];
    });
  }

  /**
   * Delivers the records of one partition. If a batch cannot be read, delivers those before it and resolves with the
   * error. `topicId` differs between clusters, and after a topic was deleted and recreated.
   */
  async #deliver(
    position: Position,
    response: FetchedPartition,
    topicId: string,
    deliver: Deliver,
  ): Promise<ClusterError | undefined> {
    const { topic, partition } = position;
    // The indexes of the bridge's subscriptions to this topic. Each of them gets every record.
    const routes = this.#settings.topics.flatMap((name, route) => (name === topic ? [route] : []));
    const reading = new PartitionReading(this.#client.kafka, response, position.offset, this.#settings.decodedBytesMax);
    for await (const records of reading.chunks()) {
      await deliver(
        records.flatMap((record) =>
          routes.map((route) => toMessage(record, route, topic, `${topicId}-${partition}-${record.offset}`)),
        ),
      );
    }
    position.offset = reading.offset;
    return reading.error;
  }

  async #commit(positions: readonly Position[]): Promise<void> {
    if (positions.length === 0) return;
    await this.#consumer.commit({
      offsets: positions.map(({ topic, partition, offset }) => ({ topic, partition, offset, leaderEpoch: -1 })),
    });
  }
}

function toMessage({ key, value, headers }: FetchedRecord, route: number, topic: string, id: string): ReceivedMessage {
  return {
    route,
    topic,
    id,
    payload: value ?? emptyBytes,
    headers: Object.fromEntries(headers.map(([name, text]) => [decodeString(name), decodeString(text)])),
    ...(key === undefined ? {} : { key: decodeString(key) }),
  };
}

function decodeString(bytes: Uint8Array = emptyBytes): string {
  return toBuffer(bytes).toString();
}
