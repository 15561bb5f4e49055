/**
 * Sparkplug B is an MQTT standard for industrial devices. An edge node is an MQTT client that publishes metrics (named
 * values) for itself and for the devices behind it. It is unrelated to the edges of scalebus. Message types begin with
 * N for the edge node and with D for a device, as in NBIRTH, DDATA and NDEATH.
 */
import type { TopicOwner } from '../../../../cluster/access/topic-owners.ts';
import { isRecord } from '../../../../config/field-errors.ts';
import { ClusterError, readField } from '../../../../base/errors.ts';
import { describeGiven, optionError } from '../../../../base/option-checks.ts';
import { textToBytes } from '../../../../base/text.ts';
import { filtersOverlap } from '../../../../io/mqtt/machine/topic-filter.ts';
import type {
  Decoded,
  DecodedItem,
  DeviceClient,
  DeviceCommand,
  DeviceFault,
  DeviceOrigin,
  DeviceProtocol,
  DeviceRef,
  EncodedCommand,
  HostState,
  TransportMessage,
} from '../../api/device.ts';
import { findJsonBody, isName, payloadError } from '../payloads.ts';
import { Birth, writeMetric } from './birth.ts';
import { dataTypes, findMetricName, payloadFields, readMetricValue } from './metric-values.ts';
import { openPayload, readInParts, runSteps, type Steps } from './payload-parts.ts';
import { type WireInteger, type WireMessage, writeField } from './protobuf.ts';

/** The edge nodes of one connection, by `group/node`. */
interface ConnectionState {
  readonly byName: Map<string, EdgeNode>;
  /** Estimated memory of the edge nodes and their births. At most `birthBytesMax`. */
  bytes: number;
}

/** State of one edge node. */
interface EdgeNode {
  /** All edge nodes of the same connection, which share one memory budget. */
  readonly connectionState: ConnectionState;
  /** Current births of the edge node and of its devices, by device id. */
  readonly births: Map<string, Birth>;
  /** Birth/death sequence number of the last NBIRTH. An NDEATH with another number belongs to an earlier session. */
  bdSeq?: unknown;
  /** Sequence number of the last message, used to detect gaps. */
  seq?: WireInteger | undefined;
  /** Time of the last rebirth request. */
  rebirthRequestedAtMs: number;
}

/**
 * A Sparkplug B host application. The group is the product, an edge node is a device, and its devices are its children,
 * named `node/device`.
 *
 * An edge node announces the names, aliases and types of its metrics in a *birth* message, and later data messages and
 * commands depend on it. The protocol therefore stores the births of each connection in memory, until a death message
 * or a new birth replaces them. If it sees a gap in the sequence numbers, a device without a birth or an unknown
 * metric, it requests a rebirth, at most once per `rebirthPauseMs` for each edge node.
 */
export class SparkplugProtocol implements DeviceProtocol {
  readonly name = 'sparkplug';
  readonly filters: readonly string[] = ['spBv1.0/#'];
  readonly topics: readonly TopicOwner[] = [
    ...['BIRTH', 'DATA', 'DEATH', 'CMD'].flatMap((type) => [
      { topic: `spBv1.0/{group}/N${type}/{node}`, device: '{group}/{node}' },
      { topic: `spBv1.0/{group}/D${type}/{node}/{id}`, device: '{group}/{node}/{id}', senders: ['{group}/{node}'] },
    ]),
    ...['spBv1.0/#', 'STATE/+'].map((topic) => ({ topic, device: '*' })),
  ];
  /** Births are kept in the memory of one node, so the messages cannot be divided among several. */
  readonly needsAllMessages = true;
  readonly hostState: HostState | undefined;
  readonly #clock: { wallMs(): number };
  readonly #clients = new WeakMap<DeviceClient, ConnectionState>();

  constructor(clock: { wallMs(): number }, hostId?: string) {
    this.hostState = hostId === undefined ? undefined : createHostState(hostId);
    this.#clock = clock;
  }

