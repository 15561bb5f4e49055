/** The fields of the built-in connectors. This file loads no client library. */
import type { Group } from '../../../config/field.ts';
import { utf8Length } from '../../../base/text.ts';
import {
  boolean,
  choice,
  converted,
  count,
  duration,
  either,
  fields,
  having,
  map,
  size,
} from '../../../config/kinds.ts';
import {
  anyString,
  bridgeSecret,
  expression,
  orEmpty,
  signingSecret,
  template,
  stringList,
} from '../file/field-kinds.ts';

const shortText = converted(anyString, (text) => {
  if (utf8Length(text) <= 65_000) return text;
  throw new Error('give at most 65000 bytes');
});

const qos = choice([0, 1, 2], { defaultValue: 1 });

const connProperties = fields(
  {
    /** How long the server keeps the session. A number means seconds. @defaultValue 1d; with `cleanStart`, 0 */
    sessionExpiryInterval: duration({ bare: 's', min: 0, max: 0xffff_ffff * 1000 }),
    /** Maximum number of unacknowledged messages from the server. */
    receiveMaximum: count({ defaultValue: 1000, max: 0xffff }),
    /** Maximum packet size that the bridge accepts. */
    maximumPacketSize: size({ defaultValue: '8MiB', min: 128, max: '32MiB' }),
    /** User properties of CONNECT. */
    userProperty: map(orEmpty(shortText)),
  },
  { defaultValue: {} },
);

const willProperties = fields({
  /** How long the server waits before it publishes the will. A number means seconds. @defaultValue 0 */
  willDelayInterval: duration({ bare: 's', min: 0, max: 0xffff_ffff * 1000 }),
});

const will = fields({
  /** The MQTT topic of the will. */
  topic: anyString,
  /** The payload of the will. */
  payload: shortText,
  /** The QoS of the will. */
  qos,
  /** Whether the server retains the will. */
  retain: boolean({ defaultValue: false }),
  /** The MQTT 5 properties of the will. */
  properties: willProperties,
});

/** The fields of an MQTT bridge, under the names that NanoMQ gives them. */
export const mqttFields = fields({
  /** MQTT: 3 for MQTT 3.1, 4 for 3.1.1, or 5. */
  protoVer: choice([3, 4, 5], { defaultValue: 5 }),
  /** MQTT and Kafka: the id of the client. @defaultValue made from the name of the bridge */
  clientId: having(shortText, { aliases: ['clientid'] }),
  /** MQTT: the client id of probes. @defaultValue `clientId` and `-probe` */
  probeClientId: having(shortText, { aliases: ['probe_clientid'] }),
  /** MQTT: begins each connection with a new session. */
  cleanStart: boolean({ defaultValue: false }),
  /** MQTT: the keep-alive period. A number means seconds. */
  keepalive: duration({ defaultValue: '30s', bare: 's', min: 0, max: '65535s' }),
  /** MQTT: maximum number of unacknowledged messages. */
  maxInflight: count({ defaultValue: 1000, max: 65_000 }),
  /**
   * MQTT 3: asks the server not to send the bridge's own messages back.
   * @defaultValue true if the bridge both forwards and subscribes
   */
  noLocalV4: boolean(),
  /** MQTT 5: properties of the connection. */
  connProperties,
  /** MQTT: the message that the server publishes when the bridge disconnects unexpectedly. */
  will,
});

/** The fields of an item of `forwards` in an MQTT bridge. */
export const mqttRouteFields = fields({
  /** MQTT: the QoS level. 2 is treated as 1. */
  qos,
  /** MQTT: sets or clears the retain flag. With 2, each message keeps its original flag. @defaultValue 2 */
  retain: either([boolean(), choice([2])], { expected: 'true, false or 2' }),
});

