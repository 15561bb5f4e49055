import { isIP } from 'node:net';
import type { BaseOptions, SASLOptions } from '@platformatic/kafka';
import { loadPeer } from '../../../../io/nodejs/optional-peers.ts';
import type { BridgeEnd, BridgePlan, BridgeServer } from '../../api/bridge.ts';
import { firstHost, requireString } from '../clients.ts';
import { toClusterError, isKafkaTopic } from './kafka-client.ts';
import { KafkaReader, type ReaderSettings } from './kafka-reader.ts';
import { KafkaWriter, type WriterSettings } from './kafka-writer.ts';
import { parseFields } from '../../file/settings-group.ts';
import { kafkaFields, kafkaForwardFields } from '../options.ts';
import type { Resolved } from '../../../../config/field.ts';

const topicHint = 'give the name of a Kafka topic: letters, digits, ".", "_" and "-"';

type KafkaOptions = Resolved<typeof kafkaFields>;

/** The connector for Kafka. It writes records, and reads them as a consumer group. */
export const kafkaConnector: BridgeEnd = {
  async configure(plan) {
    const kafka = await loadPeer('kafka', 'this bridge');
    const fieldValues = parseFields(plan.settings, kafkaFields);
    const { clientId = `scalebus-${plan.name}`, sasl: mechanism } = fieldValues;
    const writerSettings = readWriter(fieldValues, plan);
    const readerSettings = readReader(fieldValues, plan);
    return {
      async connect(server, context) {
        const options: BaseOptions = {
          clientId,
          bootstrapBrokers: server.hosts.map(({ host, port = 9092 }) => ({ host, port })),
          // An unresponsive host must leave time for the others.
          connectTimeout: Math.ceil(context.connectTimeoutMs / server.hosts.length),
          timeout: context.sendTimeoutMs,
          requestTimeout: context.sendTimeoutMs,
          // After these retries, the bridge's failover chooses the server.
          retries: 3,
          retryDelay: 100,
          ...toSecurityOptions(server, mechanism),
        };
        const client = { kafka, options, context };
        const writer = new KafkaWriter(client, writerSettings);
        let reader: KafkaReader | undefined;
        await writer.open().catch(rethrow);
        return {
          send: (batch) => writer.send(batch).catch(rethrow),
          receive(deliver) {
            reader = new KafkaReader(client, readerSettings);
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
  throw toClusterError(error);
}

function toSecurityOptions(server: BridgeServer, mechanism: SASLOptions['mechanism']): Partial<BaseOptions> {
  const { tls, username = '', password } = server;
  const tlsOptions =
    tls === undefined ? {} : { tls, tlsServerName: tls.servername ?? isIP(firstHost(server, 0).host) === 0 };
  if (password === undefined) return tlsOptions;
  return {
    ...tlsOptions,
    sasl: mechanism === 'OAUTHBEARER' ? { mechanism, token: password } : { mechanism, username, password },
  };
}

function readWriter(fieldValues: KafkaOptions, { forwards }: BridgePlan): WriterSettings {
  const { compression, idempotent, createTopics, partitioner } = fieldValues;
  return {
    compression,
    idempotent,
    createsTopics: createTopics,
    partitioner,
    partitions: forwards.map((forward) => {
      const topic = requireString(forward, 'remoteTopic', topicHint);
      // A topic with `{` is a template, whose results are checked for each message.
      if (!topic.includes('{') && !isKafkaTopic(topic)) throw forward.fault('remoteTopic', topicHint);
      return parseFields(forward, kafkaForwardFields).partition;
    }),
  };
}

function readReader(fieldValues: KafkaOptions, { name, subscriptions }: BridgePlan): ReaderSettings {
  const { group, start, sessionTimeoutMs, decodedMax } = fieldValues;
  return {
    group: group ?? `scalebus-${name}`,
    start,
    sessionTimeoutMs,
    decodedBytesMax: decodedMax,
    topics: subscriptions.map((subscription) => {
      const topic = requireString(subscription, 'remoteTopic', topicHint);
      if (!isKafkaTopic(topic)) throw subscription.fault('remoteTopic', topicHint);
      return topic;
    }),
  };
}
