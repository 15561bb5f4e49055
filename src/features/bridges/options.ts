/**
 * The schema of a bridge file. A bridge carries events between the bus and an external server. This file has the fields
 * that every bridge has. Those of each connector, which is the code for one kind of server, are in
 * `connectors/options.ts`.
 *
 * A `lateString` or a `bridgeSecret` is a string, `{ env: NAME }` or `{ file: PATH }`, and is read only when it is
 * needed. `isOld` marks a field of NanoMQ that is accepted but not listed, `bare` sets the unit of a number that has
 * none, and `single` accepts one item in place of a list.
 */
import type { Field, Group, Shape } from '../../config/field.ts';
import {
  boolean,
  choice,
  converted,
  count,
  duration,
  either,
  fields,
  having,
  list,
  map,
  size,
} from '../../config/kinds.ts';
import { must } from '../../base/assert.ts';
import { retry } from '../../config/retry-field.ts';
import { parseFilter } from '../../io/mqtt/machine/topic-filter.ts';
import { defaultQueueSize } from './api/queue-size.ts';
import {
  connectorForwardFields,
  connectorFields,
  connectorSubscriptionFields,
  connectorFieldGroups,
} from './connectors/options.ts';
import {
  anyString,
  bridgeSecret,
  condition,
  expression,
  lateString,
  nodeFile,
  orEmpty,
  template,
  stringList,
  topicTemplate,
} from './file/field-kinds.ts';
import { serverAddress } from './file/server-address.ts';

const tlsFields = fields({
  /** The trusted CA certificates, in PEM format. @defaultValue the CAs built into Node.js */
  ca: lateString,
  /** The client certificate and its chain, in PEM format. */
  cert: lateString,
  /** The private key of `cert`, in PEM format. */
  key: bridgeSecret,
  /** The passphrase of an encrypted `key`. */
  passphrase: having(bridgeSecret, { aliases: ['key_password'] }),
  /** The certificate revocation list, in PEM format. */
  crl: lateString,
  /** The host name to verify in the server's certificate. @defaultValue the host */
  servername: having(lateString, { aliases: ['server_name'] }),
  /** `false` disables certificate verification, so anyone can impersonate the server. */
  verify: boolean({ defaultValue: true, aliases: ['verify_peer'] }),
  /** NanoMQ's name for `ca: { file }`. */
  cacertfile: having(nodeFile, { isOld: true }),
  /** NanoMQ's name for `cert: { file }`. */
  certfile: having(nodeFile, { isOld: true }),
  /** NanoMQ's name for `key: { file }`. */
  keyfile: having(nodeFile, { isOld: true }),
});

/** The TLS options. A certificate or key may be specified under its current name or under NanoMQ's, but not both. */
const tls = converted(tlsFields, (options) => {
  if (!((options.ca && options.cacertfile) ?? (options.cert && options.certfile) ?? (options.key && options.keyfile))) {
    return options;
  }
  throw new Error('give ca, cert and key without cacertfile, certfile and keyfile');
});

/** How the bridge logs in. An item of the server list may override these fields. */
export const loginFields = fields({
  /** The user name for the server. */
  username: lateString,
  /** The password or token. */
  password: bridgeSecret,
  /** `true` to enable TLS, or TLS options. @defaultValue determined by the URL scheme */
  tls: either([boolean(), tls], { aliases: ['ssl'] }),
});

const serverWithLogin = fields({
  /** The address of this server. */
  server: serverAddress,
  ...loginFields.shape,
});

const servers = list(either([serverAddress, serverWithLogin], { expected: 'an address, such as tcp://broker:1883' }), {
  single: true,
});

/** Where the bridge connects. */
export const serverFields = fields({
  /**
   * The address of the first server, or an array in order of preference. An item may be `{ server, username, password,
   * tls }`.
   */
  server: servers,
  /** Fallback servers, used while the first one is down. */
  backupServer: servers,
  /** NanoMQ's name for `backupServer`. */
  hybridServers: having(servers, { isOld: true }),
  /** `false` ignores `hybridServers`. */
  hybridBridging: boolean({ isOld: true }),
  ...loginFields.shape,
});

