import { textToBytes, utf8Length } from '../../../core/text.js';
import type { ClientLogin } from '../../../io/mqtt/machine/client/client-packets.js';
import type { MqttLevel, Qos, SubscribeFilter, WillFields } from '../../../io/mqtt/machine/packets.js';
import { parseFilter } from '../../../io/mqtt/machine/topic-filter.js';
import type { BridgePlan, BridgeSettings } from '../api/bridge.js';

/** Flags of a forward or a subscription. Without `retain`, a message keeps its flag. */
interface RouteFlags {
  readonly qos: 0 | 1;
  readonly retain: boolean | undefined;
}

/** The fields of an MQTT bridge. */
export interface MqttSettings {
  readonly login: Omit<ClientLogin, 'clientId' | 'user' | 'password'>;
  readonly clientId: string | undefined;
  readonly probeClientId: string | undefined;
  readonly inFlightMax: number;
  readonly packetBytesMax: number;
  readonly forwards: readonly RouteFlags[];
  readonly subscriptions: readonly (SubscribeFilter & RouteFlags)[];
}

/** Fields of NanoMQ that have no meaning here, with what to do. */
const replaced: Readonly<Record<string, string>> = {
  max_send_queue_len: 'the queue is on the disk: remove this field, and see queue.messages',
  max_recv_queue_len: 'the server is slowed down instead: remove this field',
  max_parallel_processes: 'remove this field, and see parts',
  resend_interval: 'messages are sent again at each new connection: remove this field',
  resend_wait: 'messages are sent again at each new connection: remove this field',
  cancel_timeout: 'a message waits until it is confirmed: remove this field, and see queue.age',
  transparent: 'subscriptions of clients are not passed on: list the topics in subscription',
};

/** Reads the fields, under the names that NanoMQ gives them. */
export function readMqttSettings(plan: BridgePlan): MqttSettings {
  const { settings } = plan;
  for (const [name, todo] of Object.entries(replaced)) {
    if (settings.names().includes(name)) throw settings.fault(name, todo);
  }
  return {
    login: readLogin(plan),
    clientId: readShort(settings, 'clientid'),
    probeClientId: readShort(settings, 'probe_clientid'),
    inFlightMax: settings.integer('max_inflight', 1, 65_000) ?? 1000,
    packetBytesMax:
      settings.group('conn_properties')?.integer('maximum_packet_size', 128, 32 * 1024 * 1024) ?? 8 * 1024 * 1024,
    forwards: plan.forwards.map(readFlags),
    subscriptions: plan.subscriptions.map(readSubscription),
  };
}

/** Whether a server can take a message on this topic. Servers close the connection for control characters too. */
export function isTopic(topic: string): boolean {
  return topic !== '' && !/[+#\p{Cc}]/u.test(topic) && utf8Length(topic) <= 0xffff;
}

function readLogin({ settings, forwards, subscriptions }: BridgePlan): MqttSettings['login'] {
  const levels: readonly MqttLevel[] = [3, 4, 5];
  const level = levels.find((each) => each === settings.integer('proto_ver', 3, 5)) ?? 5;
  const cleanStart = settings.flag('clean_start') ?? false;
  return {
    level,
    cleanStart,
    isBridge: (settings.flag('no_local_v4') ?? (forwards.length > 0 && subscriptions.length > 0)) && level < 5,
    keepAlive: readSeconds(settings, 'keepalive', 0xffff) ?? 30,
    will: readWill(settings.group('will')),
    properties: readProperties(settings.group('conn_properties'), cleanStart),
  };
}

function readProperties(group: BridgeSettings | undefined, cleanStart: boolean): ClientLogin['properties'] {
  const user = group?.group('user_property');
  return {
    sessionExpiry: readSeconds(group, 'session_expiry_interval', 0xffff_ffff) ?? (cleanStart ? 0 : 86_400),
    receiveMax: group?.integer('receive_maximum', 1, 0xffff) ?? 1000,
    userProperties: user?.names().map((name) => [name, readShort(user, name) ?? '']) ?? [],
  };
}

function readWill(will: BridgeSettings | undefined): WillFields | undefined {
  if (will === undefined) return undefined;
  const topic = will.text('topic') ?? '';
  if (!isTopic(topic)) throw will.fault('topic', 'give an MQTT topic without wildcards');
  const properties = { willDelay: readSeconds(will.group('properties'), 'will_delay_interval', 0xffff_ffff) ?? 0 };
  return {
    topic,
    payload: textToBytes(readShort(will, 'payload') ?? ''),
    qos: readUpToTwo(will, 'qos') ?? 1,
    retain: will.flag('retain') ?? false,
    properties,
  };
}

function readFlags(item: BridgeSettings): RouteFlags {
  return {
    qos: readUpToTwo(item, 'qos') === 0 ? 0 : 1,
    retain: item.text('retain') === '2' ? undefined : item.flag('retain'),
  };
}

function readSubscription(item: BridgeSettings): SubscribeFilter & RouteFlags {
  const filter = item.text('remote_topic') ?? '';
  if (parseFilter(filter) === undefined) {
    throw item.fault('remote_topic', 'give an MQTT topic filter, such as commands/#');
  }
  return {
    ...readFlags(item),
    filter,
    noLocal: item.flag('nolocal') ?? true,
    retainAsPublished: item.flag('retain_as_published') ?? true,
    retainHandling: readUpToTwo(item, 'retain_handling') ?? 1,
  };
}

function readUpToTwo(group: BridgeSettings, name: string): Qos | undefined {
  return ([0, 1, 2] as const).find((each) => each === group.integer(name, 0, 2));
}

function readSeconds(group: BridgeSettings | undefined, name: string, most: number): number | undefined {
  const timeMs = group?.duration(name, 1000);
  if (group === undefined || timeMs === undefined) return undefined;
  if (timeMs > most * 1000) throw group.fault(name, `give at most ${most} seconds`);
  return Math.ceil(timeMs / 1000);
}

function readShort(group: BridgeSettings, name: string): string | undefined {
  const text = group.text(name);
  if (utf8Length(text ?? '') > 65_000) throw group.fault(name, 'give at most 65000 bytes');
  return text;
}
