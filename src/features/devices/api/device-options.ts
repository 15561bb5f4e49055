/** The options of the methods of `node.devices`. */
import type { Given } from '../../../config/field.ts';
import { boolean, choice, code, converted, count, duration, list, map, text } from '../../../config/kinds.ts';
import { methodOptions, signal } from '../../../config/method-options.ts';
import { findGivenDurationMs, findTimeMs, type TemporalDuration, type Time } from '../../../config/units.ts';
import { textToTime } from '../../../base/date-text.ts';

/** The number of labels in a filter is limited, because each is compared for each device. */
const labelsMax = 100;
const anyText = text({ min: 0 });

export const filterOptions = methodOptions({
  /** Only devices of this product. */
  product: anyText,
  /** Only devices that have all these labels. */
  labels: map(anyText, { max: labelsMax }),
  /** Names, as `product/id`. */
  devices: list(anyText, { max: 1000 }),
  /** Only devices that have this parent. */
  parent: anyText,
  /** Only devices whose desired values are in this state. */
  wanted: choice(['in-sync', 'pending', 'refused']),
});

/** Selects devices. All given fields must match. */
export interface DeviceFilter extends Given<typeof filterOptions> {}

export const waitOptions = methodOptions({
  /** Ends the wait. */
  signal: signal(),
});

/** Options of a method that waits. */
export interface DeviceWaitOptions extends Given<typeof waitOptions> {}

const searchShape = {
  ...filterOptions.shape,
  /**
   * `disconnected` selects the devices that are `offline`, or `silent` without a connection, as after a power cut.
   * `refused` selects those with that field, also unknown ones.
   */
  state: choice(['online', 'offline', 'silent', 'unknown', 'disconnected', 'refused']),
  /** A part of the name or of the display name, in any letter case. */
  search: anyText,
};

export const queryOptions = methodOptions({
  ...searchShape,
  /** From 1 to 1000. */
  limit: count({ max: 1000, defaultValue: 100 }),
  /** The `next` of the previous page. */
  after: anyText,
});

/** A query for one page of devices. */
export interface DeviceQuery extends Given<typeof queryOptions> {}

export const exportOptions = methodOptions({ ...searchShape, ...waitOptions.shape });

/** Selects the devices of an export. */
export interface DeviceExportFilter extends Given<typeof exportOptions> {}

export const removeOptions = methodOptions({
  /** Also deletes the device's data in `node.history`. */
  history: boolean({ defaultValue: false }),
});

/** How a device is removed. */
export interface DeviceRemoveOptions extends Given<typeof removeOptions> {}

export const commandOptions = methodOptions({
  /** Longest wait for the device, from when the command is sent; up to an hour. @defaultValue 10s */
  timeoutMs: duration({ max: '1h', defaultValue: '10s' }),
  /** `sent` returns when the device has acknowledged the message. @defaultValue 'replied' */
  wait: choice(['replied', 'sent'], { defaultValue: 'replied' }),
  /**
   * `keep` queues the command until the device returns. It replaces a queued command of the same name.
   * @defaultValue 'fail'
   */
  ifOffline: choice(['fail', 'keep'], { defaultValue: 'fail' }),
  /** How long a command stays queued; up to 30 days. @defaultValue 1h */
  keepMs: duration({ max: '30d', defaultValue: '1h' }),
  /** Ends the wait for the command. */
  signal: signal(),
});

/** How a command is sent. */
export interface DeviceCommandOptions extends Given<typeof commandOptions> {}

/** A time, or a duration before now. It is read as a function of the current time. */
const pastTime = converted(
  code<Time | TemporalDuration>('a time or a duration', () => true),
  (given): ((nowMs: number) => number) => {
    const agoMs = findGivenDurationMs(typeof given === 'string' ? given.replace(/^-/, '') : given);
    if (agoMs !== undefined) return (nowMs) => nowMs - agoMs;
    const timeMs = findTimeMs(given) ?? (typeof given === 'string' ? findTimeMs(parseTime(given)) : undefined);
    if (timeMs !== undefined) return () => timeMs;
    throw new Error('give a time such as 2026-01-31T08:00Z, or a duration before now such as 2h');
  },
);

/** A query or a flag has only strings, and a person may omit the time of day. */
function parseTime(given: string): number | undefined {
  return /^\d{4}-/.test(given) ? textToTime(given) : Number(given);
}

export const historyOptions = methodOptions({
  /** The start of the range: a time, or a duration before now such as `2h`. @defaultValue one hour before `to` */
  from: pastTime,
  /** The end of the range, which is not included. @defaultValue now */
  to: pastTime,
  /** One point for each period, such as `5m`: the mean of numbers, and the last of other values. */
  everyMs: duration({ bare: 'ms' }),
  /** The stream to read. @defaultValue the one stream that records its reports, or else the history of its product */
  stream: text(),
  /** The bridge whose database is read instead. */
  bridge: text(),
  /** Ends the reading. */
  signal: signal(),
});

/** Which reports to read. */
export interface DeviceHistoryOptions extends Given<typeof historyOptions> {}
