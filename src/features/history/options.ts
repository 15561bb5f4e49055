import type { Given, Resolved } from '../../config/field.js';
import { boolean, converted, count, duration, either, fields, list, size, text } from '../../config/kinds.js';
import { durationToText } from '../../config/units.js';
import { databaseFields } from './databases/options.js';

/** The names of histories. They are short, because the names of their streams begin with them. */
export const historyName = { pattern: /^\w[\w-]{0,39}$/, expected: '1 to 40 letters, digits, "_" or "-"' };

/** The name of the history that the option of a node switches on. */
export const nodeHistoryName = 'default';

const keepLimits = { least: '1h', most: '36500d' } as const;

/** An erasure fills a file of the inbox, so that of each partition must have space for several. */
const inboxBytesMin = 64 * 1024 ** 2;

/** About 25 million reports with three readings. */
export const usualInboxBytes: number = 4 * 1024 ** 3;

/** How long summaries are kept, unless `keep` is longer. */
export const usualSummariesMs: number = 730 * 86_400_000;

/** What a history keeps, and where. */
export const historyFields = fields({
  /** How long readings, events, commands, connects and alarms are kept. */
  keepMs: duration({ usual: '30d', ...keepLimits }),
  /** How long the hourly summaries of readings are kept. It is at least `keep`. @defaultValue `730d`, or `keep` if that is longer */
  keepSummariesMs: duration(keepLimits),
  /**
   * Maximum size of the reports waiting for compaction or, on an edge, for the hub. Further reports are rejected.
   * @defaultValue `4GiB`
   */
  inboxBytesMax: size({ least: '64MiB' }),
  /**
   * Number of partitions among which the devices are divided. Their leaders are spread across the nodes. The number
   * cannot be changed later.
   * @defaultValue 1
   */
  partitions: count({ most: 32 }),
});

/** The fields of the kind `history`. */
export const historyResource = fields({
  /** The products whose devices are recorded. @defaultValue all products that no other history lists */
  products: list(text({ pattern: /^[^/*]+$/, expected: 'the name of a product' }), {
    single: true,
    least: 1,
    most: 100,
  }),
  ...historyFields.shape,
  /** Stores the history in an external database instead of on the nodes. A database has no hourly summaries. */
  database: databaseFields,
});

/** Says what to give if summaries would end before their readings. */
export function findSummariesFault({ keepMs, keepSummariesMs }: Resolved<typeof historyFields>): string | undefined {
  return (keepSummariesMs ?? keepMs) < keepMs ? `give at least the ${durationToText(keepMs)} of keep` : undefined;
}

/** Says what to give if the inbox is too small for its partitions. */
export function findInboxFault({
  inboxBytesMax = usualInboxBytes,
  partitions = 1,
}: Resolved<typeof historyFields>): string | undefined {
  return inboxBytesMax < partitions * inboxBytesMin
    ? `give at least 64MiB for each of the ${partitions} partitions`
    : undefined;
}

/** A bare number is refused, because seconds that are read as milliseconds would delete readings early. */
const keepAlone = converted(duration({ ...keepLimits, bare: 'refused' }), (keepMs): Resolved<typeof historyFields> => ({
  keepMs,
}));

const checkedFields = converted(historyFields, (given) => {
  const fault = findSummariesFault(given);
  if (fault !== undefined) throw new Error(`for keepSummaries, ${fault}`);
  const inboxFault = findInboxFault(given);
  if (inboxFault !== undefined) throw new Error(`for inboxMax, ${inboxFault}`);
  return given;
});

/** The option `history` of a node. */
export const historyField = either([boolean(), keepAlone, checkedFields], {
  expected: 'true, a time from 1h such as 90d, or { keep, keepSummaries }',
  flag: '--history [KEEP]',
  variable: 'SCALEBUS_HISTORY',
  about: 'record the readings, events and alarms of all devices, for 30d by default; needs --data',
});

/** What a history keeps, as a program gives it. */
export interface HistoryOptions extends Given<typeof historyFields> {}

/** The option `history` after its check. */
export type NodeHistoryOption = Resolved<typeof historyField> | undefined;

/** The same with all defaults. */
export interface HistorySettings extends Resolved<typeof historyFields> {
  readonly keepSummariesMs: number;
  readonly inboxBytesMax: number;
}
