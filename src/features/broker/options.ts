/**
 * Declares the options of the MQTT broker and the MQTT gateway, with their defaults and validation. `orNoLimit`
 * converts the values that mean "no limit" to `highest` or to the field's maximum.
 */

import { groupStrategies } from '../../cluster/bus/api.ts';
import { isRecord } from '../../config/field-errors.ts';
import type { Given, Resolved } from '../../config/field.ts';
import {
  boolean,
  callback,
  choice,
  code,
  converted,
  count,
  duration,
  either,
  fields,
  list,
  path,
  size,
  text,
} from '../../config/kinds.ts';
import { orNoLimit } from '../../config/no-limit.ts';
import { serverTls } from '../../io/tls/tls-fields.ts';
import type { Authenticate } from '../devices/api/device.ts';
import { gatewayFields, moduleFields } from '../devices/api/gateway-options.ts';
import type { BrokerAuthenticate, BrokerAuthMethod } from './access.ts';
import { authorizerFields, namesByUser } from './access/access-options.ts';
import { loginField } from './logins/login-options.ts';
import { quotaFields } from '../../cluster/access/quota-fields.ts';
import { proxiesField } from '../../io/transport/proxies-field.ts';

/** The longest interval that MQTT can encode. It means no limit. */
const foreverMs = 0xffff_ffff * 1000;

