import { basename } from 'node:path';
import { ClusterError } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { readLines } from '../../features/broker/access/file-lines.ts';
import type { ImportResult, ImportFormat } from './import-format.ts';
import { convertBridge } from './mosquitto-bridge.ts';
import { type ConfLine, ConfSection, readConfLines } from './mosquitto-lines.ts';
import { convertListener, type ImportedListener } from './mosquitto-listener.ts';
import { accessOptions, findReason, isBridgeOption, listenerOptions } from './mosquitto-options.ts';

/**
 * Converts the config file of mosquitto 2, for `scalebus import`. The result is `scalebus.yaml`, with the options of
 * the broker, and `bridges.yaml` if there are bridges. Reading an option with `take` marks its line as converted, and
 * all other lines are reported as left out.
 */
export const mosquittoFormat: ImportFormat = {
  name: 'mosquitto',
  recognizes: ({ path, text }) =>
    /^mosquitto.*\.conf/i.test(basename(path)) || [...readLines(text)].some(([, line]) => typicalLine.test(line)),
  convert: async (source, files) => convert(await readConfLines(source, files)),
};

const typicalLine = /^(?:listener|port|connection|persistence|allow_anonymous|password_file|include_dir)\s+[^\s=:{]/;

interface Sections {
  /** The options that belong to no single listener or bridge. */
  readonly all: ConfSection;
  readonly listeners: readonly ConfSection[];
  readonly bridges: readonly ConfSection[];
  /** True if `per_listener_settings` is on, so that each listener has its own logins and ACL. */
  readonly isPerListener: boolean;
}

function convert(lines: readonly ConfLine[]): ImportResult {
  const notes = new Set<string>();
  const note = (text: string): void => void notes.add(text);
  const sections = toSections(lines);
  const { all, isPerListener } = sections;
  const listeners = sections.listeners.flatMap(
    (one) => convertListener(one, { shared: isPerListener ? one : all, all }, note) ?? [],
  );
  const bridgeNames = new Set<string>();
  const bridges = sections.bridges.flatMap((one) => convertBridge(one, bridgeNames, note) ?? []);
  const isPersistent = all.take('persistence')?.flag() === true;
  const mqttBroker = withoutUndefined({
    ...toListen(listeners, note),
    ...mosquittoDefaults,
    ...readListenerLimits(listeners, isPerListener ? undefined : all),
    ...readQueues(all),
    ...readSizes(all, note),
    ...readPeriods(all),
    retainAvailable: all.take('retain_available')?.flag(),
    logConnections: logsConnections(all),
  });
  const hasBridges = bridges.length > 0;
  // Bridges and accounts are resources, which need a registry, and the registry needs a data directory.
  const hasRegistry = hasBridges || JSON.stringify(mqttBroker).includes('{"kind":"accounts"}');
  const config = {
    ...((isPersistent || hasRegistry) && { data: 'data' }),
    ...(hasRegistry && { registry: true }),
    mqttBroker,
  };
  if (isPersistent) note('mosquitto.db is not read; copy the retained messages with scalebus retained copy');
  note(
    `start the node with scalebus node --config scalebus.yaml${hasBridges ? ', then run scalebus apply -f bridges.yaml' : ''}`,
  );
  const files = new Map<string, readonly object[]>([['scalebus.yaml', [config]]]);
  if (hasBridges) files.set('bridges.yaml', bridges);
  const leftOut = lines.flatMap((line) => {
    const { outcome, option } = line;
    return outcome === 'taken' ? [] : line.toSkipped(outcome?.why ?? findReason(option) ?? 'this option is not known');
  });
  return { files, leftOut, notes: [...notes] };
}

/** Broker options for which mosquitto's behaviour differs from our defaults. */
const mosquittoDefaults = {
  devices: false,
  delayed: false,
  whenFull: 'drop-newest',
  forbiddenWill: 'drop',
};

function toSections(lines: readonly ConfLine[]): Sections {
  const globalSection = new ConfSection();
  const isPerListener = lines.findLast(({ option }) => option === 'per_listener_settings')?.flag() === true;
  // Options before the first `listener` belong to the default listener of `port` and `bind_address`.
  const defaultListener = new ConfSection();
  const listeners: ConfSection[] = [];
  const bridges: ConfSection[] = [];
  for (const line of lines) {
    const { option } = line;
    if (option === 'listener') listeners.push(new ConfSection());
    if (option === 'connection') bridges.push(new ConfSection());
    const sectionsByKind = {
      first: defaultListener,
      all: globalSection,
      listener: listeners.at(-1) ?? defaultListener,
      bridge: bridges.at(-1),
    };
    const section = sectionsByKind[findSectionKind(option, isPerListener)];
    if (section === undefined) line.skip('it stands before the first connection');
    else section.lines.push(line);
  }
  // This option was read above. Mark it as converted, so that it is not reported.
  globalSection.take('per_listener_settings');
  if (listeners.length === 0 || defaultListener.take('port', 'bind_address') !== undefined) {
    listeners.unshift(defaultListener);
  } else {
    defaultListener.skip(
      'it stands before the first listener; mosquitto may open port 1883 for it, and this file does not',
    );
  }
  return { all: globalSection, listeners, bridges, isPerListener };
}

/**
 * Returns the section that an option belongs to: the default listener (`first`), the latest listener or bridge, or the
 * global one (`all`).
 */
function findSectionKind(option: string, isPerListener: boolean): 'first' | 'listener' | 'bridge' | 'all' {
  if (option === 'port' || option === 'bind_address') return 'first';
  if (option === 'listener' || listenerOptions.has(option)) return 'listener';
  if (isPerListener && accessOptions.has(option)) return 'listener';
  return option === 'connection' || isBridgeOption(option) ? 'bridge' : 'all';
}

/**
 * Builds the `listen` option. If all listeners have the same logins and ACL, those are written once for the whole
 * broker. A listener that then has nothing but a URL is written as a string.
 */
function toListen(listeners: readonly ImportedListener[], note: (text: string) => void): object {
  const [first] = listeners;
  if (first === undefined) {
    note('no listener could be taken over, so the broker listens only on 127.0.0.1:1883, for accounts');
    return { logins: [{ kind: 'accounts' }] };
  }
  if (new Set(listeners.map(({ endpoint: place }) => place.url)).size < listeners.length) {
    throw new ClusterError('invalid-options', 'two listeners have the same address; give each its own port or host');
  }
  const isShared = listeners.every(({ access }) => JSON.stringify(access) === JSON.stringify(first.access));
  if (!isShared) return { listen: listeners.map(({ endpoint: place, access }) => ({ ...place, ...access })) };
  return {
    listen: listeners.map(({ endpoint: place }) => (Object.keys(place).length === 1 ? place.url : place)),
    ...first.access,
  };
}

/**
 * Reads the limits that mosquitto sets per listener. In scalebus they apply to all listeners, so each is converted only
 * if all listeners agree. `sharedAccessSection` has the authentication options of all listeners, and is undefined if
 * each listener has its own.
 */
function readListenerLimits(
  listeners: readonly ImportedListener[],
  sharedAccessSection: ConfSection | undefined,
): object {
  const readIfUnanimous = <Value>(
    option: string,
    read: (line: ConfLine) => Value,
    sharedSection?: ConfSection,
  ): Value | undefined => {
    const lines = listeners.map(({ section }) => (sharedSection ?? section).take(option));
    const values = lines.map((line) => line && read(line));
    if (new Set(values).size <= 1) return values[0];
    for (const line of lines) line?.skip('here it would count for all listeners, and they differ in it');
    return undefined;
  };
  return {
    clientsMax: readIfUnanimous('max_connections', (line) => line.number(-1)),
    qosMax: readIfUnanimous('max_qos', (line) => line.number(0, 2)),
    topicAliasMax: readIfUnanimous('max_topic_alias', (line) => line.number(0, 65_535)),
    assignClientIds: readIfUnanimous('allow_zero_length_clientid', (line) => line.flag(), sharedAccessSection),
  };
}

function readQueues(globalSection: ConfSection): object {
  const inFlight = globalSection.take('max_inflight_messages')?.number(0, 65_535);
  return {
    sessionExpiryMax: readExpiry(globalSection.take('persistent_client_expiration')),
    inFlightMax: inFlight === undefined ? undefined : Math.min(inFlight, 32_767),
    queueMax: globalSection.take('max_queued_messages')?.number(-1),
    queueBytesMax: globalSection.take('max_queued_bytes')?.number(0) ?? 0,
    queueAgeMax: 0,
    queueQos0: globalSection.take('queue_qos0_messages')?.flag(),
  };
}

function readSizes(globalSection: ConfSection, note: (text: string) => void): object {
  const payload = globalSection.take('message_size_limit')?.number(0, packetBytesMax);
  // mosquitto limits only the payload, so allow 64 KiB more for the rest of the packet. 0 means no limit.
  const withHeader = payload === undefined || payload === 0 ? payload : Math.max(payload + 65_536, 1_048_576);
  const packet = globalSection.take('max_packet_size')?.number(0) ?? withHeader;
  if (packet === undefined) note('a packet has at most 1 MiB; raise packetMax if clients send more');
  return { packetMax: packet === undefined ? undefined : Math.min(packet, packetBytesMax), payloadMax: payload };
}

function readPeriods(globalSection: ConfSection): object {
  const keepAlive = globalSection.take('max_keepalive')?.number(0, 65_535);
  const sysPeriod = globalSection.take('sys_interval')?.number(0, 65_535);
  return {
    keepAliveMax: keepAlive === undefined || keepAlive === 0 ? undefined : `${keepAlive}s`,
    sysPeriod: sysPeriod === undefined ? undefined : `${sysPeriod}s`,
  };
}

/** The largest packet that MQTT can encode. */
const packetBytesMax = 268_435_455;

/** Converts `persistent_client_expiration`. The result -1 means that sessions never expire. */
function readExpiry(line: ConfLine | undefined): string | number {
  if (line === undefined) return -1;
  const [, amount, unit = ''] = /^([1-9]\d{0,3})([hdwmy])$/.exec(line.words[0] ?? '') ?? [];
  if (amount === undefined) throw line.createError('a number with h, d, w, m or y, such as 14d');
  const days = Number(amount) * ({ w: 7, m: 30, y: 365 }[unit] ?? 1);
  if (unit === 'h') return `${amount}h`;
  return days > 36_500 ? -1 : `${days}d`;
}

/** True if mosquitto would log connections, which it does as notices unless they are disabled. */
function logsConnections(globalSection: ConfSection): boolean {
  const wordsOf = (name: string): readonly string[] =>
    globalSection.lines.flatMap(({ option, words }) => (option === name ? words.slice(0, 1) : []));
  const types = wordsOf('log_type');
  const hasNotices = types.length === 0 || types.includes('notice') || types.includes('all');
  return (
    globalSection.take('connection_messages')?.flag() !== false && hasNotices && !wordsOf('log_dest').includes('none')
  );
}
