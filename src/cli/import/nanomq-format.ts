import { dirname, resolve } from 'node:path';
import { ClusterError } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { parseFilter } from '../../io/mqtt/machine/topic-filter.ts';
import { allocateName, type Note, toTlsFiles, toVariable, unlessEmpty } from './bridge-resource.ts';
import { HoconBlock } from './hocon-block.ts';
import { readHocon } from './hocon.ts';
import type { ImportResult, ImportFormat, SourceFile } from './import-format.ts';

/** Imports the MQTT bridges of a NanoMQ config file in HOCON. */
export const nanomqFormat: ImportFormat = {
  name: 'nanomq',
  recognizes: ({ text }) => /^[ \t]*bridges(?:\.mqtt\b|[ \t=:]*\{)/m.test(text),
  convert: async (source) => convert(source),
};

/** The reason to report for a setting that is not converted, by its dotted path. The first match wins. */
const reasons: readonly (readonly [RegExp, string])[] = [
  [/(?:^|\.)include$/, 'import that file by itself'],
  [/^(?!bridges\.mqtt\.)/, 'only MQTT bridges are converted'],
  [/\.quic_\w+$/, 'Node.js has no QUIC'],
  [
    /\.(?:cache|max_send_queue_len)$/,
    'the queue is in the data directory; its limits are queue.bytes and queue.messages',
  ],
  [/\.max_recv_queue_len$/, 'the server is slowed down instead'],
  [/\.max_parallel_processes$/, 'see parts'],
  [/\.(?:resend_\w+|retry_qos_0)$/, 'all messages are queued, and go again at each new connection'],
  [/\.cancel_timeout$/, 'a message waits until it is confirmed; see queue.age'],
  [/\.transparent$/, 'subscriptions of clients are not passed on; list the topics in subscription'],
];

function convert(source: SourceFile): ImportResult {
  const notes = new Set<string>();
  const top = new HoconBlock(source.path, '', readHocon(source));
  const mqttBridges = top.block('bridges')?.block('mqtt');
  if (mqttBridges === undefined) {
    const advice = 'other forms are not read';
    const forms = 'no block bridges.mqtt.NAME and no list bridges.mqtt.nodes';
    throw new ClusterError('invalid-options', `${source.path} has ${forms}; ${advice}`);
  }
  const names = new Set<string>();
  const bridges = listBridges(mqttBridges).flatMap(([sourceName, block]) => {
    const name = allocateName(sourceName || 'bridge', names);
    return convertBridge(block, { name, directory: dirname(source.path), note: (text) => void notes.add(text) }) ?? [];
  });
  if (bridges.length > 0) {
    notes.add('run scalebus apply -f bridges.yaml; the node needs a registry and a data directory');
  }
  const leftOut = top.listSkipped(
    (option) => reasons.find(([pattern]) => pattern.test(option))?.[1] ?? 'a bridge has no such setting',
  );
  return {
    files: new Map(bridges.length === 0 ? [] : [['bridges.yaml', bridges]]),
    leftOut: leftOut.toSorted((left, right) => left.line - right.line),
    notes: [...notes],
  };
}

/** Lists the bridges with their names. A bridge is either a block of that name, or an item of the list `nodes`. */
function listBridges(mqttBridges: HoconBlock): readonly (readonly [string, HoconBlock])[] {
  return mqttBridges.names().flatMap((name) => {
    if (name === 'nodes') {
      return mqttBridges.blocks(name, 'server').map((item) => [item.text('name') ?? '', item] as const);
    }
    const block = name === 'cache' || name === 'include' ? undefined : mqttBridges.block(name);
    return block === undefined ? [] : [[name, block] as const];
  });
}

interface BridgeContext {
  readonly name: string;
  /** Base directory of relative paths. */
  readonly directory: string;
  readonly note: Note;
}

function convertBridge(block: HoconBlock, context: BridgeContext): object | undefined {
  const { name, note } = context;
  if (block.flag('enable') === false) {
    block.skipAll('enable', 'its bridge is disabled');
    return undefined;
  }
  // Older files have the connection settings in a separate block.
  const connection = block.block('connector') ?? block;
  const [server, ...others] = readServers(connection);
  const forwards = block.blocks('forwards', 'local_topic').flatMap(readForward);
  const subscription = block.blocks('subscription', 'remote_topic').flatMap(readSubscription);
  if (server === undefined || forwards.length + subscription.length === 0) {
    block.skipAll('server', 'its bridge has no address or no topic that can be used');
    return undefined;
  }
  const clientId = connection.text('clientid');
  if (clientId === undefined) note(`bridge ${name}: it gets a new client id; set clientId if the server checks it`);
  return withoutUndefined({
    kind: 'bridge',
    name,
    server,
    backupServer: unlessEmpty(others),
    tls: readTls(connection, [server, ...others], context),
    clientId,
    username: connection.text('username'),
    password: connection.text('password') === undefined ? undefined : toVariable(name, 'password', note),
    // Write NanoMQ's defaults explicitly where ours differ.
    protoVer: connection.number('proto_ver', 3, 5) ?? 4,
    cleanStart: connection.flag('clean_start') ?? true,
    keepalive: connection.time('keepalive') ?? '60s',
    backoffMax: connection.time('backoff_max'),
    noLocalV4: block.flag('no_local_v4'),
    connProperties: readProperties(connection.block('conn_properties')),
    will: readWill(connection.block('will')),
    forwards: unlessEmpty(forwards),
    subscription: unlessEmpty(subscription),
  });
}

function readServers(block: HoconBlock): readonly string[] {
  if (!block.names().includes('server')) {
    throw block.createError('server', 'an address, such as mqtt-tcp://broker:1883');
  }
  const isHybrid = block.flag('hybrid_bridging') === true;
  if (!isHybrid) block.skip('hybrid_servers', 'hybrid_bridging is off');
  const addresses = ['server', 'backup_server', ...(isHybrid ? ['hybrid_servers'] : [])].flatMap((name) => {
    const all = block.strings(name);
    const usable = all.filter((address) => !address.startsWith('mqtt-quic:'));
    if (usable.length < all.length) block.skip(name, 'Node.js has no QUIC; add the TLS port of that server');
    if (usable.every((address) => /^(?:(?:tls\+)?mqtt-tcp|mqtts?|tcp|ssl|tls):\/\/[^\s/@]+\/?$/.test(address))) {
      return usable;
    }
    throw block.createError(name, 'an address, such as mqtt-tcp://broker:1883');
  });
  return [...new Set(addresses)];
}

/**
 * Reads the TLS options. In scalebus the field `tls` enables TLS for every server, whereas in NanoMQ the scheme of each
 * address does.
 */
function readTls(
  block: HoconBlock,
  servers: readonly string[],
  { name, directory: folder, note }: BridgeContext,
): object | undefined {
  const secure = servers.filter((address) => /^(?:tls|ssl|mqtts)/.test(address));
  if (secure.length === 0) block.skip('ssl', 'no address of its bridge has TLS');
  const ssl = secure.length === 0 ? undefined : block.block('ssl');
  if (ssl === undefined) return undefined;
  if (secure.length < servers.length) {
    note(`bridge ${name}: tls counts for all its servers; write a plain one as { server: ADDRESS, tls: false }`);
  }
  if (ssl.flag('verify_peer') === false) {
    ssl.skip('verify_peer', 'the certificate of the server is checked; tls.verify turns that off');
  }
  const paths = ['cacertfile', 'certfile', 'keyfile'].map((field) => {
    const path = ssl.text(field);
    return path === undefined ? undefined : resolve(folder, path);
  });
  return withoutUndefined({
    ...toTlsFiles(name, paths, note),
    passphrase: ssl.text('key_password') === undefined ? undefined : toVariable(name, 'passphrase', note),
    servername: ssl.text('server_name'),
  });
}

function readProperties(block: HoconBlock | undefined): object | undefined {
  if (block === undefined) return undefined;
  const user = block.block('user_property');
  const packetBytes = block.number('maximum_packet_size', 1, 0xffff_ffff);
  return withoutUndefined({
    sessionExpiryInterval: block.time('session_expiry_interval'),
    receiveMaximum: block.number('receive_maximum', 1, 0xffff),
    maximumPacketSize: packetBytes === undefined ? undefined : Math.max(128, Math.min(packetBytes, 32 * 2 ** 20)),
    userProperty: user && Object.fromEntries(user.names().map((name) => [name, user.text(name) ?? ''])),
  });
}

function readWill(block: HoconBlock | undefined): object | undefined {
  if (block === undefined) return undefined;
  const willDelayInterval = block.block('properties')?.time('will_delay_interval');
  return withoutUndefined({
    topic: block.text('topic'),
    payload: block.text('payload'),
    qos: block.number('qos', 0, 2),
    retain: block.flag('retain'),
    properties: willDelayInterval === undefined ? undefined : { willDelayInterval },
  });
}

function readForward(block: HoconBlock): readonly object[] {
  return readRoute(block, 'local_topic', { remoteTopic: block.text('remote_topic') });
}

function readSubscription(block: HoconBlock): readonly object[] {
  return readRoute(block, block.names().includes('topic') ? 'topic' : 'remote_topic', {
    localTopic: block.text('local_topic'),
    noLocal: block.flag('nolocal'),
    retainAsPublished: block.flag('retain_as_published'),
    retainHandling: block.number('retain_handling', 0, 2),
  });
}

function readRoute(
  block: HoconBlock,
  filterField: string,
  extraFields: Readonly<Record<string, unknown>>,
): readonly object[] {
  const filter = block.text(filterField) ?? '';
  if (parseFilter(filter) === undefined) throw block.createError(filterField, 'an MQTT topic filter');
  const route = withoutUndefined({
    [filterField === 'local_topic' ? 'localTopic' : 'remoteTopic']: filter,
    ...extraFields,
    prefix: block.text('prefix'),
    suffix: block.text('suffix'),
    qos: block.number('qos', 0, 2),
    // In NanoMQ, 2 keeps the retain flag of the original message, which is our default.
    retain: block.text('retain') === '2' ? undefined : block.flag('retain'),
  });
  if (!Object.values(route).some((value) => /[{}]/.test(String(value)))) return [route];
  block.skipAll(filterField, 'a brace in a topic would begin an expression');
  return [];
}