/** The fields of an item of `subscription` in an MQTT bridge. */
export const mqttSubscriptionFields = fields({
  ...mqttRouteFields.shape,
  /** MQTT 5: the server does not send the bridge's own messages back. */
  noLocal: boolean({ defaultValue: true, aliases: ['nolocal'] }),
  /** MQTT 5: messages keep their retain flag. */
  retainAsPublished: boolean({ defaultValue: true }),
  /** MQTT 5: retained messages are sent on every subscribe (0), only for a new subscription (1), or never (2). */
  retainHandling: choice([0, 1, 2], { defaultValue: 1 }),
});

const consumerFields = {
  /** Kafka, RocketMQ and Redis: the consumer group. @defaultValue `scalebus-` and the name of the bridge */
  group: anyString,
  /** Kafka, RocketMQ, Redis and JetStream: where a new group or consumer begins. */
  start: choice(['earliest', 'latest'], { defaultValue: 'earliest' }),
};

const mechanisms = ['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512', 'OAUTHBEARER'] as const;

const mechanism = converted(anyString, (text) => {
  const found = mechanisms.find((name) => name === text.toUpperCase().replaceAll('_', '-'));
  if (found !== undefined) return found;
  throw new Error(`give one of ${mechanisms.join(', ')}`);
});

/** The fields of a Kafka bridge. */
export const kafkaFields = fields({
  clientId: mqttFields.shape.clientId,
  /** Kafka: the SASL mechanism: `PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512` or `OAUTHBEARER`. */
  sasl: having(mechanism, { defaultValue: 'PLAIN' }),
  /** How batches are compressed. HTTP supports only `none` and `gzip`. */
  compression: choice(['none', 'gzip', 'snappy', 'lz4', 'zstd'], { defaultValue: 'none' }),
  /** Kafka: enables the idempotent producer, so that the broker drops duplicate batches. */
  idempotent: boolean({ defaultValue: true }),
  /** Kafka: asks the broker to create a missing topic. */
  createTopics: boolean({ defaultValue: false }),
  /** Kafka: how a key selects a partition. */
  partitioner: choice(['murmur2', 'crc32', 'round-robin'], { defaultValue: 'murmur2' }),
  /** Kafka: after this time without a heartbeat, the group reassigns the partitions to another member. */
  sessionTimeoutMs: duration({ defaultValue: '15s', min: '1s', bare: 'ms' }),
  /** Kafka: the largest size of a received batch after decompression. */
  decodedMax: size({ defaultValue: '64MiB', min: 1024, max: '1GiB' }),
  ...consumerFields,
});

/** The fields of an item of `forwards` in a Kafka bridge. */
export const kafkaForwardFields = fields({
  /** Kafka: an expression for the partition. @defaultValue chosen by `partitioner` */
  partition: expression,
});

/** The fields of an HTTP bridge. */
export const httpFields = fields({
  /** HTTP: the format of the request body. */
  format: choice(['json', 'ndjson', 'elasticsearch', 'influx'], { defaultValue: 'json' }),
  /** HTTP: headers of each request. Each value is a secret. */
  headers: map(orEmpty(bridgeSecret)),
  /** HTTP: signs each request, as Standard Webhooks describes. */
  secret: signingSecret,
  /** HTTP: the proxy URL, or `false`. @defaultValue `HTTP_PROXY` and `HTTPS_PROXY`, if `NODE_USE_ENV_PROXY=1` is set */
  proxy: either([choice([false]), bridgeSecret], { expected: 'an address or false' }),
  /** HTTP: how the body is compressed. */
  compression: choice(['none', 'gzip'], { defaultValue: 'none' }),
  /** HTTP: the path of a health endpoint that responds to GET. */
  healthPath: anyString,
});

/** The fields of an item of `forwards` with `format: ndjson`. */
export const ndjsonFields = fields({
  /** HTTP with `ndjson`: the field that gets the id of the message. */
  idField: anyString,
});

