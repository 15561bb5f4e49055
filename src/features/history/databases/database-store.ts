import type { CancelToken } from '../../../base/cancel.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { majorityMs } from '../../../base/time/cautious-time.ts';
import { entryKinds } from '../method-options.ts';
import { listNames } from '../../../host/node-health.ts';
import type { BridgeInfo } from '../../bridges/api.ts';
import { type FeatureBridge, groupBy } from '../../bridges/api/feature-bridge.ts';
import { refToName } from '../../devices/api/device-names.ts';
import type { HistoryEntry, HistoryPoint } from '../api.ts';
import type {
  DeviceRange,
  DeviceSummaries,
  HistoryStore,
  StoreCompleteness,
  StoreEntryQuery,
  StoreQuery,
  StoreRange,
  StoreSelection,
} from '../history-store.ts';
import type { EventRows } from '../intake/history-intake.ts';
import { readingLimits } from '../intake/reading-limits.ts';
import { joinChanges } from './changes.ts';
import { type RunStatement, DatabaseReader } from './database-reader.ts';
import type { HistoryDatabase } from './history-database.ts';
import { removeTopic, writeTopic } from './queue-messages.ts';

export interface DatabaseStoreParts {
  readonly clock: Clock;
  readonly bridge: FeatureBridge;
  /** This node's own connection, for queries and corrections. */
  readonly database: HistoryDatabase;
  readonly keepMs: number;
}

/** How long a query waits for the queue to be written to the database. */
const catchUpMs = 2000;
/** How long a correction waits for the queue. Longer than `catchUpMs`, because the correction fails afterwards. */
const correctionWaitMs = 10_000;
/** Approximate size limit of one queue message, far below the size of a batch. */
const messageBytesMax = 65_536;

/**
 * A history in the user's external database. Writes and removals of devices go through the queue of a bridge, which
 * keeps them in order and through an outage of the database. Each node runs queries and corrections (`removeRange` and
 * `move`) directly against the database.
 */
export class DatabaseStore implements HistoryStore {
  readonly #parts: DatabaseStoreParts;
  #prepared: Promise<void> | undefined;
  /** The last reported time before which the database has all reports. It never moves back. */
  #completeUntilMs = 0;

  constructor(parts: DatabaseStoreParts) {
    this.#parts = parts;
  }

  /**
   * Waits briefly for the queue, and reports how complete a query will be. `sentUntilMs` is `Infinity` if the database
   * has caught up.
   */
  async catchUp(): Promise<StoreCompleteness> {
    const { clock, bridge } = this.#parts;
    // `majorityMs` is the wall-clock time by the majority of the nodes, so one wrong clock does not affect it.
    const requestedMs = Math.floor(majorityMs(clock));
    // Messages are keyed by device, and only a removal blocks a key, so the waiting keys are the devices being removed.
    const { untilMs: sentUntilMs, waitingKeys: removed } = await bridge.awaitSent(catchUpMs);
    const completeUntilMs = Math.max(this.#completeUntilMs, Math.min(requestedMs, sentUntilMs));
    this.#completeUntilMs = completeUntilMs;
    const notes = describeMissing(await bridge.info(), sentUntilMs < Infinity);
    if (removed.length > 0) {
      notes.push(
        `these devices are left out, also with later reports, until their removal ends: ${listNames(removed)}`,
      );
    }
    return notes.length === 0 ? { completeUntilMs } : { completeUntilMs, notes, removed };
  }

  listDevices(
    product: string | undefined,
    cancel: CancelToken,
    completeness?: StoreCompleteness,
  ): AsyncIterable<readonly string[]> {
    return this.#createReader(cancel, completeness).listDevices(
      product === undefined ? '' : refToName({ product, id: '' }),
    );
  }

  summarize(
    query: StoreQuery,
    cancel: CancelToken,
    completeness?: StoreCompleteness,
  ): AsyncIterable<readonly DeviceSummaries[]> {
    return this.#createReader(cancel, completeness).summarize(this.#clipToRetention(query));
  }

  readPoints(
    selection: StoreSelection,
    cancel: CancelToken,
    completeness?: StoreCompleteness,
  ): AsyncIterable<readonly HistoryPoint[]> {
    return this.#createReader(cancel, completeness).readPoints(this.#clipToRetention(selection));
  }

  readEntries(
    query: StoreEntryQuery,
    cancel: CancelToken,
    completeness?: StoreCompleteness,
  ): AsyncIterable<readonly HistoryEntry[]> {
    return this.#createReader(cancel, completeness).readEntries(this.#clipToRetention(query));
  }