const probe = fields(
  {
    /** The interval between probes. */
    every: duration({ defaultValue: '5s', max: '1d', bare: 'refused' }),
    /** Number of consecutive probes that must succeed. */
    successes: count({ defaultValue: 3, max: 1000 }),
    /** Minimum time that the successful probes must span. */
    over: duration({ defaultValue: '10s', min: 0, max: '1d', bare: 'refused' }),
  },
  { defaultValue: {} },
);

const batch = fields(
  {
    /** Maximum number of messages in one batch. */
    messages: count({ defaultValue: 1000, max: 20_000 }),
    /** Maximum size of a batch. */
    bytes: size({ defaultValue: '512KiB' }),
    /** How long a batch waits for more messages. */
    wait: duration({ defaultValue: 0, min: 0, max: '1d', bare: 'refused' }),
  },
  { defaultValue: {} },
);

const queue = fields(
  {
    /** Maximum size of each queue. A bridge has as many queues as `parts` specifies. */
    bytes: size({ defaultValue: defaultQueueSize }),
    /** Maximum number of messages in the queue. @defaultValue no limit */
    messages: count(),
    /** Older messages are dropped. A number without a unit means seconds. @defaultValue no limit */
    age: duration({ bare: 's' }),
    /** What happens at `bytes` or `messages`: `refuse` makes senders wait or fail, and `drop-oldest` loses messages. */
    whenFull: choice(['drop-oldest', 'refuse'], { defaultValue: 'refuse' }),
    /** Number of nodes that store the queue. @defaultValue the cluster's number of replicas; with `whenSplit: one`, at least 2 */
    copies: choice([1, 2, 3]),
  },
  { defaultValue: {} },
);

/** How the bridge queues messages, sends them and fails over between servers. */
export const deliveryFields = fields({
  /**
   * When a message is acknowledged to its sender: once this node has it (`received`), once it is in the queue
   * (`stored`), or once the server has confirmed it (`delivered`).
   */
  ack: choice(['received', 'stored', 'delivered'], { defaultValue: 'stored' }),
  /** How long a sender waits for the acknowledgement that `ack` selects. */
  ackTimeoutMs: duration({ defaultValue: '30s', max: '1d' }),
  /** Which node takes an event from the bus. With the field `nodes`, the default is `oldest`. */
  intake: choice(['local-first', 'oldest'], { defaultValue: 'local-first' }),
  /** Number of parallel queues and connections. Messages are distributed among them by key. */
  parts: count({ defaultValue: 1, max: 64 }),
  /** A message that has crossed this number of bridges is dropped. */
  hopsMax: count({ defaultValue: 8, max: 64 }),
  /** Timeout for connecting and logging in. */
  connectTimeoutMs: duration({ defaultValue: '5s', max: '1d' }),
  /** Timeout for the confirmation of a batch. */
  sendTimeoutMs: duration({ defaultValue: '30s', max: '1d' }),
  /** Delay after all servers have failed. It doubles with each further round. */
  backoffMs: duration({ defaultValue: '500ms', max: '1d' }),
  /** Maximum delay between rounds of connection attempts. */
  backoffMaxMs: duration({ defaultValue: '10s', max: '1d' }),
  /** Controls when the bridge fails back to a preferred server. */
  probe,
  /** Controls how messages are batched. */
  batch,
  /** Maximum number of messages per second. @defaultValue no limit */
  rate: count({ max: 100_000_000 }),
  /**
   * The retry policy for a message that the server temporarily rejects. After the last attempt, the message becomes a
   * dead letter.
   */
  retry: retry({ attempts: 10, backoff: '500ms', backoffMax: '30s' }),
  /** The queue of outgoing messages. */
  queue,
  /**
   * Which sides of a network partition continue sending. With `both`, a replicated queue also acknowledges messages
   * that only one disk has.
   * @defaultValue `one` if the queue is replicated
   */
  whenSplit: choice(['both', 'one']),
});