/** The fields of an item of `forwards` with `format: elasticsearch`. */
export const elasticsearchFields = fields({
  /**
   * HTTP with `elasticsearch`: a template for the document id. If it is set, an existing document with that id is
   * replaced.
   * @defaultValue the id of the message
   */
  documentId: template,
});

/** The fields of an item of `forwards` with `format: influx`. */
export const influxFields = fields({
  /** HTTP with `influx`: an expression for each tag. */
  tags: map(expression),
  /** HTTP with `influx`: an expression for the time of the point. @defaultValue the time of the message */
  time: expression,
  /** HTTP with `influx`: the fields that are written as integers. */
  integers: stringList,
  /** HTTP with `influx`: each value inside an object or array is also a field, such as `ENERGY.Power`. */
  paths: boolean({ defaultValue: true }),
});

const each = fields({
  /** An expression for the object. */
  of: having(expression, { required: true, expected: 'an object, such as value.properties' }),
  /** The column for the name of a field. */
  name: having(anyString, { defaultValue: 'name' }),
  /** The column for its value. */
  value: having(anyString, { defaultValue: 'value' }),
});

const history = fields({
  /** The column with the id of the device. */
  device: having(anyString, { required: true, expected: 'the column with the id of the device' }),
  /** The column with the product. */
  product: anyString,
  /** The column with the time. */
  time: having(anyString, { required: true, expected: 'the column with the time' }),
  /** A column with all properties as JSON. */
  properties: anyString,
});

const scalarTypes = ['text', 'number', 'integer', 'boolean', 'time', 'json', 'bytes'] as const;
const columnType = choice([...scalarTypes, 'text-list', 'number-list', 'integer-list', 'boolean-list']);

/** The fields of an item of `forwards` in a PostgreSQL or MySQL bridge. */
export const rowFields = fields({
  /** SQL: the name of the table, without quotes. */
  table: anyString,
  /** SQL: an expression for each column. */
  columns: map(expression),
  /** SQL: the column for the id of the message. */
  idColumn: anyString,
  /** SQL: the column for the time of the message. */
  timeColumn: anyString,
  /** SQL: the column for the whole value. */
  valueColumn: anyString,
  /** SQL: writes one row for each field of an object. */
  each,
  /** SQL: the columns that identify a row to replace. @defaultValue rows are only added */
  upsert: stringList,
  /**
   * SQL: the time column that `upsert` compares, so that it does not overwrite a newer row. With `false`, it always
   * overwrites.
   * @defaultValue `history.time`, or else `timeColumn`
   */
  upsertTime: either([choice([false]), anyString], { expected: 'the name of a column, or false' }),
  /** SQL: creates the table if it is missing: `true`, or the type of each column. @defaultValue false */
  createTable: either([boolean(), map(columnType)], { expected: 'true, or the type of each column' }),
  /** SQL: makes this table readable as device history. */
  history,
});

/** The fields of a Redis bridge. */
export const redisFields = fields(consumerFields);

/** The fields of an item of `subscription` in a Redis bridge. */
export const redisRouteFields = fields({
  /** Redis: whether the remote topic is a stream or a channel. */
  mode: choice(['stream', 'channel'], { defaultValue: 'stream' }),
});

/** The fields of an item of `forwards` in a Redis bridge. */
export const redisForwardFields = fields({
  ...redisRouteFields.shape,
  /** Redis: trims the stream to about this number of entries. @defaultValue no limit */
  maxLength: count(),
});

const domain = converted(anyString, (text) => {
  if (/^[^\s.*>]+$/.test(text)) return text;
  throw new Error('give the name of a domain, without spaces, dots or wildcards');
});

/** The fields of a JetStream bridge. */
export const jetstreamFields = fields({
  /** JetStream: the content of a `.creds` file. */
  credentials: bridgeSecret,
  /** JetStream: the domain that has the streams. @defaultValue that of the server */
  domain,
  /** JetStream: begins with TLS, for a server with `handshake_first`. */
  handshakeFirst: boolean({ defaultValue: false }),
  start: consumerFields.start,
});

