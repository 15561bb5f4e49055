import { crc32 } from 'node:zlib';
import type { Broker, CompressionAlgorithmValue, Producer, ProducerInfo } from '@platformatic/kafka';
import { ClusterError, errorText, readField, withoutCode } from '../../../../base/errors.ts';
import { sleep } from '../../../../base/time/waiting.ts';
import type { BridgeFailure, BridgeMessage } from '../../api/bridge.ts';
import { positionPrefixOf } from '../clients.ts';
import { groupBy, type EncodedMessage, BatchOutcome, type Refusal } from '../outcome.ts';
import { valueToString } from '../values.ts';
import type { EventFunction } from '../../file/field-kinds.ts';
import {
  describeCode,
  destroyOnCancel,
  toClusterError,
  isKafkaTopic,
  type KafkaClient,
  nestedErrors,
} from './kafka-client.ts';
import { murmur2 } from './murmur2.ts';
import { type PartitionBatch, produce } from './produce.ts';
import { recordsToBatch } from './record-batch.ts';

export interface WriterSettings {
  readonly compression: CompressionAlgorithmValue;
  readonly idempotent: boolean;
  readonly createsTopics: boolean;
  readonly partitioner: 'murmur2' | 'crc32' | 'round-robin';
  /** For each item of the bridge's `forwards`, the expression that chooses the partition, if it has one. */
  readonly partitions: readonly (EventFunction<unknown> | undefined)[];
}

/** A message with its encoded key and its partition. */
type PartitionedItem = EncodedMessage<{ readonly key: Buffer; readonly partition: number }>;

/** The records of one partition. */
interface PartitionItems {
  readonly topic: string;
  readonly partition: number;
  readonly items: readonly PartitionedItem[];
}

/** The encoded batch for one partition. `result` is undefined until Kafka has stored or finally rejected it. */
interface PartitionRequest extends PartitionItems, PartitionBatch {
  result?: 'stored' | Refusal;
}

/**
 * The Kafka errors that are caused by records or by the settings of one topic, with how the bridge treats each. Kafka
 * returns them before it stores anything. `unclear` means that either a message or the server may be the cause. With
 * `needsWitness`, the bridge only drops the message once another one for the same destination has been delivered, which
 * shows that the server works.
 */
const refusalKinds = new Map<unknown, Omit<Refusal, 'reason'>>([
  ['MESSAGE_TOO_LARGE', { kind: 'too-large' }],
  ['RECORD_LIST_TOO_LARGE', { kind: 'too-large' }],
  ['INVALID_RECORD', { kind: 'unclear' }],
  ['INVALID_TIMESTAMP', { kind: 'unclear' }],
  ['CORRUPT_MESSAGE', { kind: 'unclear' }],
  ['INVALID_TOPIC_EXCEPTION', { kind: 'refused', needsWitness: true }],
  ['TOPIC_AUTHORIZATION_FAILED', { kind: 'retry', needsWitness: true }],
]);
/**
 * Matches the Kafka errors that concern the producer or its login. Like those that Kafka marks as retriable, they are
 * never blamed on a record.
 */
const producerError = /PRODUCER|SEQUENCE|CLUSTER_AUTHORIZATION|UNSUPPORTED_VERSION/;

const attemptsMax = 4;
const retryMs = 100;

/**
 * The Kafka producer for one connection of a bridge. `send` groups a batch by partition, encodes one record batch for
 * each, and sends one Produce request to each leader. If a partition rejects its records, `BatchOutcome` bisects them
 * to find the bad ones.
 *
 * With idempotence, the writer tracks the sequence number of each partition itself:
 * - A sequence number only advances when Kafka has confirmed the batch.
 * - A retry sends the same bytes, so Kafka can recognise it as a duplicate.
 * - If it is unknown whether a batch was stored, its sequence numbers are never reused for other records. Either a new
 *   producer id is requested, or `send` rejects.
 *
 * Calls of `send` must not overlap, and after a rejection the writer must not be used again.
 */