/** An MQTT topic filter. */
export const mqttFilter = converted(anyString, (text) => {
  const parsed = parseFilter(text);
  if (parsed === undefined) throw new Error('give an MQTT topic filter, such as plant/+/alarm or plant/#');
  return parsed.filter;
});

/** How the value of a message is filtered and mapped, in both directions. */
export const valueFields = fields({
  /** A condition that a message must meet to pass. @defaultValue all messages pass */
  where: condition,
  /** An expression for the value, or an object of expressions. @defaultValue the value as it is */
  value: expression,
  /** How binary payloads are decoded. @defaultValue `auto` where a value is needed, else `bytes` */
  decode: choice(['auto', 'json', 'text', 'bytes']),
});

/** A prefix and a suffix for the topic on the other side. */
export const affixFields = fields({
  /** A string to prepend to the topic. */
  prefix: anyString,
  /** A string to append to the topic. */
  suffix: anyString,
});

/** An item of `forwards`. */
export const forwardFields = fields({
  /** The topic patterns to forward from the bus. @defaultValue only what is sent to the bridge */
  from: stringList,
  /** An MQTT topic filter, instead of `from`. */
  localTopic: mqttFilter,
  /**
   * The topic on the server: a template, or a filter whose wildcards are replaced with the levels that they matched in
   * the local topic.
   * @defaultValue the topic of the event
   */
  remoteTopic: anyString,
  /** An expression. Messages of one key keep their order. @defaultValue the topic of the event */
  key: expression,
  /** Additional headers. Each value is a template. */
  headers: map(orEmpty(template)),
  ...valueFields.shape,
  ...affixFields.shape,
});

/** An item of `subscription`. */
export const subscriptionFields = fields({
  /** The topic to read from the server. */
  remoteTopic: anyString,
  /** A template for the topic on the bus. @defaultValue the type of the bridge, and then the remote topic */
  to: topicTemplate,
  /** An MQTT topic of this cluster, instead of `to`. */
  localTopic: anyString,
  ...valueFields.shape,
  ...affixFields.shape,
});

/**
 * The fields of the kind `bridge`, with those of all built-in connectors. A connector that a program defines may have
 * more.
 */
export const bridgeResource = fields({
  /** The type of the remote system. @defaultValue determined by the scheme of `server` */
  type: anyString,
  ...serverFields.shape,
  /** The events to send to the server. A string is shorthand for `from`. */
  forwards: list(either([anyString, fields({ ...forwardFields.shape, ...connectorForwardFields.shape })]), {
    single: true,
  }),
  /** The messages to receive from the server. A string is shorthand for `remoteTopic`. */
  subscription: list(
    either([anyString, fields({ ...subscriptionFields.shape, ...connectorSubscriptionFields.shape })]),
    {
      single: true,
    },
  ),
  ...deliveryFields.shape,
  ...connectorFields.shape,
});

function mergeShapes(groups: readonly Group[]): Shape {
  return Object.fromEntries(groups.flatMap(({ shape }) => Object.entries(shape)));
}

function toRouteList(groups: readonly Group[]): Field {
  return list(either([anyString, fields(mergeShapes(groups))]), { single: true });
}

/** The fields of a bridge of one built-in type. */
export function bridgeFieldsOf(type: string): Group {
  const { top, forward, subscription } = must(connectorFieldGroups[type], 'the fields of a built-in end');
  return fields({
    type: bridgeResource.shape.type,
    ...serverFields.shape,
    forwards: toRouteList([forwardFields, ...forward]),
    ...(subscription && { subscription: toRouteList([subscriptionFields, ...subscription]) }),
    ...mergeShapes([...top, deliveryFields]),
  });
}
