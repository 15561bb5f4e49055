import { groupStrategies } from '../../cluster/bus/api.js';
import { isRecord } from '../../config/faults.js';
import type { Given, Resolved } from '../../config/field.js';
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
} from '../../config/kinds.js';
import { orNoLimit } from '../../config/no-limit.js';
import { serverTls } from '../../io/tls/tls-fields.js';
import type { Authenticate } from '../devices/api/device.js';
import { gatewayFields, moduleFields } from '../devices/api/gateway-options.js';
import type { BrokerAuthenticate, BrokerAuthMethod } from './access.js';
import { authorizerFields, namesByUser } from './access/access-options.js';
import { loginField } from './logins/login-options.js';
import { quotaFields } from '../../cluster/access/quota-fields.js';
import { proxiesField } from '../../io/transport/proxies-field.js';

/** The longest time that MQTT can name. It stands for no end. */
const foreverMs = 0xffff_ffff * 1000;

/** Limits of a broker. Limits of a session count for each client. */
export const brokerLimits = fields({
  /** Sessions that this node owns, with those whose client is away. Further clients are refused. 0 and -1 mean no limit. */
  sessionsMax: orNoLimit(count({ usual: 100_000, least: -1 })),
  /** Gives an id to a client that connects without one. With `false` such a client is refused, so that every session has a name that people know. */
  assignClientIds: boolean({ usual: true }),
  /** Longest time that a session is kept without its client. 0 keeps none, and -1 means no limit. */
  sessionExpiryMaxMs: orNoLimit(duration({ usual: '7d', least: -1 }), { highest: foreverMs, keepsZero: true }),
  /** Subscriptions of a session. Home Assistant needs up to three for each entity. 0 and -1 mean no limit. */
  subscriptionsMax: orNoLimit(count({ usual: 20_000, least: -1 })),
  /** Messages that wait for an acknowledgement, in each direction. MQTT calls it Receive Maximum. 0 and -1 mean no limit. */
  inFlightMax: orNoLimit(count({ usual: 64, most: 32_767, least: -1 })),
  /** Messages that can wait for a client. 0 and -1 mean no limit. */
  queueMax: orNoLimit(count({ usual: 1000, least: -1 })),
  /** The size of the payloads that can wait for a client. 0 and -1 mean no limit. */
  queueBytesMax: orNoLimit(size({ usual: '4MiB', least: -1 })),
  /** Longest time that a message waits in the queue of a persistent session. 0 and -1 mean no limit. */
  queueAgeMaxMs: orNoLimit(duration({ usual: '7d', least: -1 }), { highest: foreverMs }),
  /** Messages at QoS 0 also wait for persistent clients that are away. The same on every node. */
  queueQos0: boolean({ usual: false }),
  /** Which message is dropped when a queue is full. */
  whenFull: choice(['drop-oldest', 'drop-newest'], { usual: 'drop-oldest' }),
  /** Retained messages that this node owns. 0 and -1 mean no limit. */
  retainedMax: orNoLimit(count({ usual: 1_000_000, least: -1 })),
  /** The size of the retained messages that this node owns, with their topics. 0 and -1 mean no limit. */
  retainedBytesMax: orNoLimit(size({ usual: '256MiB', least: -1 })),
  /** With `false`, a client that sends a retained message is disconnected, and one with a retained will is refused. */
  retainAvailable: boolean({ usual: true }),
  /** The highest QoS. Subscriptions get at most this one. A client that publishes above it is disconnected, and one with such a will is refused. */
  qosMax: choice([0, 1, 2], { usual: 2 }),
  /** Largest payload of a message or a will. A larger message is refused, and its client stays. 0 and -1 mean that only `packetMax` counts. */
  payloadBytesMax: orNoLimit(size({ usual: 0, least: -1 })),
  /** What happens if a client may not publish on the topic of its will: the client is refused, or the will is dropped and logged. */
  forbiddenWill: choice(['refuse', 'drop'], { usual: 'refuse' }),
  /** A message of a client on `$delayed/{seconds}/{topic}` is published on that topic later. With `false` these are ordinary topics. */
  delayed: boolean({ usual: true }),
  /** Delayed messages that this node owns. Further ones are refused. 0 and -1 mean no limit. */
  delayedMax: orNoLimit(count({ usual: 100_000, least: -1 })),
  /** The size of the delayed messages that this node owns. 0 and -1 mean no limit. */
  delayedBytesMax: orNoLimit(size({ usual: '64MiB', least: -1 })),
  /** Logs a line for each client that connects or disconnects, at the level `info`. */
  logConnections: boolean({ usual: false }),
  /** Topic aliases that a client may use, and that the broker uses towards a client. */
  topicAliasMax: count({ usual: 32, least: 0, most: 65_535 }),
  /** Longest keep-alive period of MQTT 5 clients. The default is the most that MQTT allows. */
  keepAliveMaxMs: duration({ usual: '65535s' }),
  /** Longest silence of an MQTT 3 client without keep-alive. */
  idleMs: duration({ usual: '1h' }),
  /** Packets that a client may send in a second, without acknowledgements. A faster client is read more slowly. 0 and -1 mean no limit. */
  packetsPerSecondMax: orNoLimit(count({ usual: 0, least: -1 }), { highest: 0 }),
  /** Bytes that a client may send in a second. A faster client is read more slowly. 0 and -1 mean no limit. */
  bytesPerSecondMax: orNoLimit(size({ usual: 0, least: -1 }), { highest: 0 }),
  /** How much each user may use on a node, whichever login admits it. An account with quotas has those instead. */
  quotas: quotaFields,
  /** Connections of one client id from one host in a minute. Further ones wait up to 3 s; 0 turns this off. */
  connectsPerMinuteMax: count({ usual: 30, least: 0 }),
  /** Time between two updates of the numbers below `$SYS`; 0 publishes none. */
  sysPeriodMs: duration({ usual: '10s', least: 0 }),
  /** Publishes the id, user and address of each client that comes or goes below `$SYS/brokers`, as EMQX does. The same on every node. */
  sysClientEvents: boolean({ usual: false }),
  /** Nodes that keep each session and each retained message. The same on every node. @defaultValue the option `copies` of the node, or 2 */
  sessionCopies: choice([1, 2, 3]),
  /** Messages that are kept for the sessions of nodes that are away, on all topics together. */
  missingQueueMax: count({ usual: 1000 }),
  /** After a restart of all nodes without some of them: how long no client is told that it has no session, and no message is acknowledged that cannot be kept. */
  restoreWaitMs: duration({ usual: '5m', least: 0, most: '1d' }),
  /** Parts into which sessions and retained messages are divided: a power of two, the same on every node and for ever. */
  slots: converted(count({ usual: 256, most: 16_384 }), (slots) => {
    if ((slots & (slots - 1)) === 0) return slots;
    throw new Error(`give a power of two, such as 64 or 256, not ${slots}`);
  }),
  /** A message on `{parent}/p2p/{clientId}` goes to this client alone. With `false` it is an ordinary topic; `$p2p/{clientId}/…` always works. The same on every node. */
  p2p: boolean({ usual: true }),
  /** Each event of a client's message gets the header `mqtt-publisher` with its client id: on `/mqtt/…`, and as the report or event of a device. */
  publisherHeader: boolean({ usual: false }),
  /** Which member of a shared subscription gets a message. The key of `by-key` is the topic. */
  sharedStrategy: choice(['round-robin', ...groupStrategies], { usual: 'round-robin' }),
  /** What the acknowledgement of a message waits for. `handled`: also for programs, streams and bridges that take it. With the node option `copies` it always waits for streams, bridges and rules. */
  confirm: choice(['delivered', 'handled'], { usual: 'delivered' }),
  /** With `confirm: handled`: how long a message of MQTT 3.1.1 gets no acknowledgement while a handler fails for it, or it cannot be retained. Then it is given up and logged. */
  resendMaxMs: duration({ usual: '10m', least: 0 }),
  /** Time that a shutdown may take to move the clients to other nodes. A large fleet needs 20 s or more, if the process manager waits that long. */
  moveClientsMs: duration({ usual: '2s', most: '1m' }),
});

