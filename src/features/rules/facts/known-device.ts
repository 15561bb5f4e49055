import { readField } from '../../../base/errors.js';
import { toLiveBytes } from '../../../base/heap-bytes.js';
import type { DeviceInfo, DeviceWanted } from '../../devices/api.js';
import {
  findGoodValues,
  isSmall,
  type LastValue,
  mergeActivity,
  propertiesMax,
  toLastValue,
} from '../../devices/api/device-facts.js';
import type { ProductModel } from '../../devices/api/product.js';
import type { ReportOrder } from '../../devices/api/machine/report-order.js';
import type { RuleMessage } from '../api.js';
import { textToValue } from '../cluster/text-to-value.js';
import { reportEnd } from './fact-names.js';

type Fields = Readonly<Record<string, unknown>>;

/** What the directory says of a device. */
export type ReadDevice = Pick<DeviceInfo, 'state' | 'node' | 'labels' | 'settings'> & {
  readonly wanted?: Pick<DeviceWanted, 'values' | 'version'>;
  /** The owner of its record cannot tell yet what is wanted. */
  readonly isWantedUnknown?: boolean;
  readonly model?: Pick<ProductModel, 'settings'> | undefined;
};

/** What rules know of a device at one moment. It is built field by field, so nothing else of an entry can reach an expression. */
export interface KnownDevice {
  readonly labels: Fields;
  readonly settings: Fields;
  /** `undefined` if the directory could not tell. */
  readonly wanted: Fields | undefined;
  /** Only if a rule reads them. */
  readonly values: readonly LastValue[] | undefined;
}

const none: Readonly<Record<string, never>> = Object.freeze({});

/** The command line and the import store a setting without a type as a text. So a text gets its type like the cell of a table, unless it is declared as one. */
export function toKnown(device: ReadDevice, values: KnownDevice['values']): KnownDevice {
  const { labels = none, settings, isWantedUnknown, model } = device;
  const wanted = isWantedUnknown === true ? undefined : (device.wanted?.values ?? none);
  const typed = Object.entries(settings ?? {}).map(
    ([name, value]) =>
      [
        name,
        typeof value === 'string' && model?.settings?.[name]?.type !== 'text' ? textToValue(value) : value,
      ] as const,
  );
  return { labels, settings: settings ? Object.fromEntries(typed) : none, wanted, values };
}

/** At least the heap that it takes. */
export function weighKnown(known: KnownDevice): number {
  return toLiveBytes(known, Infinity, true);
}

/** The time of the values of a report. A device whose clock is ahead must not hide its later values. */
export function findReportMs(report: unknown, nowMs: number): number {
  const givenMs = readField(report, 'timeMs');
  return typeof givenMs === 'number' && givenMs < nowMs ? givenMs : nowMs;
}

/** The values of a report that become latest values, all with this time. */
export function reportToValues(report: unknown, timeMs: number, order?: ReportOrder): readonly LastValue[] {
  const good: Fields = findGoodValues(report) ?? none;
  const isPartial = readField(report, 'partial') === true;
  return Object.keys(good)
    .slice(0, propertiesMax)
    .filter((name) => good[name] !== undefined && isSmall(name, good[name]))
    .map((name) => toLastValue(name, good[name], isPartial, { timeMs, order }));
}

/** Joins values as the directory does, with its limits. */
export function mergeValues(older: readonly LastValue[], newer: readonly LastValue[]): readonly LastValue[] {
  return mergeActivity({ values: older, log: [] }, { values: newer, log: [] }).values;
}

/** The named facts for a message. In `latest`, the values of a report itself win over those of newer ones. */
export function toFacts(known: KnownDevice, names: readonly string[], { topic, value }: RuleMessage): Fields {
  const facts: Record<string, unknown> = {};
  for (const name of names) {
    if (name === 'labels' || name === 'settings' || name === 'wanted') facts[name] = known[name];
    else if (known.values !== undefined) {
      const own = topic.endsWith(reportEnd) ? reportToValues(value, Number.MAX_SAFE_INTEGER) : [];
      // The order does not follow the times, so that equal values give an equal record.
      const all = mergeValues(known.values, own).toSorted(([one], [other]) => (one < other ? -1 : 1));
      facts[name] = Object.fromEntries(all.map(([property, , last]) => [property, last]));
    }
  }
  return facts;
}