  decode({ topic, payload, isRetained }: TransportMessage, client: DeviceClient): Decoded {
    // Ignore the commands and state messages of host applications, including the echo of our own.
    if (/^spBv1\.0\/(?:STATE|[^/]+\/[ND]CMD)\//.test(topic)) return [];
    const parsedTopic = findParsedTopic(topic);
    if (parsedTopic === undefined) return unknownTopic;
    if (isRetained !== true) {
      return runSteps(this.#decodeInSteps(client, parsedTopic, payload), parsedTopic.origin.device);
    }
    // Sparkplug forbids retained births and deaths, because they cannot be ordered. Ignore the payload and request a
    // rebirth, which an edge node that is alive will send.
    const node = parsedTopic.origin.via ?? parsedTopic.origin.device;
    const edges = this.#clients.get(client);
    if (edges !== undefined && edges.bytes + edgeNodeBytes > birthBytesMax) return payloadError(birthsFullMessage);
    const edge = this.#edgeNodeOf(client, node);
    return edge.births.has(node.id) ? [] : this.#requestRebirth(edge, node);
  }

  /** A subscription never brings a device online. Only a birth does. */
  findCommandTarget(): undefined {
    return undefined;
  }

  claimsFilter(filter: string): boolean {
    return filter.startsWith('spBv1.0/') || filter.startsWith('STATE/');
  }

  grantsFilter(filter: string): boolean {
    return this.claimsFilter(filter);
  }

  encode(device: DeviceRef, { name, input }: DeviceCommand, client?: DeviceClient): EncodedCommand | DeviceFault {
    const node = { product: device.product, id: device.id.replace(/\/.*/s, '') };
    if (name === 'rebirth' || name === 'read') return this.#encodeRebirth(node);
    const birth = client && this.#clients.get(client)?.byName.get(`${node.product}/${node.id}`)?.births.get(device.id);
    const values = name === 'write' ? input : { [name]: input };
    if (!isRecord(values)) return payloadError('the input of write is an object of metrics and their values');
    const metrics = [];
    for (const [metric, value] of Object.entries(values)) {
      const declared = birth?.find(metric);
      if (declared === undefined) {
        return payloadError(`the birth of ${device.id} has no metric ${describeGiven(metric)}`);
      }
      const written = writeMetric(declared, value);
      if (written === undefined) return payloadError(`${describeGiven(value)} does not fit the data type of ${metric}`);
      metrics.push(written);
    }
    return this.#encodeCommand(device, metrics.flat());
  }

  /** Decodes one message. As a generator, it lets the node do other work between the parts of a large payload. */
  *#decodeInSteps(client: DeviceClient, parsedTopic: ParsedTopic, payload: Uint8Array): Steps<Decoded> {
    const { type, origin } = parsedTopic;
    const node = origin.via ?? origin.device;
    const message = yield* openPayload(payload);
    const { birth, bdSeq } = type.endsWith('DATA') ? {} : yield* readBirthAndBdSeq(type, message);
    const edge = this.#edgeNodeOf(client, node);
    if (type === 'NDEATH') return readDeath(edge, origin, bdSeq);
    const seq = message.integer(payloadFields.seq);
    const hasGap = type !== 'NBIRTH' && isGap(edge.seq, seq);
    edge.seq = seq;
    if (type === 'NBIRTH') edge.bdSeq = bdSeq;
    const presenceItems = applyBirthOrDeath(edge, parsedTopic, birth);
    const leadingItems =
      hasGap || !edge.births.has(node.id) ? [...this.#requestRebirth(edge, node), ...presenceItems] : presenceItems;
    return type === 'DDEATH' ? leadingItems : yield* this.#readValues(edge, parsedTopic, message, [...leadingItems]);
  }

  /** Decodes the metrics into reports. The items in `leadingItems` are emitted before the first report. */
  *#readValues(
    edge: EdgeNode,
    { type, origin }: ParsedTopic,
    message: WireMessage,
    leadingItems: DecodedItem[],
  ): Steps<Decoded> {
    const birth = edge.births.get(origin.device.id);
    const sentAt = message.integer(payloadFields.timestamp) ?? 0;
    const requestRebirth = (): readonly DecodedItem[] => this.#requestRebirth(edge, origin.via ?? origin.device);
    let areMetricsKnown = birth !== undefined;
    const lastItems =
      birth === undefined
        ? [...requestRebirth(), ...leadingItems]
        : yield* readInParts(message, (metrics) => {
            const { reports, unknownCount: unknown } = birth.read(metrics, origin, sentAt, type.endsWith('BIRTH'));
            areMetricsKnown = unknown === 0;
            return [...(areMetricsKnown ? [] : requestRebirth()), ...leadingItems.splice(0), ...reports];
          });
    // Unknown metrics normally lead to a rebirth request. If that was suppressed by `rebirthPauseMs`, and the message
    // has produced no other item, return an error, so that the message does not vanish unnoticed.
    return areMetricsKnown || lastItems.length > 0
      ? lastItems
      : payloadError('its birth is not known; the edge node was asked for a rebirth');
  }

  #requestRebirth(edge: EdgeNode, node: DeviceRef): readonly DecodedItem[] {
    const nowMs = this.#clock.wallMs();
    if (Math.abs(nowMs - edge.rebirthRequestedAtMs) < rebirthPauseMs) return [];
    edge.rebirthRequestedAtMs = nowMs;
    return [{ kind: 'send', message: this.#encodeRebirth(node) }];
  }

  #edgeNodeOf(client: DeviceClient, { product, id }: DeviceRef): EdgeNode {
    const edges = this.#clients.get(client) ?? { byName: new Map<string, EdgeNode>(), bytes: 0 };
    this.#clients.set(client, edges);
    let edge = edges.byName.get(`${product}/${id}`);
    if (edge === undefined) {
      reserve(edges, edgeNodeBytes);
      edge = { connectionState: edges, births: new Map(), rebirthRequestedAtMs: -Infinity };
      edges.byName.set(`${product}/${id}`, edge);
    }
    return edge;
  }

  #encodeRebirth(node: DeviceRef): EncodedCommand {
    return this.#encodeCommand(
      node,
      writeMetric({ name: 'Node Control/Rebirth', type: dataTypes.boolean }, true) ?? [],
    );
  }

  /** Encodes a command. No reply is expected, because an edge node reports only the values that change. */
  #encodeCommand({ product, id }: DeviceRef, metrics: readonly number[]): EncodedCommand {
    const time = writeField(payloadFields.timestamp, BigInt(Math.floor(this.#clock.wallMs())));
    const topic = `spBv1.0/${product}/${id.includes('/') ? 'DCMD' : 'NCMD'}/${id}`;
    return { topic, payload: Uint8Array.from([...time, ...metrics]), qos: 0, headers: {}, reply: 'none' };
  }
}

const rebirthPauseMs = 5000;
/** Estimated memory of one `EdgeNode`, without its births. */
const edgeNodeBytes = 600;
const birthBytesMax = 64 * 1024 * 1024;
const birthsFullMessage = 'the births of this connection take more than 64 MiB';
const unknownTopic: DeviceFault = {
  fault: 'topic-invalid',
  why: 'it is not a topic of Sparkplug B, such as spBv1.0/{group}/NDATA/{node}',
};

interface ParsedTopic {
  readonly type: string;
  readonly origin: DeviceOrigin;
}

function findParsedTopic(topic: string): ParsedTopic | undefined {
  const [, product, type = '', id, node = ''] =
    /^spBv1\.0\/([^/]+)\/([ND](?:BIRTH|DATA|DEATH))\/(([^/]+)(?:\/[^/]+)?)$/.exec(topic) ?? [];
  // An N type must have no device level in its topic, and a D type must have one.
  if (!isName(product) || !isName(id) || type.startsWith('N') !== (id === node)) return undefined;
  return { type, origin: { device: { product, id }, ...(id !== node && { via: { product, id: node } }) } };
}

function isGap(last: WireInteger | undefined, next: WireInteger | undefined): boolean {
  return last !== undefined && next !== undefined && Number(next) % 256 !== (Number(last) + 1) % 256;
}

/**
 * Applies a birth or a device's death, and returns the change of online state. An NBIRTH discards all earlier births.
 */
function applyBirthOrDeath(
  edge: EdgeNode,
  { type, origin }: ParsedTopic,
  birth: Birth | undefined,
): readonly DecodedItem[] {
  if (type.endsWith('DATA')) return [];
  const { id } = origin.device;
  deleteBirths(edge, type === 'NBIRTH' ? edge.births.keys() : [id]);
  if (birth === undefined) return [{ kind: 'offline', ...origin }];
  reserve(edge.connectionState, birth.bytes);
  edge.births.set(id, birth);
  return [{ kind: 'online', ...origin }];
}

/**
 * Handles an NDEATH, which an edge node registers as its MQTT will. The broker can publish the will of an earlier
 * connection after the edge node has reconnected, so it is ignored unless its `bdSeq` matches that of the last birth.
 */
function readDeath(edge: EdgeNode, origin: DeviceOrigin, bdSeq: unknown): Decoded {
  if (bdSeq !== undefined && edge.bdSeq !== undefined && bdSeq !== edge.bdSeq) return [];
  deleteBirths(edge, edge.births.keys());
  edge.connectionState.byName.delete(`${origin.device.product}/${origin.device.id}`);
  edge.connectionState.bytes -= edgeNodeBytes;
  return { kind: 'offline', ...origin };
}

/**
 * Reads the metric declarations of a birth message, and the `bdSeq` of an NBIRTH or NDEATH. All declarations are read
 * before the device goes online, because queued commands are sent at that moment, and need the types of the metrics.
 */
function* readBirthAndBdSeq(type: string, message: WireMessage): Steps<{ birth?: Birth | undefined; bdSeq?: unknown }> {
  const birth = type.endsWith('BIRTH') ? new Birth() : undefined;
  let bdSeq: unknown;
  yield* readInParts(message, (metrics) => {
    birth?.add(metrics);
    const metric =
      type.startsWith('N') && bdSeq === undefined ? metrics.find((one) => findMetricName(one) === 'bdSeq') : undefined;
    if (metric !== undefined) bdSeq = readMetricValue(metric, { type: 0 });
    return [];
  });
  return { birth, bdSeq };
}

function deleteBirths({ births, connectionState: all }: EdgeNode, ids: Iterable<string>): void {
  for (const id of ids) {
    all.bytes -= births.get(id)?.bytes ?? 0;
    births.delete(id);
  }
}

function reserve(edges: ConnectionState, bytes: number): void {
  if (edges.bytes + bytes > birthBytesMax) {
    throw new ClusterError('overloaded', birthsFullMessage);
  }
  edges.bytes += bytes;
}

/**
 * Creates the STATE message of Sparkplug 3.0, for edge nodes that have this id as their primary host. Throws
 * `invalid-options`.
 */
function createHostState(hostId: string): HostState {
  if (!/^[^/+#\p{Cc}]{1,128}$/u.test(hostId)) {
    throw optionError('protocol', 'give a host id without /, + and #, as in sparkplug:plant', hostId);
  }
  const topic = `spBv1.0/STATE/${hostId}`;
  return {
    topic,
    isInFilter: (filter) => filtersOverlap(filter, topic),
    write: (online, sinceMs) => textToBytes(JSON.stringify({ online, timestamp: Math.floor(sinceMs) })),
    saysOffline: (payload) => readField(findJsonBody(payload), 'online') === false,
  };
}