  async write(points: readonly HistoryPoint[]): Promise<void> {
    // Each message has a single device, so that only the removal of that device can block it.
    const messages = [...groupBy(points, ({ device }) => device).values()].flatMap((devicePoints) =>
      cutIntoMessages(devicePoints),
    );
    await Promise.all(messages.map((message) => this.#parts.bridge.send(writeTopic, message)));
  }

  remove(device: string): Promise<void> {
    return this.#parts.bridge.send(removeTopic, device);
  }

  async removeRange(range: DeviceRange, cancel: CancelToken): Promise<void> {
    await this.#requireSent([range.device]);
    while (!(await this.#runStatement((database) => database.removeRange(range)))) {
      if (cancel.cancelled) throw ClusterError.from(cancel.reason, 'cancelled');
    }
  }

  /**
   * Copies the rows to `target`, because not every database can update a key. The old rows are removed only after all
   * are copied.
   */
  async move(device: string, target: string, cancel: CancelToken): Promise<void> {
    await this.#requireSent([device, target]);
    const rename = <Row>(rows: readonly Row[]): Row[] => rows.map((row) => ({ ...row, device: target }));
    const write = async (change: EventRows): Promise<void> => {
      const refusal = await this.#runStatement((database) => database.write(joinChanges([change])));
      if (refusal === undefined) return;
      throw new ClusterError('unavailable', `the database refuses rows of ${target}: ${refusal.reason}`);
    };
    const range = { devices: [device], fromMs: 0, toMs: readingLimits.timeMsMax };
    // Read without `#clipToRetention`. For a grace period after the retention was shortened, older rows are hidden but
    // still stored. They must be copied too, because the removal deletes them.
    const reader = this.#createReader(cancel, undefined);
    for await (const points of reader.readPoints({ ...range, properties: undefined })) {
      await write({ points: rename(points), entries: [] });
    }
    for await (const entries of reader.readEntries({ ...range, kinds: entryKinds, name: undefined })) {
      await write({ points: [], entries: rename(entries) });
    }
    await this.remove(device);
  }

  /**
   * Waits until the queue is written, and throws if it is not or if one of `devices` is being removed. A correction
   * bypasses the queue, so no change of its devices may be waiting there.
   */
  async #requireSent(devices: readonly string[]): Promise<void> {
    const { untilMs, waitingKeys } = await this.#parts.bridge.awaitSent(correctionWaitMs);
    const removed = devices.find((device) => waitingKeys.includes(device));
    if (untilMs === Infinity && removed === undefined) return;
    const why = removed === undefined ? 'the database lacks the newest reports' : `${removed} is being removed`;
    throw new ClusterError('unavailable', `${why}, so nothing was changed: try again later`, { ran: false });
  }

  /**
   * Limits a range to the retention period. Databases delete expired rows at different times, so queries never return
   * them.
   */
  #clipToRetention<Range extends Pick<StoreRange, 'fromMs' | 'toMs'>>(range: Range): Range {
    const { clock, keepMs } = this.#parts;
    const fromMs = Math.ceil(Math.max(0, range.fromMs, majorityMs(clock) - keepMs));
    return { ...range, fromMs, toMs: Math.ceil(Math.min(range.toMs, readingLimits.timeMsMax)) };
  }

  /**
   * `completeness` is the result of `catchUp` for this query. The reader omits the devices that it lists as being
   * removed.
   */
  #createReader(cancel: CancelToken, completeness: StoreCompleteness | undefined): DatabaseReader {
    return new DatabaseReader(
      this.#runStatement,
      this.#parts.database.supportsIncrease,
      cancel,
      new Set(completeness?.removed),
    );
  }

  readonly #runStatement: RunStatement = async (statement) => {
    const { database, bridge } = this.#parts;
    try {
      await (this.#prepared ??= database.prepare());
      return await statement(database);
    } catch (error) {
      // Prepare again next time, in case the tables were dropped.
      this.#prepared = undefined;
      // The cause is omitted, because it may contain a secret.
      const text = `the database of the history: ${bridge.describe(error)}`;
      const code = error instanceof ClusterError ? error.code : undefined;
      if (code === 'deadline-exceeded') {
        throw new ClusterError(code, `${text}; select fewer devices or a shorter range, or raise database.sendTimeout`);
      }
      throw new ClusterError(code === 'too-large' ? code : 'unavailable', text);
    }
  };
}

function cutIntoMessages(points: readonly HistoryPoint[]): HistoryPoint[][] {
  const messages: HistoryPoint[][] = [];
  // `Infinity` makes the first point start a message.
  let bytes = Infinity;
  for (const point of points) {
    if (bytes >= messageBytesMax) {
      messages.push([]);
      bytes = 0;
    }
    messages.at(-1)?.push(point);
    for (const [path, value] of Object.entries(point.properties)) {
      bytes += 32 + point.device.length + path.length + (typeof value === 'string' ? value.length : 0);
    }
  }
  return messages;
}

/** Returns notes on why reports may be missing from the database. `trouble` is the bridge's current error. */
function describeMissing({ name, state, trouble, counters, intake }: BridgeInfo, isBehind: boolean): string[] {
  const notes: string[] = [];
  if (isBehind) {
    const why = trouble === undefined ? '' : `: ${trouble}`;
    notes.push(
      `the database lacks the newest reports: bridge ${name} is ${state}, and ${counters.waiting + counters.inFlight} wait${why}`,
    );
  }
  const lost = Object.values(counters.dropped).reduce((sum, count) => sum + count, intake.missed);
  if (lost > 0) {
    notes.push(`the bridge has given up or missed ${lost} messages so far: see scalebus bridge info ${name}`);
  }
  return notes;
}
