import { ClusterError } from '../../../core/errors.js';
import { textToBytes } from '../../../core/text.js';
import type { DeviceMessage, DeviceOrigin } from '../../../spi/device.js';
import {
  findMetricName,
  isDefinition,
  metricFields,
  payloadFields,
  readMetricValue,
  writeMetricValue,
} from './metric-values.js';
import { type WireMessage, writeField } from './protobuf.js';

/** What a birth message says about a metric. */
export interface KnownMetric {
  readonly name: string;
  readonly type: number;
  readonly alias?: bigint | undefined;
}

/** The metrics that an edge node or a device has announced. Later messages have only aliases, and no types. */
export class Birth {
  /** An estimate of its memory. */
  readonly bytes: number = 500;
  readonly #metrics = new Map<string | bigint | undefined, KnownMetric>();

  constructor(payload: WireMessage) {
    for (const metric of payload.messages(payloadFields.metrics)) {
      const name = findMetricName(metric);
      if (name === undefined || name.length > 1024) {
        throw new ClusterError('protocol', 'each metric of a birth needs a name of up to 1024 characters');
      }
      const known = {
        name,
        type: Number(metric.integer(metricFields.type) ?? 0),
        alias: metric.integer(metricFields.alias),
      };
      this.#metrics.set(name, known);
      if (known.alias !== undefined) this.#metrics.set(known.alias, known);
      this.bytes += 150 + name.length;
    }
  }

  find(name: string): KnownMetric | undefined {
    return this.#metrics.get(name);
  }

  /** One report, and a further one for each stored or repeated value. `unknown` counts aliases that the birth did not have. */
  read(payload: WireMessage, origin: DeviceOrigin): { readonly reports: DeviceMessage[]; readonly unknown: number } {
    const groups: Group[] = [];
    const sentAt = payload.integer(payloadFields.timestamp) ?? 0n;
    let unknown = 0;
    for (const metric of payload.messages(payloadFields.metrics)) {
      const known = this.#identify(metric);
      if (known === undefined) unknown += 1;
      else if (known.name !== 'bdSeq' && !isDefinition(metric)) {
        groupFor(groups, metric, known.name, sentAt).values.set(known.name, readMetricValue(metric, known.type));
      }
    }
    const toReport = ({ time, values }: Group): DeviceMessage => ({
      kind: 'report',
      ...origin,
      ...(time > 0 && { timeMs: time }),
      properties: Object.fromEntries(values),
    });
    return { reports: groups.map(toReport), unknown };
  }

  #identify(metric: WireMessage): KnownMetric | undefined {
    const name = findMetricName(metric);
    const known = this.#metrics.get(name ?? metric.integer(metricFields.alias));
    const type = metric.integer(metricFields.type);
    return known ?? (name === undefined || type === undefined ? undefined : { name, type: Number(type) });
  }
}

interface Group {
  time: number;
  readonly isStored: boolean;
  readonly values: Map<string, unknown>;
}

function groupFor(groups: Group[], metric: WireMessage, name: string, sentAt: bigint): Group {
  const time = Number(metric.integer(metricFields.timestamp) ?? sentAt);
  const isStored = metric.integer(metricFields.isHistorical) === 1n;
  const last = groups.at(-1);
  if (last?.isStored === isStored && !last.values.has(name) && (!isStored || last.time === time)) {
    last.time = Math.max(last.time, time);
    return last;
  }
  const group = { time, isStored, values: new Map() };
  groups.push(group);
  return group;
}

/** A metric of a command. `undefined` if the value does not fit. It has name and alias, because edge nodes look for either. */
export function writeMetric({ name, type, alias }: KnownMetric, value: unknown): number[] | undefined {
  const written = writeMetricValue(value, type);
  if (written === undefined) return undefined;
  return writeField(payloadFields.metrics, [
    ...writeField(metricFields.name, textToBytes(name)),
    ...(alias === undefined ? [] : writeField(metricFields.alias, alias)),
    ...writeField(metricFields.type, BigInt(type)),
    ...written,
  ]);
}