/** Limits of a broker. Session limits apply to each client. */
export const brokerLimits = fields({
  /**
   * Maximum number of sessions that this node owns, including those of offline clients. Further clients are refused. 0
   * and -1 mean no limit.
   */
  sessionsMax: orNoLimit(count({ defaultValue: 100_000, min: -1 })),
  /**
   * Assigns an id to a client that connects without one. With `false` such a client is refused, so that every session
   * has a recognizable name.
   */
  assignClientIds: boolean({ defaultValue: true }),
  /** Maximum time that a session is kept after its client disconnects. 0 keeps none, and -1 means no limit. */
  sessionExpiryMaxMs: orNoLimit(duration({ defaultValue: '7d', min: -1 }), { highest: foreverMs, keepsZero: true }),
  /**
   * Maximum number of subscriptions per session. Home Assistant needs up to three for each entity. 0 and -1 mean no
   * limit.
   */
  subscriptionsMax: orNoLimit(count({ defaultValue: 20_000, min: -1 })),
  /**
   * Maximum number of unacknowledged messages in each direction. MQTT calls it Receive Maximum. 0 and -1 mean no limit.
   */
  inFlightMax: orNoLimit(count({ defaultValue: 64, max: 32_767, min: -1 })),
  /** Maximum number of queued messages per client. 0 and -1 mean no limit. */
  queueMax: orNoLimit(count({ defaultValue: 1000, min: -1 })),
  /** Maximum size of the queued payloads per client. 0 and -1 mean no limit. */
  queueBytesMax: orNoLimit(size({ defaultValue: '4MiB', min: -1 })),
  /** Maximum time that a message waits in the queue of a persistent session. 0 and -1 mean no limit. */
  queueAgeMaxMs: orNoLimit(duration({ defaultValue: '7d', min: -1 }), { highest: foreverMs }),
  /** Also queues QoS 0 messages for offline clients with persistent sessions. Use the same value on every node. */
  queueQos0: boolean({ defaultValue: false }),
  /** Which message is dropped when a queue is full. */
  whenFull: choice(['drop-oldest', 'drop-newest'], { defaultValue: 'drop-oldest' }),
  /** Maximum number of retained messages that this node owns. 0 and -1 mean no limit. */
  retainedMax: orNoLimit(count({ defaultValue: 1_000_000, min: -1 })),
  /** Maximum size of the retained messages that this node owns, including their topics. 0 and -1 mean no limit. */
  retainedBytesMax: orNoLimit(size({ defaultValue: '256MiB', min: -1 })),
  /** With `false`, a client that sends a retained message is disconnected, and one with a retained will is refused. */
  retainAvailable: boolean({ defaultValue: true }),
  /**
   * Maximum QoS. Subscriptions are downgraded to it. A client that publishes above it is disconnected, and one with
   * such a will is refused.
   */
  qosMax: choice([0, 1, 2], { defaultValue: 2 }),
  /**
   * Largest payload of a message or a will. A larger message is refused, and its client stays connected. 0 and -1 mean
   * that only `packetMax` applies.
   */
  payloadBytesMax: orNoLimit(size({ defaultValue: 0, min: -1 })),
  /**
   * What happens if a client may not publish on the topic of its will: the client is refused, or the will is dropped
   * and logged.
   */
  forbiddenWill: choice(['refuse', 'drop'], { defaultValue: 'refuse' }),
  /**
   * Enables delayed publishing: a client's message on `$delayed/{seconds}/{topic}` is published to that topic later.
   * With `false`, these are ordinary topics.
   */
  delayed: boolean({ defaultValue: true }),
  /** Maximum number of delayed messages that this node owns. Further ones are refused. 0 and -1 mean no limit. */
  delayedMax: orNoLimit(count({ defaultValue: 100_000, min: -1 })),
  /** Maximum size of the delayed messages that this node owns. 0 and -1 mean no limit. */
  delayedBytesMax: orNoLimit(size({ defaultValue: '64MiB', min: -1 })),
  /** Logs a line for each client that connects or disconnects, at the level `info`. */
  logConnections: boolean({ defaultValue: false }),
  /** Maximum number of topic aliases per client, in each direction. */
  topicAliasMax: count({ defaultValue: 32, min: 0, max: 65_535 }),
  /** Maximum keep-alive period of MQTT 5 clients. The default is the most that MQTT allows. */
  keepAliveMaxMs: duration({ defaultValue: '65535s' }),
  /** Idle timeout for MQTT 3 clients that disable keep-alive. */
  idleMs: duration({ defaultValue: '1h' }),
  /**
   * Maximum number of packets per second from a client, not counting acknowledgements. A faster client is throttled. 0
   * and -1 mean no limit.
   */
  packetsPerSecondMax: orNoLimit(count({ defaultValue: 0, min: -1 }), { highest: 0 }),
  /** Maximum number of bytes per second from a client. A faster client is throttled. 0 and -1 mean no limit. */
  bytesPerSecondMax: orNoLimit(size({ defaultValue: 0, min: -1 }), { highest: 0 }),
  /** Resource limits per user and node, for every login method. An account's own quotas replace them. */
  quotas: quotaFields,
  /**
   * Maximum number of connections per minute with one client id from one host. Further ones are delayed by up to 3 s; 0
   * disables the limit.
   */
  connectsPerMinuteMax: count({ defaultValue: 30, min: 0 }),
  /** Interval between updates of the `$SYS` statistics; 0 disables them. */
  sysPeriodMs: duration({ defaultValue: '10s', min: 0 }),
  /**
   * Publishes the id, user and address of each client that connects or disconnects under `$SYS/brokers`, as EMQX does.
   * Use the same value on every node.
   */
  sysClientEvents: boolean({ defaultValue: false }),
  /**
   * Number of nodes that store each session and each retained message. Use the same value on every node.
   * @defaultValue the number of replicas of the cluster, but at least 2
   */
  sessionCopies: choice([1, 2, 3]),
  /** Maximum number of messages kept for the sessions of nodes that are down, across all topics. */
  missingQueueMax: count({ defaultValue: 1000 }),
  /**
   * How long the broker waits for missing nodes after a full cluster restart. During this time, no client is told that
   * it has no session, and no message is acknowledged unless it can be stored.
   * @defaultValue one day for nodes that have stored sessions, and 5 minutes for seeds that this node has never met
   */
  restoreWaitMs: duration({ min: 0, max: '1d' }),
  /**
   * Number of slots into which sessions and retained messages are partitioned. It must be a power of two and the same
   * on every node, and it can never change.
   */
  slots: converted(count({ defaultValue: 256, max: 16_384 }), (slots) => {
    if ((slots & (slots - 1)) === 0) return slots;
    throw new Error(`give a power of two, such as 64 or 256, not ${slots}`);
  }),
  /**
   * Also treats `{parent}/p2p/{clientId}` like `$p2p/{clientId}`, whose messages go to that client alone. Use the same
   * value on every node.
   */
  p2p: boolean({ defaultValue: false }),
  /**
   * Adds the header `mqtt-publisher`, which holds the client id, to the events of a client's messages. This applies to
   * `/mqtt/…` topics and to device reports and events.
   */
  publisherHeader: boolean({ defaultValue: false }),
  /** Which member of a shared subscription gets a message. The key of `by-key` is the topic. */
  sharedStrategy: choice(['round-robin', ...groupStrategies], { defaultValue: 'round-robin' }),
  /**
   * When a message is acknowledged. With `handled`, the broker also waits for the programs, streams and bridges that
   * consume it. In a cluster with data, it always waits for streams, bridges and rules.
   */
  confirm: choice(['delivered', 'handled'], { defaultValue: 'delivered' }),
  /**
   * With `confirm: handled`: how long an MQTT 3.1.1 message stays unacknowledged while a handler fails on it or it
   * cannot be retained. It is then discarded and logged.
   */
  resendMaxMs: duration({ defaultValue: '10m', min: 0 }),
  /**
   * Time that a shutdown may take to move the clients to other nodes. A large fleet needs 20 s or more, if the process
   * manager waits that long.
   */
  moveClientsMs: duration({ defaultValue: '2s', max: '1m' }),
});