export class KafkaWriter {
  readonly #client: KafkaClient;
  readonly #settings: WriterSettings;
  /**
   * The producer of the client library. It is used only for connections, metadata and the producer id, because its
   * `send` loses track of the sequence numbers when one partition rejects a request.
   */
  readonly #producer: Producer;
  /** The next sequence number for each `topic:partition`, under the current `#producerId`. */
  readonly #sequences = new Map<string, number>();
  #producerId: ProducerInfo | undefined;
  /**
   * True if a failed request may have been stored, so that a new producer id is needed. Kafka would drop other records
   * with the same sequence numbers as duplicates.
   */
  #needsNewProducerId = false;

  constructor(client: KafkaClient, settings: WriterSettings) {
    this.#client = client;
    this.#settings = settings;
    this.#producer = new client.kafka.Producer({ ...client.options, autocreateTopics: settings.createsTopics });
    destroyOnCancel(this.#producer.connections, client.context);
  }

  async open(): Promise<void> {
    try {
      await this.#producer.metadata({ topics: [] });
    } catch (error) {
      await this.close();
      throw error;
    }
  }

  async send(batch: readonly BridgeMessage[]): Promise<BridgeFailure[]> {
    const outcome = new BatchOutcome(batch, this.#client.context);
    const { counts, missing } = await this.#fetchPartitionCounts(batch);
    const partitioned = outcome.encode((message) => {
      const key = Buffer.from(message.key);
      const count = counts.get(message.topic);
      return { key, partition: count === undefined ? 0 : this.#choosePartition(message, key, count) };
    });
    const groups = [...groupBy(partitioned, ({ message }) => message.topic)].flatMap(([topic, ofTopic]) => {
      const refusal = missing.get(topic);
      if (refusal === undefined) {
        return Array.from(
          groupBy(ofTopic, ({ data }) => data.partition),
          ([partition, items]) => ({ topic, partition, items }),
        );
      }
      outcome.fail(ofTopic, refusal);
      return [];
    });
    const refusals = await this.#produceWithRetries(groups);
    for (const [at, group] of groups.entries()) {
      const refusal = refusals[at];
      if (refusal !== undefined) {
        await outcome.bisect(
          group.items,
          refusal,
          async (items) => (await this.#produceWithRetries([{ ...group, items }]))[0],
        );
      }
    }
    return outcome.failures();
  }

  close(): Promise<void> {
    return this.#producer.close();
  }

  /**
   * Fetches the partition count of each topic separately, so that a missing topic does not block the others. The client
   * caches the responses for a few seconds.
   */
  async #fetchPartitionCounts(
    batch: readonly BridgeMessage[],
  ): Promise<{ counts: Map<string, number>; missing: Map<string, Refusal> }> {
    const counts = new Map<string, number>();
    const topicRefusals = new Map<string, Refusal>();
    const lookUp = async (topic: string): Promise<void> => {
      try {
        const { topics } = await this.#producer.metadata({ topics: [topic] });
        counts.set(topic, topics.get(topic)?.partitionsCount ?? 1);
      } catch (error) {
        topicRefusals.set(topic, toTopicRefusal(topic, error));
      }
    };
    await Promise.all(
      [...new Set(batch.map(({ topic }) => topic))].map(async (topic) => {
        if (isKafkaTopic(topic)) await lookUp(topic);
        else {
          topicRefusals.set(topic, {
            kind: 'refused',
            reason: `Kafka does not allow the topic name ${JSON.stringify(topic)}`,
          });
        }
      }),
    );
    return { counts, missing: topicRefusals };
  }

  #choosePartition(message: BridgeMessage, key: Buffer, count: number): number {
    const { partitions, partitioner } = this.#settings;
    const expression = partitions[message.route];
    if (expression !== undefined) {
      const chosen = valueToString(expression(message.event));
      if (/^\d+$/.test(chosen) && Number(chosen) < count) return Number(chosen);
      throw new ClusterError('invalid-value', `the topic ${message.topic} has no partition ${chosen.slice(0, 40)}`);
    }
    if (partitioner === 'round-robin') return message.sequence % count;
    return (partitioner === 'crc32' ? crc32(key) : murmur2(key)) % count;
  }

  async #ensureProducerId(): Promise<void> {
    if (!this.#settings.idempotent || (this.#producerId !== undefined && !this.#needsNewProducerId)) return;
    this.#producerId = await this.#producer.initIdempotentProducer({ producerId: -1n, producerEpoch: -1 });
    this.#sequences.clear();
    this.#needsNewProducerId = false;
  }

  /**
   * Produces the groups, and resolves with the refusal of each one that was not stored. A retry has the same bytes, so
   * Kafka recognises it.
   */
  async #produceWithRetries(groups: readonly PartitionItems[]): Promise<(Refusal | undefined)[]> {
    const { kafka, context } = this.#client;
    if (groups.length === 0) return [];
    await this.#ensureProducerId();
    const head = {
      compression: this.#settings.compression,
      producer: this.#producerId,
      positionPrefix: positionPrefixOf(context),
    };
    const requests = groups.map((group): PartitionRequest => {
      const { topic, partition, items } = group;
      return {
        topic,
        partition,
        items,
        bytes: recordsToBatch(kafka, items, {
          ...head,
          firstSequence: this.#sequences.get(partitionKeyOf(group)) ?? 0,
        }),
      };
    });
    for (let attempt = 1; ; attempt += 1) {
      const unresolved = requests.filter(({ result }) => result === undefined);
      const { topics, brokers } = await this.#producer.metadata({
        topics: [...new Set(unresolved.map(({ topic }) => topic))],
        forceUpdate: attempt > 1,
      });
      const byLeader = groupBy(unresolved, ({ topic, partition }) =>
        brokers.get(topics.get(topic)?.partitions[partition]?.leader ?? -1),
      );
      const results = await Promise.allSettled(
        Array.from(byLeader, ([leader, leaderRequests]) => this.#sendTo(leader, leaderRequests, attempt === 1)),
      );
      const failed = results.find((result) => result.status === 'rejected');
      if (failed === undefined) return requests.map(({ result }) => (result === 'stored' ? undefined : result));
      if (attempt === attemptsMax || context.cancel.cancelled) throw failed.reason;
      await sleep(context.clock, retryMs);
    }
  }