/** The fields of an item of `subscription` in a JetStream bridge. */
export const jetstreamSubscriptionFields = fields({
  /** JetStream: the stream. @defaultValue the one that has the subject */
  stream: anyString,
  /** JetStream: the name of the durable consumer. @defaultValue made from the name of the bridge and the subject */
  consumer: anyString,
});

/** The fields of a RocketMQ bridge. */
export const rocketmqFields = fields({
  /** RocketMQ: the namespace of the topics. */
  namespace: anyString,
});

/** The fields of an item of `forwards` in a RocketMQ bridge. */
export const rocketmqForwardFields = fields({
  /** RocketMQ: a template for the tag. */
  tag: template,
});

/** The fields of a bridge to the name servers of RocketMQ. */
export const rocketmqClassicFields = fields({ ...rocketmqFields.shape, ...consumerFields });

/** The fields of an item of `forwards` in a bridge to the name servers of RocketMQ. */
export const rocketmqClassicForwardFields = fields({
  ...rocketmqForwardFields.shape,
  /**
   * RocketMQ via name servers: the names of the brokers across which keys are distributed.
   * @defaultValue those of an ordered topic, or all that were seen
   */
  brokers: stringList,
  /**
   * RocketMQ via name servers: the messages of a key wait while its broker is down. With `false`, they go to another
   * broker.
   */
  ordered: boolean({ defaultValue: true }),
});

/** The fields of an item of `subscription` in a bridge to the name servers of RocketMQ. */
export const rocketmqSubscriptionFields = fields({
  /** RocketMQ: the tags to read. @defaultValue all */
  tags: stringList,
});

/** The top-level fields of all built-in connectors, for editors and the reference. */
export const connectorFields = fields({
  ...mqttFields.shape,
  ...httpFields.shape,
  ...kafkaFields.shape,
  ...jetstreamFields.shape,
  ...rocketmqFields.shape,
});

/** The fields that the built-in connectors add to an item of `forwards`. */
export const connectorForwardFields = fields({
  ...mqttRouteFields.shape,
  ...kafkaForwardFields.shape,
  ...ndjsonFields.shape,
  ...elasticsearchFields.shape,
  ...influxFields.shape,
  ...rowFields.shape,
  ...redisForwardFields.shape,
  ...rocketmqClassicForwardFields.shape,
});

/** The fields that the built-in connectors add to an item of `subscription`. */
export const connectorSubscriptionFields = fields({
  ...mqttSubscriptionFields.shape,
  ...redisRouteFields.shape,
  ...jetstreamSubscriptionFields.shape,
  ...rocketmqSubscriptionFields.shape,
});

/**
 * The fields that a connector adds to a bridge, and to the items of `forwards` and `subscription`. A connector without
 * `subscription` only sends.
 */
export interface ConnectorFieldGroups {
  readonly top: readonly Group[];
  readonly forward: readonly Group[];
  readonly subscription?: readonly Group[];
}

/** The fields of each built-in connector by bridge type, for forms. */
export const connectorFieldGroups: Readonly<Record<string, ConnectorFieldGroups>> = {
  mqtt: { top: [mqttFields], forward: [mqttRouteFields], subscription: [mqttSubscriptionFields] },
  kafka: { top: [kafkaFields], forward: [kafkaForwardFields], subscription: [] },
  http: { top: [httpFields], forward: [ndjsonFields, elasticsearchFields, influxFields] },
  postgresql: { top: [], forward: [rowFields] },
  mysql: { top: [], forward: [rowFields] },
  rocketmq: {
    top: [rocketmqClassicFields],
    forward: [rocketmqClassicForwardFields],
    subscription: [rocketmqSubscriptionFields],
  },
  jetstream: { top: [jetstreamFields], forward: [], subscription: [jetstreamSubscriptionFields] },
  redis: { top: [redisFields], forward: [redisForwardFields], subscription: [redisRouteFields] },
};
