import { ClusterError, withoutCode } from '../../../core/errors.js';
import { describeGiven } from '../../../core/option-checks.js';
import { bytesToText } from '../../../core/text.js';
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
  TransportMessage,
} from '../../../spi/device.js';
import { isRecord } from '../../models/document-field.js';
import { isName, payloadFault } from '../payloads.js';
import { Birth, writeMetric } from './birth.js';
import { dataTypes, findMetricName, payloadFields, readMetricValue } from './metric-values.js';
import { WireMessage, writeField } from './protobuf.js';

/** The edge nodes of one connection, by `group/node`. */
interface Edges {
  readonly byName: Map<string, Edge>;
  bytes: number;
}

interface Edge {
  readonly all: Edges;
  /** By device id. */
  readonly births: Map<string, Birth>;
  /** Pairs a death with its birth. */
  bdSeq?: unknown;
  seq?: bigint | undefined;
  askedAtMs: number;
}

/** A host of Sparkplug B. The group is the product, an edge node is a device, and its devices are its children, named `node/device`. */
export class SparkplugProtocol implements DeviceProtocol {
  readonly name = 'sparkplug';
  readonly filters: readonly string[] = ['spBv1.0/#'];
  readonly #clock: { wallMs(): number };
  readonly #clients = new WeakMap<DeviceClient, Edges>();

  constructor(clock: { wallMs(): number }) {
    this.#clock = clock;
  }

  decode({ topic, payload }: TransportMessage, client: DeviceClient): Decoded {
    if (/^spBv1\.0\/(?:STATE|[^/]+\/[ND]CMD)\//.test(topic)) return [];
    const place = findPlace(topic);
    if (place === undefined) return unknownTopic;
    const { origin, type } = place;
    try {
      const message = new WireMessage(payload);
      const uuid = message.bytes(payloadFields.uuid);
      if (uuid !== undefined && bytesToText(uuid) === 'SPBV1.0_COMPRESSED') {
        return payloadFault('the payload is compressed; switch compression off at the edge node');
      }
      const edge = this.#edgeOf(client, origin.via ?? origin.device);
      return type === 'NDEATH' ? readDeath(edge, origin, message) : this.#read(edge, place, message);
    } catch (error) {
      if (error instanceof ClusterError) return payloadFault(withoutCode(error.message));
      throw error;
    }
  }

  /** Only a birth brings a device online. */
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
    if (name === 'rebirth' || name === 'read') return this.#rebirth(node);
    const birth = client && this.#clients.get(client)?.byName.get(`${node.product}/${node.id}`)?.births.get(device.id);
    const values = name === 'write' ? input : { [name]: input };
    if (!isRecord(values)) return payloadFault('the input of write is an object of metrics and their values');
    const metrics = [];
    for (const [metric, value] of Object.entries(values)) {
      const known = birth?.find(metric);
      if (known === undefined) return payloadFault(`the birth of ${device.id} has no metric ${describeGiven(metric)}`);
      const written = writeMetric(known, value);
      if (written === undefined) return payloadFault(`${describeGiven(value)} does not fit the data type of ${metric}`);
      metrics.push(written);
    }
    return this.#command(device, metrics.flat());
  }

  #read(edge: Edge, { type, origin }: Place, message: WireMessage): Decoded {
    const node = origin.via ?? origin.device;
    const seq = message.integer(payloadFields.seq);
    const hasGap = type !== 'NBIRTH' && isGap(edge.seq, seq);
    edge.seq = seq;
    const items = changeBirths(edge, { type, origin }, message);
    const read =
      type === 'DDEATH' ? { reports: [], unknown: 0 } : edge.births.get(origin.device.id)?.read(message, origin);
    const all = [...items, ...(read?.reports ?? [])];
    if (!hasGap && read?.unknown === 0 && edge.births.has(node.id)) return all;
    const nowMs = this.#clock.wallMs();
    if (Math.abs(nowMs - edge.askedAtMs) < rebirthPauseMs) {
      return all.length > 0 ? all : payloadFault('its birth is not known; the edge node was asked for a rebirth');
    }
    edge.askedAtMs = nowMs;
    return [{ kind: 'send', message: this.#rebirth(node) }, ...all];
  }

  #edgeOf(client: DeviceClient, { product, id }: DeviceRef): Edge {
    const all = this.#clients.get(client) ?? { byName: new Map<string, Edge>(), bytes: 0 };
    this.#clients.set(client, all);
    let edge = all.byName.get(`${product}/${id}`);
    if (edge === undefined) {
      reserve(all, 600);
      edge = { all, births: new Map(), askedAtMs: -Infinity };
      all.byName.set(`${product}/${id}`, edge);
    }
    return edge;
  }