  /** Sends requests to one leader. Rejects unless every request has a result afterwards. */
  async #sendTo(
    leader: Broker | undefined,
    requests: readonly PartitionRequest[],
    isFirstAttempt: boolean,
  ): Promise<void> {
    if (leader === undefined) throw new ClusterError('unavailable', 'Kafka: a partition has no leader');
    const codes = await produce(this.#client, await this.#producer.connections.get(leader), requests);
    let failure: string | undefined;
    for (const [at, request] of requests.entries()) {
      if (codes[at] === 0) {
        request.result = 'stored';
        this.#sequences.set(
          partitionKeyOf(request),
          ((this.#sequences.get(partitionKeyOf(request)) ?? 0) + request.items.length) % 2 ** 31,
        );
        continue;
      }
      const { id, reason, isRetriable } = describeCode(this.#client.kafka, codes[at] ?? -1);
      const knownRefusal = refusalKinds.get(id);
      const isConnectionError = knownRefusal === undefined && (isRetriable || producerError.test(id));
      // A rejection is only final on the first attempt. On a retry, Kafka may have stored an earlier attempt whose
      // response was lost. Bisecting would then reuse its sequence numbers for other records, so the attempt fails
      // instead.
      if (isConnectionError || !isFirstAttempt) failure = reason;
      else request.result = { kind: 'unclear', ...knownRefusal, reason };
      // After an unknown error, the batch may have been stored all the same.
      if (knownRefusal === undefined && request.result !== undefined) this.#needsNewProducerId = true;
    }
    if (failure !== undefined) throw new ClusterError('unavailable', failure);
  }
}

function toTopicRefusal(topic: string, error: unknown): Refusal {
  if (errorText(error).startsWith('Unknown topic')) {
    return {
      kind: 'retry',
      needsWitness: true,
      reason: `Kafka has no topic ${topic}: create it, or set create_topics`,
    };
  }
  const knownRefusal = refusalKinds.get(readField(nestedErrors(error).at(-1), 'apiId'));
  if (knownRefusal === undefined) throw error;
  return { ...knownRefusal, reason: `${withoutCode(toClusterError(error).message)} (${topic})` };
}

function partitionKeyOf({ topic, partition }: PartitionItems): string {
  return `${topic}:${partition}`;
}
