import { crc32 } from 'node:zlib';
import type { CompressionAlgorithmValue, Producer } from '@platformatic/kafka';
import { ClusterError, errorText, readField, withoutCode } from '../../../core/errors.js';
import type { BridgeFailure, BridgeMessage } from '../../../spi/bridge.js';
import { headersOf, toBuffer } from '../clients.js';
import { groupBy, type Item, Outcome, type Refusal } from '../outcome.js';
import { type Expression, valueToText } from '../values.js';
import { destroyOnCancel, explain, isKafkaTopic, type KafkaClient, nestedErrors } from './kafka-client.js';

/** How records are written. */
export interface WriterSettings {
  readonly compression: CompressionAlgorithmValue;
  readonly idempotent: boolean;
  readonly createsTopics: boolean;
  readonly partitioner: 'murmur2' | 'crc32' | 'round-robin';
  /** The field `partition` of each forward. */
  readonly partitions: readonly (Expression | undefined)[];
}

interface KafkaRecord {
  readonly topic: string;
  readonly partition: number;
  readonly key: Buffer;
  readonly value: Buffer;
  readonly headers: Map<string, string>;
  readonly timestamp: bigint;
}

/** Errors that concern records or one topic. All others concern the link. */
const refusalKinds = new Map<unknown, Refusal['kind']>([
  ['MESSAGE_TOO_LARGE', 'too-large'],
  ['RECORD_LIST_TOO_LARGE', 'too-large'],
  ['INVALID_RECORD', 'refused'],
  ['INVALID_TIMESTAMP', 'refused'],
  ['INVALID_TOPIC_EXCEPTION', 'refused'],
  ['TOPIC_AUTHORIZATION_FAILED', 'retry'],
]);

/** The producer of one link. Calls of `send` must not overlap: the client would give both the same sequence numbers, and Kafka would drop one. */
export class KafkaWriter {
  readonly #client: KafkaClient;
  readonly #settings: WriterSettings;
  readonly #producer: Producer<Buffer, Buffer, string, string>;