/** Limits of a broker. Limits of a session count for each client. */
export interface BrokerLimits extends Given<typeof brokerLimits> {}

/** `BrokerLimits` with all defaults. */
export type ResolvedBrokerLimits = Resolved<typeof brokerLimits>;

/** One address on which a broker accepts clients. */
export const mqttListenerFields = fields({
  /** `host:port`, `mqtt://`, `mqtts://`, `ws://` or `wss://` with host and port, or `unix:PATH`. */
  url: text({ required: true }),
  /** `host:port` by which clients reach this listener, if that differs. Nodes that stop send their clients there. */
  advertise: text(),
  /** The certificate of this listener. @defaultValue the option `tls` of the broker */
  tls: serverTls,
  /** Addresses or ranges of load balancers. Only they may connect, and they must send a PROXY header. */
  proxyProtocol: list(text(), { expected: "a list of texts, such as ['10.0.0.0/8']" }),
  /** Stands before each topic, filter and will of the clients of this listener, such as `hall/`. Rights name the whole topic. @defaultValue none */
  mountPoint: text({
    pattern: /^(?:[^$+#\0][^+#\0]{0,199})?\/$/,
    expected: 'levels of a topic with a slash at the end, such as hall/',
  }),
  /** Origins of pages that may use this WebSocket listener. @defaultValue every page; without logins, pages of this machine */
  origins: list(text(), { expected: "a list of texts, such as ['https://app.example.com']" }),
  /** The ways to log in here. With this or `allowAnonymous`, no login, hook or method of the broker counts here. @defaultValue those of the broker */
  logins: list(loginField, { expected: "a list, such as [{ kind: 'accounts' }]" }),
  /** Admits clients without a user name beside the `logins` of this listener. Without those it admits every client. */
  allowAnonymous: boolean(),
  /** The ACL file of this listener. With this or `authorizer`, neither of the broker counts here. @defaultValue that of the broker */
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
  /** Where clients connect: `host:port`, a URL, or a list of listeners. Port 0 takes any free port. @defaultValue 127.0.0.1:1883 */
  listen: list(listener, { single: true }),
  /** The certificate of the listeners with `mqtts://` and `wss://`. */
  tls: serverTls,
  /** Runs the device gateway on the same listeners: `true`, or its options. @defaultValue false; with `scalebus node` true */
  devices: either([boolean(), gatewayFields], { expected: 'true, false or options of the gateway' }),
  /** Ways to log in. The first one that knows a client decides. Without any, the broker accepts only loopback addresses, unless `insecure` is true. */
  logins: list(loginField, { expected: "a list, such as [{ kind: 'accounts' }]" }),
  /** Admits clients without a user name beside the `logins`. Without any login it admits every client, also from other machines. */
  allowAnonymous: boolean(),
  /** A service that decides about topics and filters, for clients whose login names no rights. What it ignores, the ACL file decides. */
  authorizer: authorizerFields,
  /** The client ids of each user, with `*` as a wildcard. Nobody else may use them. The user `*` limits all other ids. @defaultValue every id is free */
  clientIds: namesByUser,
  /** The groups of shared subscriptions that each user may join, written like `clientIds`. @defaultValue every group is free */
  sharedGroups: namesByUser,
  /** An ACL file in the format of mosquitto or EMQX, for clients whose login names no rights. @defaultValue they may do everything */
  aclFile: path(),
  /** A hook that is asked before `logins`. */
  authenticate: callback<BrokerAuthenticate>(),
  /** Methods of enhanced authentication for MQTT 5 clients, by name, such as `SCRAM-SHA-256`. @defaultValue none */
  authMethods: code<Readonly<Record<string, BrokerAuthMethod>>>(
    'an object of functions',
    (value) => isRecord(value) && Object.values(value).every((method) => typeof method === 'function'),
  ),
  /** Allows a broker without logins on addresses that other machines can reach. @defaultValue false */
  insecure: boolean(),
  /** Open connections of each listener. A further one takes the place of a connection without a login, or is closed. 0 and -1 mean no limit. */
  clientsMax: orNoLimit(count({ usual: 100_000, least: -1 })),
  /** Connections in their CONNECT phase; four times as many can wait. */
  connectingMax: count({ usual: 4096 }),
  /** Longest time for CONNECT and authentication. */
  connectTimeoutMs: duration({ usual: '10s' }),
  /** Largest accepted packet. 0 and -1 mean the most that MQTT allows, 256 MiB. */
  packetBytesMax: orNoLimit(size({ usual: '1MiB', least: -1 }), { highest: 268_435_455 }),
  /** Largest accepted CONNECT packet: the memory that a client can use before authentication. */
  connectBytesMax: size({ usual: '64KiB' }),
  /** Bytes that can wait to be sent to a client. Above it, its QoS 0 messages are dropped and the others wait. */
  bufferedBytesMax: size({ usual: '1MiB' }),
  ...brokerLimits.shape,
});

/** How a node runs an MQTT broker. */
export interface MqttBrokerOptions extends Given<typeof mqttBrokerFields> {}

/** Limits of the listener of an MQTT gateway. They count for each connection unless they say otherwise. */
export const mqttGatewayLimits = fields({
  /** Open connections of the whole listener. A further one takes the place of a connection without a login, or is closed. */
  clientsMax: count({ usual: 20_000 }),
  /** Connections of the whole listener that are in their CONNECT phase. Four times as many can wait in a queue; beyond that, the oldest silent one is closed. */
  connectingMax: count({ usual: 1024 }),
  /** Longest time for CONNECT and authentication, and longest time in the queue before. */
  connectTimeoutMs: duration({ usual: '10s' }),
  /** Largest accepted packet. A slow sender can occupy that much memory. */
  packetBytesMax: size({ usual: '256KiB' }),
  /** Largest accepted CONNECT packet: the memory that a client can use before authentication. */
  connectBytesMax: size({ usual: '16KiB' }),
  /** Longest keep-alive period of MQTT 5 clients. MQTT 3.1.1 clients choose their own. */
  keepAliveMaxMs: duration({ usual: '20m' }),
  /** Longest silence of an MQTT 3.1.1 client without keep-alive. */
  idleMs: duration({ usual: '1h' }),
  /** Messages that wait for an acknowledgement, in each direction. MQTT calls it Receive Maximum. */
  inFlightMax: count({ usual: 32, most: 65_535 }),
  /** QoS 1 messages that can wait to be sent to a client. Further ones are refused with `overloaded`. */
  queueMax: count({ usual: 128 }),
  /** Bytes that can wait to be sent to a client. Above it the client is not read, and QoS 0 messages to it are refused. */
  bufferedBytesMax: size({ usual: '256KiB' }),
  /** Longest wait for the acknowledgement of a client. After it the client is disconnected. */
  ackTimeoutMs: duration({ usual: '30s' }),
  /** Topic filters that a client can subscribe to. */
  filtersMax: count({ usual: 64 }),
  /** Longest time that `stop` waits for connections to send their last bytes. */
  stopTimeoutMs: duration({ usual: '1s' }),
});

/** The options of `createMqttGateway`. */
export const mqttGatewayFields = fields({
  /** `host:port` to listen on. Port 0 takes any free port. */
  listen: text({ usual: '127.0.0.1:1883', expected: "host:port, such as '127.0.0.1:1883'" }),
  /**
   * Decides which clients may connect and which devices each of them may speak for. Without this hook every client may speak for every
   * device, so the listener then accepts only loopback addresses, unless `insecure` is true.
   */
  authenticate: callback<Authenticate>(),
  /** Allows a listener without `authenticate` on addresses that other machines can reach. */
  insecure: boolean({ usual: false }),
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
