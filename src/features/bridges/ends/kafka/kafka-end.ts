import { isIP } from 'node:net';
import type { BaseOptions, SASLOptions } from '@platformatic/kafka';
import { loadPeer } from '../../../../io/nodejs/optional-peers.js';
import type { BridgeEnd, BridgePlan, BridgeServer, BridgeSettings } from '../../api/bridge.js';
import { firstHost, requireText } from '../clients.js';
import { explain, isKafkaTopic, type Kafka } from './kafka-client.js';
import { KafkaReader, type ReaderSettings } from './kafka-reader.js';
import { KafkaWriter, type WriterSettings } from './kafka-writer.js';

const topicTodo = 'give the name of a Kafka topic: letters, digits, ".", "_" and "-"';
const mechanisms = ['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512', 'OAUTHBEARER'] as const;

/** Writes records to Kafka, and reads them as a consumer group. */
export const kafkaEnd: BridgeEnd = {
  async configure(plan) {
    const kafka = await loadPeer('kafka', 'this bridge');
    const clientId = plan.settings.text('client_id') ?? `scalebus-${plan.name}`;
    const mechanism = readMechanism(plan.settings);
    const writing = readWriter(plan, kafka);
    const reading = readReader(plan);
    return {
      async connect(server, context) {
        const options: BaseOptions = {
          clientId,
          bootstrapBrokers: server.hosts.map(({ host, port = 9092 }) => ({ host, port })),
          // One host that does not answer must leave time for the others.
          connectTimeout: Math.ceil(context.connectTimeoutMs / server.hosts.length),
          timeout: context.sendTimeoutMs,
          requestTimeout: context.sendTimeoutMs,
          // After these retries, the bridge chooses the server.
          retries: 3,
          retryDelay: 100,
          ...security(server, mechanism),
        };
        const client = { kafka, options, context };
        const writer = new KafkaWriter(client, writing);
        let reader: KafkaReader | undefined;
        await writer.open().catch(rethrow);
        return {
          send: (batch) => writer.send(batch).catch(rethrow),
          receive(deliver) {
            reader = new KafkaReader(client, reading);
            return reader.start(deliver).catch(rethrow);
          },
          async close() {
            await Promise.all([writer.close(), reader?.close()]).catch(rethrow);
          },
        };
      },
    };
  },
};

function rethrow(error: unknown): never {
  throw explain(error);
}

function readMechanism(settings: BridgeSettings): SASLOptions['mechanism'] {
  const typed = settings.text('sasl')?.toUpperCase().replaceAll('_', '-') ?? 'PLAIN';
  const mechanism = mechanisms.find((name) => name === typed);
  if (mechanism === undefined) throw settings.fault('sasl', `give one of ${mechanisms.join(', ')}`);
  return mechanism;
}

function security(server: BridgeServer, mechanism: SASLOptions['mechanism']): Partial<BaseOptions> {
  const { tls, username = '', password } = server;
  const secure =
    tls === undefined ? {} : { tls, tlsServerName: tls.servername ?? isIP(firstHost(server, 0).host) === 0 };
  if (password === undefined) return secure;
  return {
    ...secure,
    sasl: mechanism === 'OAUTHBEARER' ? { mechanism, token: password } : { mechanism, username, password },
  };
}

function readWriter({ settings, forwards }: BridgePlan, kafka: Kafka): WriterSettings {
  const compression = settings.word('compression', ['none', 'gzip', 'snappy', 'lz4', 'zstd']) ?? 'none';
  if (!kafka.compressionsAlgorithms[compression].available) {
    throw settings.fault('compression', 'use lz4, snappy or gzip: zstd needs Node.js 22.15');
  }
  return {
    compression,
    idempotent: settings.flag('idempotent') ?? true,
    createsTopics: settings.flag('create_topics') ?? false,
    partitioner: settings.word('partitioner', ['murmur2', 'crc32', 'round-robin']) ?? 'murmur2',
    partitions: forwards.map((forward) => {
      const topic = requireText(forward, 'remote_topic', topicTodo);
      if (!topic.includes('{') && !isKafkaTopic(topic)) throw forward.fault('remote_topic', topicTodo);
      return forward.expression('partition');
    }),
  };
}

function readReader({ name, settings, subscriptions }: BridgePlan): ReaderSettings {
  const sessionTimeoutMs = settings.duration('session_timeout') ?? 15_000;
  if (sessionTimeoutMs < 1000) throw settings.fault('session_timeout', 'give at least a second, such as 15s');
  return {
    group: settings.text('group') ?? `scalebus-${name}`,
    start: settings.word('start', ['earliest', 'latest']) ?? 'earliest',
    sessionTimeoutMs,
    topics: subscriptions.map((subscription) => {
      const topic = requireText(subscription, 'remote_topic', topicTodo);
      if (!isKafkaTopic(topic)) throw subscription.fault('remote_topic', topicTodo);
      return topic;
    }),
  };
}