  constructor(client: KafkaClient, settings: WriterSettings) {
    const { idempotent, compression, createsTopics } = settings;
    this.#client = client;
    this.#settings = settings;
    this.#producer = new client.kafka.Producer({
      ...client.options,
      idempotent,
      compression,
      autocreateTopics: createsTopics,
      serializers: { headerKey: client.kafka.stringSerializer, headerValue: client.kafka.stringSerializer },
    });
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
    const outcome = new Outcome(batch, this.#client.context);
    const { counts, missing } = await this.#lookUp(batch);
    const items = outcome
      .encode((message) => this.#toRecord(message, counts.get(message.topic)))
      .filter((item) => {
        const refusal = missing.get(item.data.topic);
        if (refusal !== undefined) outcome.fail([item], refusal);
        return refusal === undefined;
      });
    const refused = await this.#produce(items);
    if (refused.size === 0) return outcome.failures();
    for (const [place, group] of groupBy(items, ({ data }) => placeOf(data))) {
      const refusal = refused.get(place);
      if (refusal !== undefined) {
        await outcome.split(group, refusal, async (half) => (await this.#produce(half)).get(place));
      }
    }
    return outcome.failures();
  }

  close(): Promise<void> {
    return this.#producer.close();
  }

  /** Asks for each topic alone, so that a missing one does not stop the others. The client keeps the answers for some seconds. */
  async #lookUp(
    batch: readonly BridgeMessage[],
  ): Promise<{ counts: Map<string, number>; missing: Map<string, Refusal> }> {
    const counts = new Map<string, number>();
    const missing = new Map<string, Refusal>();
    const lookUp = async (topic: string): Promise<void> => {
      try {
        const { topics } = await this.#producer.metadata({ topics: [topic] });
        counts.set(topic, topics.get(topic)?.partitionsCount ?? 1);
      } catch (error) {
        missing.set(topic, toTopicRefusal(topic, error));
      }
    };
    await Promise.all(
      [...new Set(batch.map(({ topic }) => topic))].map(async (topic) => {
        if (isKafkaTopic(topic)) await lookUp(topic);
        else {
          missing.set(topic, {
            kind: 'refused',
            reason: `Kafka does not allow the topic name ${JSON.stringify(topic)}`,
          });
        }
      }),
    );
    return { counts, missing };
  }

  #toRecord(message: BridgeMessage, count: number | undefined): KafkaRecord {
    const key = Buffer.from(message.key);
    return {
      topic: message.topic,
      partition: count === undefined ? 0 : this.#choosePartition(message, key, count),
      key,
      value: toBuffer(message.payload),
      headers: headersOf(message, this.#client.context),
      timestamp: BigInt(Math.floor(message.timeMs)),
    };
  }

  #choosePartition(message: BridgeMessage, key: Buffer, count: number): number {
    const { partitions, partitioner } = this.#settings;
    const expression = partitions[message.route];
    if (expression !== undefined) {
      const chosen = valueToText(expression(message.event));
      if (/^\d+$/.test(chosen) && Number(chosen) < count) return Number(chosen);
      throw new ClusterError('invalid-value', `the topic ${message.topic} has no partition ${chosen.slice(0, 40)}`);
    }
    if (partitioner === 'round-robin') return message.sequence % count;
    return (partitioner === 'crc32' ? crc32(key) : this.#client.kafka.murmur2(key) & 0x7fff_ffff) % count;
  }

  /** Resolves with the partitions that refused their records. All others have stored theirs. */
  async #produce(items: readonly Item<KafkaRecord>[]): Promise<Map<string, Refusal>> {
    if (items.length === 0) return new Map();
    const messages = items.map(({ data }) => data);
    try {
      await this.#producer.send({ messages, acks: -1 });
      return new Map();
    } catch (error) {
      const refused = this.#readRefusals(error, new Set(messages.map(placeOf)));
      // The client has not counted what the other partitions stored. With the same producer id, Kafka would drop their next records.
      if (this.#settings.idempotent) await this.#producer.initIdempotentProducer({});
      return refused;
    }
  }

  /** Throws the error again unless it says for each partition that it has stored or refused its records. */
  #readRefusals(error: unknown, open: Set<string>): Map<string, Refusal> {
    const { protocolErrors, protocolErrorsCodesById } = this.#client.kafka;
    const refused = new Map<string, Refusal>();
    for (const stored of listAt(readField(error, 'produced'), 'offsets')) {
      open.delete(placeOf({ topic: readField(stored, 'topic'), partition: readField(stored, 'partition') }));
    }
    for (const topic of nestedErrors(error).flatMap((inner) => listAt(readField(inner, 'response'), 'responses'))) {
      for (const answer of listAt(topic, 'partitionResponses')) {
        const place = placeOf({ topic: readField(topic, 'name'), partition: readField(answer, 'index') });
        const code = Number(readField(answer, 'errorCode'));
        const id = protocolErrorsCodesById[code] ?? '';
        const kind = refusalKinds.get(id);
        if (kind !== undefined) refused.set(place, { kind, reason: `Kafka: ${protocolErrors[id]?.message ?? id}` });
        if (kind !== undefined || code === 0) open.delete(place);
      }
    }
    if (open.size > 0) throw error;
    return refused;
  }
}

function toTopicRefusal(topic: string, error: unknown): Refusal {
  if (errorText(error).startsWith('Unknown topic')) {
    return { kind: 'retry', reason: `Kafka has no topic ${topic}: create it, or set create_topics` };
  }
  const kind = refusalKinds.get(readField(nestedErrors(error).at(-1), 'apiId'));
  if (kind === undefined) throw error;
  return { kind, reason: `${withoutCode(explain(error).message)} (${topic})` };
}

function placeOf({ topic, partition }: { readonly topic: unknown; readonly partition: unknown }): string {
  return `${String(topic)}:${String(partition)}`;
}

function listAt(value: unknown, name: string): unknown[] {
  const list = readField(value, name);
  return Array.isArray(list) ? list : [];
}
