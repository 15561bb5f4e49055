import { readField } from '../../../base/errors.ts';
import { estimateMutableBytes } from '../../../base/heap-bytes.ts';
import type { DeviceInfo, DeviceWanted } from '../../devices/api.ts';
import {
  findGoodValues,
  isSmall,
  type LastValue,
  mergeActivity,
  propertiesMax,
  toLastValue,
} from '../../devices/api/device-attributes.ts';
import type { ProductModel } from '../../devices/api/product.ts';
import type { ReportOrder } from '../../devices/api/machine/report-order.ts';
import type { RuleMessage } from '../api.ts';
import { textToValue } from '../cluster/text-to-value.ts';
import { reportEnd } from './attribute-names.ts';

type Fields = Readonly<Record<string, unknown>>;

/** A device, as it is read from the directory. */
export type ReadDevice = Pick<DeviceInfo, 'state' | 'node' | 'labels' | 'settings'> & {
  readonly wanted?: Pick<DeviceWanted, 'values' | 'version'>;
  /** True if the owner of the device's record has not loaded its desired values yet. */
  readonly isWantedUnknown?: boolean;
  readonly model?: Pick<ProductModel, 'settings'> | undefined;
};

/**
 * A snapshot of the device attributes that rules can read. It is built field by field, so that nothing else in a
 * directory entry can reach an expression.
 */
export interface DeviceAttributesSnapshot {
  readonly labels: Fields;
  readonly settings: Fields;
  /** The desired values, or `undefined` if the directory does not know them yet. */
  readonly wanted: Fields | undefined;
  /**
   * The latest value of each property, as tuples that begin with the property's name, the time and the value. They are
   * loaded only if a rule reads them.
   */
  readonly values: readonly LastValue[] | undefined;
}

const none: Readonly<Record<string, never>> = Object.freeze({});

/**
 * Builds the snapshot. The command line and the device import store settings as strings if they do not know their
 * types. A string such as `"90"` or `"true"` is therefore converted to a number or a boolean, unless the product's
 * model declares the setting as text.
 */
export function toAttributesSnapshot(
  device: ReadDevice,
  values: DeviceAttributesSnapshot['values'],
): DeviceAttributesSnapshot {
  const { labels = none, settings, isWantedUnknown, model } = device;
  const desired = isWantedUnknown === true ? undefined : (device.wanted?.values ?? none);
  const typed = Object.entries(settings ?? {}).map(
    ([name, value]) =>
      [
        name,
        typeof value === 'string' && model?.settings?.[name]?.type !== 'text' ? textToValue(value) : value,
      ] as const,
  );
  return { labels, settings: settings ? Object.fromEntries(typed) : none, wanted: desired, values };
}

/** Returns an upper bound for the heap size of a snapshot. */
export function estimateSnapshotBytes(known: DeviceAttributesSnapshot): number {
  return estimateMutableBytes(known, Infinity, true);
}

/**
 * Returns the time of a report's values, capped at `nowMs`. A report from a clock that is ahead must not hide later
 * values.
 */
export function findReportMs(report: unknown, nowMs: number): number {
  const reportedMs = readField(report, 'timeMs');
  return typeof reportedMs === 'number' && reportedMs < nowMs ? reportedMs : nowMs;
}

/** Returns the values of a report that become latest values, all with this time. */
export function reportToValues(report: unknown, timeMs: number, order?: ReportOrder): readonly LastValue[] {
  const validValues: Fields = findGoodValues(report) ?? none;
  const isPartial = readField(report, 'partial') === true;
  return Object.keys(validValues)
    .slice(0, propertiesMax)
    .filter((name) => validValues[name] !== undefined && isSmall(name, validValues[name]))
    .map((name) => toLastValue(name, validValues[name], isPartial, { timeMs, order }));
}

/** Merges values as the directory does, with the same limits. */
export function mergeValues(older: readonly LastValue[], newer: readonly LastValue[]): readonly LastValue[] {
  return mergeActivity({ values: older, log: [] }, { values: newer, log: [] }).values;
}

/**
 * Returns the named attributes for a message. The name `latest` stands for the latest value of each property. If the
 * message is a report, its own values are used there, even if the cache already has those of a newer report. That is
 * why they are merged with the highest possible time.
 */
export function toAttributes(
  known: DeviceAttributesSnapshot,
  names: readonly string[],
  { topic, value }: RuleMessage,
): Fields {
  const attributes: Record<string, unknown> = {};
  for (const name of names) {
    if (name === 'labels' || name === 'settings' || name === 'wanted') attributes[name] = known[name];
    else if (known.values !== undefined) {
      const reportValues = topic.endsWith(reportEnd) ? reportToValues(value, Number.MAX_SAFE_INTEGER) : [];
      // Sort by name instead of time, so that equal values produce an identical record.
      const all = mergeValues(known.values, reportValues).toSorted(([one], [other]) => (one < other ? -1 : 1));
      attributes[name] = Object.fromEntries(all.map(([property, , last]) => [property, last]));
    }
  }
  return attributes;
}