/** Limits of a broker. Session limits apply to each client. */
export interface BrokerLimits extends Given<typeof brokerLimits> {}

/** `BrokerLimits` with the defaults applied. */
export type ResolvedBrokerLimits = Resolved<typeof brokerLimits>;

/** One address on which a broker accepts clients. */
export const mqttListenerFields = fields({
  /** `host:port`, `mqtt://`, `mqtts://`, `ws://` or `wss://` with host and port, or `unix:PATH`. */
  url: text({ required: true }),
  /**
   * The `host:port` at which clients reach this listener, if it differs from `url`. Nodes that shut down redirect their
   * clients there.
   */
  advertise: text(),
  /** The certificate of this listener. @defaultValue the option `tls` of the broker */
  tls: serverTls,
  /** Addresses or ranges of load balancers. Only they may connect, and they must send a PROXY header. */
  proxyProtocol: list(text(), { expected: "an array of strings, such as ['10.0.0.0/8']" }),
  /**
   * A prefix for every topic, filter and will of this listener's clients, such as `hall/`. Permissions refer to the
   * full topic.
   * @defaultValue none
   */
  mountPoint: text({
    pattern: /^(?:[^$+#\0][^+#\0]{0,199})?\/$/,
    expected: 'levels of a topic with a slash at the end, such as hall/',
  }),
  /** Origins of pages that may use this WebSocket listener. @defaultValue every page; without logins, pages of this machine */
  origins: list(text(), { expected: "an array of strings, such as ['https://app.example.com']" }),
  /**
   * The login methods of this listener. If this or `allowAnonymous` is set, the broker's logins, hook and
   * authentication methods do not apply here.
   * @defaultValue those of the broker
   */
  logins: list(loginField, { expected: "a list, such as [{ kind: 'accounts' }]" }),
  /**
   * Accepts clients without a user name in addition to this listener's `logins`. Without `logins`, it accepts every
   * client.
   */
  allowAnonymous: boolean(),
  /**
   * The ACL file of this listener. If this or `authorizer` is set, neither the broker's ACL file nor its authorizer
   * applies here.
   * @defaultValue that of the broker
   */
  aclFile: path(),
  /** The authorizer of this listener. @defaultValue that of the broker */
  authorizer: authorizerFields,
});

/** One address on which a broker accepts clients. */
export interface MqttListener extends Given<typeof mqttListenerFields> {}

const listener = either([text(), mqttListenerFields], {
  expected: "host:port, such as '127.0.0.1:1883', or a list of listeners",
});

/** The options of `createMqttBroker`, and of `mqttBroker` in the config file. */
export const mqttBrokerFields = fields({
  /**
   * Where clients connect: `host:port`, a URL, or an array of listeners. Port 0 picks any free port.
   * @defaultValue 127.0.0.1:1883
   */
  listen: list(listener, { single: true }),
  /** The certificate of the listeners with `mqtts://` and `wss://`. */
  tls: serverTls,
  /** Runs the device gateway on the same listeners: `true`, or its options. @defaultValue false; with `scalebus node` true */
  devices: either([boolean(), gatewayFields], { expected: 'true, false or options of the gateway' }),
  /**
   * Login methods, tried in order. The first one that recognizes the client accepts or refuses it. Without any, the
   * broker accepts only loopback addresses, unless `insecure` is true.
   * @defaultValue `certificate` where `tls.ca` requires one, unless any listener has a login or `insecure` is true
   */
  logins: list(loginField, { expected: "a list, such as [{ kind: 'accounts' }]" }),
  /**
   * Accepts clients without a user name in addition to the `logins`. Without `logins`, it accepts every client, even
   * from other machines.
   */
  allowAnonymous: boolean(),
  /**
   * An HTTP service that authorizes topics and filters for clients whose login specifies no permissions. If it ignores
   * a request, the ACL file decides.
   */
  authorizer: authorizerFields,
  /**
   * The client ids reserved for each user, with `*` as a wildcard. No other user may use them. If there is an entry for
   * the user `*`, all unreserved ids must match it.
   * @defaultValue any id that is free, and the user's own name
   */
  clientIds: namesByUser,
  /**
   * The groups of shared subscriptions that are reserved for each user, written like `clientIds`. A user can always
   * join a group that is listed for it, also beside other users.
   * @defaultValue a shared subscription belongs to the user of its members
   */
  sharedGroups: namesByUser,
  /**
   * An ACL file in mosquitto or EMQX format, for clients whose login specifies no permissions.
   * @defaultValue they may do everything
   */
  aclFile: path(),
  /** An authentication hook that runs before `logins`. */
  authenticate: callback<BrokerAuthenticate>(),
  /** Methods of enhanced authentication for MQTT 5 clients, by name, such as `SCRAM-SHA-256`. @defaultValue none */
  authMethods: code<Readonly<Record<string, BrokerAuthMethod>>>(
    'an object of functions',
    (value) => isRecord(value) && Object.values(value).every((method) => typeof method === 'function'),
  ),
  /** Allows a broker without logins on addresses that other machines can reach. A certificate then names no user. @defaultValue false */
  insecure: boolean(),
  /**
   * Maximum number of open connections per listener. At the limit, a new connection replaces an unauthenticated one or
   * is closed. 0 and -1 mean no limit.
   */
  clientsMax: orNoLimit(count({ defaultValue: 100_000, min: -1 })),
  /** Maximum number of connections in the CONNECT phase. Four times as many can wait in a queue. */
  connectingMax: count({ defaultValue: 4096 }),
  /** Timeout for CONNECT and authentication. */
  connectTimeoutMs: duration({ defaultValue: '10s' }),
  /** Maximum packet size. 0 and -1 mean the most that MQTT allows, 256 MiB. */
  packetBytesMax: orNoLimit(size({ defaultValue: '1MiB', min: -1 }), { highest: 268_435_455 }),
  /** Maximum CONNECT packet size: the memory that a client can use before authentication. */
  connectBytesMax: size({ defaultValue: '64KiB' }),
  /** Maximum size of a client's send buffer. Above it, QoS 0 messages are dropped and the others are queued. */
  bufferedBytesMax: size({ defaultValue: '1MiB' }),
  ...brokerLimits.shape,
});

/** How a node runs an MQTT broker. */
export interface MqttBrokerOptions extends Given<typeof mqttBrokerFields> {}

/** Limits of the listener of an MQTT gateway. They apply to each connection unless stated otherwise. */
export const mqttGatewayLimits = fields({
  /**
   * Maximum number of open connections. At the limit, a new connection replaces an unauthenticated one or is closed.
   */
  clientsMax: count({ defaultValue: 20_000 }),
  /**
   * Maximum number of connections in the CONNECT phase. Four times as many can wait in a queue; beyond that, the oldest
   * silent one is closed.
   */
  connectingMax: count({ defaultValue: 1024 }),
  /** Timeout for CONNECT and authentication, and also for the wait in the queue before them. */
  connectTimeoutMs: duration({ defaultValue: '10s' }),
  /** Maximum packet size. A slow sender can occupy that much memory. */
  packetBytesMax: size({ defaultValue: '256KiB' }),
  /** Maximum CONNECT packet size: the memory that a client can use before authentication. */
  connectBytesMax: size({ defaultValue: '16KiB' }),
  /** Maximum keep-alive period of MQTT 5 clients. MQTT 3.1.1 clients choose their own. */
  keepAliveMaxMs: duration({ defaultValue: '20m' }),
  /** Idle timeout for MQTT 3.1.1 clients that disable keep-alive. */
  idleMs: duration({ defaultValue: '1h' }),
  /** Maximum number of unacknowledged messages in each direction. MQTT calls it Receive Maximum. */
  inFlightMax: count({ defaultValue: 32, max: 65_535 }),
  /** Maximum number of queued QoS 1 messages per client. Further ones are refused with `overloaded`. */
  queueMax: count({ defaultValue: 128 }),
  /**
   * Maximum size of a client's send buffer. Above it, the gateway stops reading from the client and rejects commands to it.
   */
  bufferedBytesMax: size({ defaultValue: '256KiB' }),
  /** Timeout for a client's acknowledgement. When it expires, the client is disconnected. */
  ackTimeoutMs: duration({ defaultValue: '30s' }),
  /** Maximum number of topic filters per client. */
  filtersMax: count({ defaultValue: 64 }),
  /** Maximum time that `stop` waits for connections to send their last bytes. */
  stopTimeoutMs: duration({ defaultValue: '1s' }),
});

/** The options of `createMqttGateway`. */
export const mqttGatewayFields = fields({
  /** `host:port` to listen on. Port 0 picks any free port. */
  listen: text({ defaultValue: '127.0.0.1:1883', expected: "host:port, such as '127.0.0.1:1883'" }),
  /**
   * Decides which clients may connect and which devices each of them may speak for. Without this hook every client may
   * speak for every device, so the listener then accepts only loopback addresses, unless `insecure` is true.
   */
  authenticate: callback<Authenticate>(),
  /** Allows a listener without `authenticate` on addresses that other machines can reach. */
  insecure: boolean({ defaultValue: false }),
  /** Addresses or ranges of load balancers. Only they may connect, and each connection begins with a PROXY header. @defaultValue none */
  proxyProtocol: proxiesField,
  ...mqttGatewayLimits.shape,
  ...gatewayFields.shape,
});

/** How a node connects MQTT devices. */
export interface MqttGatewayOptions extends Given<typeof mqttGatewayFields> {}

/** The fields of the kind `mqtt-broker`. */
export const mqttBrokerResource = fields({ ...mqttBrokerFields.shape, ...moduleFields.shape });

/** The fields of the kind `mqtt-gateway`. */
export const mqttGatewayResource = fields({ ...mqttGatewayFields.shape, ...moduleFields.shape });
