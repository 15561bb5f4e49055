import { ClusterError } from '../../../../base/errors.ts';
import { textToBytes } from '../../../../base/text.ts';
import { hasFields } from '../../../../base/value-paths.ts';
import type { DeviceMessage, DeviceOrigin, ValueQuality } from '../../api/device.ts';
import {
  addQuality,
  findMetricName,
  findMembers,
  type MetricShape,
  readType,
  metricFields,
  payloadFields,
  readMetricValue,
  writeMetricValue,
} from './metric-values.ts';
import { type WireInteger, type WireMessage, writeField } from './protobuf.ts';

/** A metric as a birth message has declared it. */
export interface KnownMetric extends MetricShape {
  readonly name: string;
  readonly alias?: WireInteger | undefined;
}

/**
 * The metrics (named values) that a Sparkplug B edge node or device has declared in its birth message, which it sends
 * when it comes online. Later messages may identify a metric only by its numeric alias, and omit its type, so the
 * protocol needs the birth to decode data and to encode commands.
 */
export class Birth {
  /** Estimated memory of this birth. */
  bytes = 500;
  readonly #byName = new Map<string, KnownMetric>();
  readonly #byAlias = new Map<WireInteger | undefined, KnownMetric>();

  /** Adds the metrics of one part of the birth message. */
  add(metrics: readonly WireMessage[]): void {
    const addBytesFor = (name: string): void => {
      this.bytes += 150 + name.length;
    };
    for (const metric of metrics) {
      const name = findMetricName(metric);
      if (name === undefined || name.length > 1024) {
        throw new ClusterError('protocol', 'each metric of a birth needs a name of up to 1024 characters');
      }
      const declared = {
        name,
        type: readType(metric),
        alias: metric.integer(metricFields.alias),
        members: findMembers(metric, addBytesFor),
      };
      this.#byName.set(name, declared);
      if (declared.alias !== undefined) this.#byAlias.set(declared.alias, declared);
      addBytesFor(name);
    }
  }

  find(name: string): KnownMetric | undefined {
    return this.#byName.get(name);
  }

  /**
   * Converts the metrics of a message to reports. The live values normally form one report. Historical values, which
   * the edge node has buffered, and further values of the same metric go into additional ones.
   *
   * `sentAt` is the time for metrics without their own, and `isBirth` means that they come from the birth message
   * itself. The result also counts the metrics that cannot be decoded, because the birth did not declare them. The
   * metric `bdSeq`, the session number of the edge node, is not reported.
   */
  read(
    metrics: readonly WireMessage[],
    origin: DeviceOrigin,
    sentAt: WireInteger,
    isBirth: boolean,
  ): { readonly reports: DeviceMessage[]; readonly unknownCount: number } {
    const groups: ReportGroup[] = [];
    let unknownCount = 0;
    for (const metric of metrics) {
      const declared = this.#identify(metric);
      if (declared === undefined) unknownCount += 1;
      else if (declared.name !== 'bdSeq') {
        const value = readMetricValue(metric, declared);
        if (value === undefined) continue;
        const group = groupFor(groups, metric, declared.name, sentAt);
        group.values.set(declared.name, value);
        group.hasTemplate ||= hasFields(value);
        addQuality(metric, declared.name, group.quality);
      }
    }
    const toReport = ({ time, values, quality, hasTemplate }: ReportGroup): DeviceMessage => ({
      kind: 'report',
      ...origin,
      ...(time > 0 && { timeMs: time }),
      properties: Object.fromEntries(values),
      // A template is a metric with members, like a struct. A data message has only the members that have changed, and
      // members with a bad quality are not stored. `partial` makes the other members keep their latest values.
      ...(hasTemplate && (!isBirth || quality.size > 0) && { partial: true }),
      ...(quality.size > 0 && { quality: Object.fromEntries(quality) }),
    });
    return { reports: groups.map(toReport), unknownCount };
  }

  /**
   * Finds a metric by name or alias. An undeclared one is still usable if it has both a name and a type (0 is none).
   */
  #identify(metric: WireMessage): KnownMetric | undefined {
    const name = findMetricName(metric);
    if (name === undefined) return this.#byAlias.get(metric.integer(metricFields.alias));
    return this.#byName.get(name) ?? (readType(metric) === 0 ? undefined : { name, type: readType(metric) });
  }
}

/** The metrics that form one report. */
interface ReportGroup {
  time: number;
  readonly isHistorical: boolean;
  readonly values: Map<string, unknown>;
  readonly quality: Map<string, ValueQuality>;
  /** One of the values is a template, a metric with members. */
  hasTemplate: boolean;
}

/**
 * Returns the report that a metric joins. A new one begins when a name repeats, when live and historical values
 * alternate, or when the time of historical values changes.
 */
function groupFor(groups: ReportGroup[], metric: WireMessage, name: string, sentAt: WireInteger): ReportGroup {
  const time = Number(metric.integer(metricFields.timestamp) ?? sentAt);
  const isHistorical = metric.integer(metricFields.isHistorical) === 1;
  const last = groups.at(-1);
  if (last?.isHistorical === isHistorical && !last.values.has(name) && (!isHistorical || last.time === time)) {
    last.time = Math.max(last.time, time);
    return last;
  }
  const group = { time, isHistorical, values: new Map(), quality: new Map(), hasTemplate: false };
  groups.push(group);
  return group;
}

/**
 * Encodes a metric of a command. Returns `undefined` if the value does not fit the type. Both name and alias are
 * written, because edge nodes may use either.
 */
export function writeMetric({ name, type, alias }: KnownMetric, value: unknown): number[] | undefined {
  const written = writeMetricValue(value, type);
  if (written === undefined) return undefined;
  return writeField(payloadFields.metrics, [
    ...writeField(metricFields.name, textToBytes(name)),
    ...(alias === undefined ? [] : writeField(metricFields.alias, BigInt(alias))),
    ...writeField(metricFields.type, BigInt(type)),
    ...written,
  ]);
}
