/**
 * The options of a history, which stores the values that devices report (readings) and their events. Unless it uses an
 * external database, reports are first recorded in a stream, the *inbox*, and are then compacted into long-term
 * storage.
 */
import type { Given, Resolved } from '../../config/field.ts';
import { boolean, converted, count, duration, either, fields, list, size, text } from '../../config/kinds.ts';
import { durationToText } from '../../config/units.ts';
import { databaseFields } from './databases/options.ts';

/** Valid history names. They are short, because they are part of stream names. */
export const historyName = { pattern: /^\w[\w-]{0,39}$/, expected: '1 to 40 letters, digits, "_" or "-"' };

/** Name of the history that a node's `history` option enables. */
export const nodeHistoryName = 'default';

const keepLimits = { min: '1h', max: '36500d' } as const;

/**
 * Minimum inbox size for each partition. The inbox consists of files, and erasing removed devices from the disk uses up
 * one whole file, so there must be room for several.
 */
const inboxBytesMin = 64 * 1024 ** 2;

/** Default inbox size: about 25 million reports with three readings each. */
export const defaultInboxBytes: number = 4 * 1024 ** 3;

/** Default retention of summaries, unless `keep` is longer. */
export const defaultSummariesMs: number = 730 * 86_400_000;

/** What a history keeps, and where. */
export const historyFields = fields({
  /** How long readings, events, commands, connects and alarms are kept. */
  keepMs: duration({ defaultValue: '30d', ...keepLimits }),
  /** How long the hourly summaries of readings are kept. It is at least `keep`. @defaultValue `730d`, or `keep` if that is longer */
  keepSummariesMs: duration(keepLimits),
  /**
   * Maximum size of the reports waiting for compaction or, on an edge, for the hub. Further reports are rejected.
   * @defaultValue `4GiB`
   */
  inboxBytesMax: size({ min: '64MiB' }),
  /**
   * Number of partitions among which the devices are divided. Their leaders are spread across the nodes. The number
   * cannot be changed later.
   * @defaultValue 1
   */
  partitions: count({ max: 32 }),
});

/** The fields of the kind `history`. */
export const historyResource = fields({
  /** The products whose devices are recorded. @defaultValue all products that no other history lists */
  products: list(text({ pattern: /^[^/*]+$/, expected: 'the name of a product' }), {
    single: true,
    min: 1,
    max: 100,
  }),
  ...historyFields.shape,
  /** Stores the history in an external database instead of on the nodes. A database has no hourly summaries. */
  database: databaseFields,
});

/** Returns an error message if summaries would be deleted before their readings. */
export function findSummariesError({ keepMs, keepSummariesMs }: Resolved<typeof historyFields>): string | undefined {
  return (keepSummariesMs ?? keepMs) < keepMs ? `give at least the ${durationToText(keepMs)} of keep` : undefined;
}

/** Returns an error message if the inbox is too small for its partitions. */
export function findInboxError({
  inboxBytesMax = defaultInboxBytes,
  partitions = 1,
}: Resolved<typeof historyFields>): string | undefined {
  return inboxBytesMax < partitions * inboxBytesMin
    ? `give at least 64MiB for each of the ${partitions} partitions`
    : undefined;
}

/**
 * The short form of the option: only a retention time. A bare number is refused, because seconds that are read as
 * milliseconds would delete readings early.
 */
const retentionShorthand = converted(
  duration({ ...keepLimits, bare: 'refused' }),
  (keepMs): Resolved<typeof historyFields> => ({
    keepMs,
  }),
);

const checkedFields = converted(historyFields, (given) => {
  const summariesError = findSummariesError(given);
  if (summariesError !== undefined) throw new Error(`for keepSummaries, ${summariesError}`);
  const inboxError = findInboxError(given);
  if (inboxError !== undefined) throw new Error(`for inboxMax, ${inboxError}`);
  return given;
});

/** The option `history` of a node. */
export const historyField = either([boolean(), retentionShorthand, checkedFields], {
  expected: 'true, a time from 1h such as 90d, or { keep, keepSummaries }',
  flag: '--history [KEEP]',
  variable: 'SCALEBUS_HISTORY',
  about: 'record the readings, events and alarms of all devices, for 30d by default; needs --data',
});

/** The retention and storage options of a history. */
export interface HistoryOptions extends Given<typeof historyFields> {}

/** The `history` option after validation. */
export type NodeHistoryOption = Resolved<typeof historyField> | undefined;

/** The settings of a history, with the defaults applied. */
export interface HistorySettings extends Resolved<typeof historyFields> {
  readonly keepSummariesMs: number;
  readonly inboxBytesMax: number;
}