  #rebirth(node: DeviceRef): EncodedCommand {
    return this.#command(node, writeMetric({ name: 'Node Control/Rebirth', type: dataTypes.boolean }, true) ?? []);
  }

  /** An edge node reports only changes, so a command has no certain reply. */
  #command({ product, id }: DeviceRef, metrics: readonly number[]): EncodedCommand {
    const time = writeField(payloadFields.timestamp, BigInt(Math.floor(this.#clock.wallMs())));
    const topic = `spBv1.0/${product}/${id.includes('/') ? 'DCMD' : 'NCMD'}/${id}`;
    return { topic, payload: Uint8Array.from([...time, ...metrics]), qos: 0, headers: {}, reply: 'none' };
  }
}

const rebirthPauseMs = 5000;
const birthBytesMax = 64 * 1024 * 1024;
const unknownTopic: DeviceFault = {
  fault: 'topic-invalid',
  why: 'it is no topic of Sparkplug B, such as spBv1.0/{group}/NDATA/{node}',
};

interface Place {
  readonly type: string;
  readonly origin: DeviceOrigin;
}

function findPlace(topic: string): Place | undefined {
  const [, product, type = '', id, node = ''] =
    /^spBv1\.0\/([^/]+)\/([ND](?:BIRTH|DATA|DEATH))\/(([^/]+)(?:\/[^/]+)?)$/.exec(topic) ?? [];
  if (!isName(product) || !isName(id) || type.startsWith('N') !== (id === node)) return undefined;
  return { type, origin: { device: { product, id }, ...(id !== node && { via: { product, id: node } }) } };
}

function isGap(last: bigint | undefined, next: bigint | undefined): boolean {
  return last !== undefined && next !== undefined && next % 256n !== (last + 1n) % 256n;
}

function changeBirths(edge: Edge, { type, origin }: Place, message: WireMessage): readonly DecodedItem[] {
  if (type.endsWith('DATA')) return [];
  const { id } = origin.device;
  const birth = type === 'DDEATH' ? undefined : new Birth(message);
  forget(edge, type === 'NBIRTH' ? edge.births.keys() : [id]);
  if (birth === undefined) return [{ kind: 'offline', ...origin }];
  if (type === 'NBIRTH') edge.bdSeq = findBdSeq(message);
  reserve(edge.all, birth.bytes);
  edge.births.set(id, birth);
  return [{ kind: 'online', ...origin }];
}

/** The will of an earlier connection can come after the next birth. */
function readDeath(edge: Edge, origin: DeviceOrigin, message: WireMessage): Decoded {
  const bdSeq = findBdSeq(message);
  if (bdSeq !== undefined && edge.bdSeq !== undefined && bdSeq !== edge.bdSeq) return [];
  forget(edge, edge.births.keys());
  return { kind: 'offline', ...origin };
}

function findBdSeq(message: WireMessage): unknown {
  const metric = message.messages(payloadFields.metrics).find((one) => findMetricName(one) === 'bdSeq');
  return metric && readMetricValue(metric, 0);
}

function forget({ births, all }: Edge, ids: Iterable<string>): void {
  for (const id of ids) {
    all.bytes -= births.get(id)?.bytes ?? 0;
    births.delete(id);
  }
}

function reserve(all: Edges, bytes: number): void {
  if (all.bytes + bytes > birthBytesMax) {
    throw new ClusterError('overloaded', 'the births of this connection take more than 64 MiB');
  }
  all.bytes += bytes;
}
