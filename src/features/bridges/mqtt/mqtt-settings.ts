import { textToBytes, utf8Length } from '../../../base/text.ts';
import type { ClientLogin } from '../../../io/mqtt/machine/client/client-packets.ts';
import type { SubscribeFilter, WillFields } from '../../../io/mqtt/machine/packets.ts';
import { matchesFilter, parseFilter } from '../../../io/mqtt/machine/topic-filter.ts';
import type { BridgeMessage, BridgePlan, BridgeSettings, WantedRetained } from '../api/bridge.ts';
import type { Resolved } from '../../../config/field.ts';
import { findSpelling } from '../../../config/similar-names.ts';
import { mqttFields, mqttRouteFields, mqttSubscriptionFields } from '../connectors/options.ts';
import { parseFields } from '../file/settings-group.ts';

/** Flags of a forward or a subscription. If `retain` is undefined, a message keeps its own flag. */
interface RouteFlags {
  readonly qos: 0 | 1;
  readonly retain: boolean | undefined;
}

/** The parsed fields of an MQTT bridge. */
export interface MqttSettings {
  readonly login: Omit<ClientLogin, 'clientId' | 'user' | 'password'>;
  readonly clientId: string | undefined;
  readonly probeClientId: string | undefined;
  readonly inFlightMax: number;
  readonly packetBytesMax: number;
  readonly forwards: readonly RouteFlags[];
  readonly subscriptions: readonly (SubscribeFilter & RouteFlags)[];
}

/** NanoMQ fields that are not supported, each with a hint for the user. */
const unsupportedFields: Readonly<Record<string, string>> = {
  max_send_queue_len: 'the queue is on the disk: remove this field, and see queue.messages',
  max_recv_queue_len: 'the server is slowed down instead: remove this field',
  max_parallel_processes: 'remove this field, and see parts',
  resend_interval: 'messages are sent again at each new connection: remove this field',
  resend_wait: 'messages are sent again at each new connection: remove this field',
  cancel_timeout: 'a message waits until it is confirmed: remove this field, and see queue.age',
  transparent: 'subscriptions of clients are not passed on: list the topics in subscription',
};

/** Parses the fields of an MQTT bridge, which use NanoMQ's names. */
export function readMqttSettings(plan: BridgePlan): MqttSettings {
  const { settings } = plan;
  for (const [name, hint] of Object.entries(unsupportedFields)) {
    if (findSpelling(name, settings.names()) !== undefined) throw settings.fault(name, hint);
  }
  const options = parseFields(settings, mqttFields);
  return {
    login: toLogin(options, plan),
    clientId: options.clientId,
    probeClientId: options.probeClientId,
    inFlightMax: options.maxInflight,
    packetBytesMax: options.connProperties.maximumPacketSize,
    forwards: plan.forwards.map((item) => toFlags(parseFields(item, mqttRouteFields))),
    subscriptions: plan.subscriptions.map(readSubscription),
  };
}

/**
 * Whether this is a valid topic to publish on. Control characters are excluded, because servers close the connection
 * for them too.
 */
export function isTopic(topic: string): boolean {
  return topic !== '' && !/[+#\p{Cc}]/u.test(topic) && utf8Length(topic) <= 0xffff;
}

/** Whether a message is sent with the retain flag. */
export function isRetained({ forwards }: MqttSettings, { route, headers }: BridgeMessage): boolean {
  return forwards[route]?.retain ?? headers['mqtt-retain'] === '1';
}

/** Selects the messages that the server will retain on topics of these filters. */
export function selectRetained(settings: MqttSettings, filters: readonly string[]): WantedRetained {
  return {
    filters,
    isFlagAdded: settings.forwards.some(({ retain }) => retain === true),
    has: (message) => isRetained(settings, message) && filters.some((filter) => matchesFilter(filter, message.topic)),
  };
}

type MqttOptions = Resolved<typeof mqttFields>;

function toLogin(options: MqttOptions, { settings, forwards, subscriptions }: BridgePlan): MqttSettings['login'] {
  const { protoVer: level, cleanStart, noLocalV4 = forwards.length > 0 && subscriptions.length > 0 } = options;
  const {
    sessionExpiryInterval = cleanStart ? 0 : 86_400_000,
    receiveMaximum,
    userProperty = {},
  } = options.connProperties;
  return {
    level,
    cleanStart,
    isBridge: noLocalV4 && level < 5,
    keepAlive: toSeconds(options.keepalive),
    will: options.will && toWill(options.will, settings),
    properties: {
      sessionExpiry: toSeconds(sessionExpiryInterval),
      receiveMax: receiveMaximum,
      userProperties: Object.entries(userProperty),
    },
  };
}

function toWill(will: NonNullable<MqttOptions['will']>, settings: BridgeSettings): WillFields {
  const { topic = '', payload = '', qos, retain, properties: { willDelayInterval = 0 } = {} } = will;
  if (!isTopic(topic)) {
    throw (settings.group('will') ?? settings).fault('topic', 'give an MQTT topic without wildcards');
  }
  return { topic, payload: textToBytes(payload), qos, retain, properties: { willDelay: toSeconds(willDelayInterval) } };
}

/** QoS 2 is treated as 1. In NanoMQ's notation, `retain: 2` means that each message keeps its own flag. */
function toFlags({ qos, retain }: Resolved<typeof mqttRouteFields>): RouteFlags {
  return { qos: qos === 0 ? 0 : 1, retain: retain === 2 ? undefined : retain };
}

function readSubscription(item: BridgeSettings): SubscribeFilter & RouteFlags {
  const filter = item.text('remoteTopic') ?? '';
  if (parseFilter(filter) === undefined) {
    throw item.fault('remoteTopic', 'give an MQTT topic filter, such as commands/#');
  }
  const options = parseFields(item, mqttSubscriptionFields);
  return { ...options, ...toFlags(options), filter };
}

function toSeconds(timeMs: number): number {
  return Math.ceil(timeMs / 1000);
}
