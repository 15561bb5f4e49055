import type { CancelToken } from '../../../base/cancel.ts';
import { majorityMs } from '../../../base/time/cautious-time.ts';
import { FailureTracker } from './failure-tracker.ts';
import type { LeaderParts } from './leader-parts.ts';
import type { DeviceList } from './machine/device-list.ts';
import { firstRetainedDay } from './machine/plan-job.ts';
import { wholeRun } from './run-cursor.ts';
import type { StoreView } from './store-view.ts';

export interface SearchParts extends LeaderParts {
  readonly devices: DeviceList;
  readonly view: () => StoreView;
  /** Yields to the event loop. Throws if the leader has ended. */
  readonly pause: () => Promise<void>;
  readonly leaderEnded: CancelToken;
}

/**
 * The groups of tables to search, which are all whose blocks are keyed by device. The first name of a pair is the kind
 * of data. The second is the stream that stores the tables: `young` has recently written data, `days` that of past
 * days, and `hours` the hourly summaries.
 */
const deviceKeyedTables = [
  ['readings', 'young'],
  ['entries', 'young'],
  ['readings', 'days'],
  ['entries', 'days'],
  ['hours', 'hours'],
] as const;

/**
 * Rebuilds the list of the devices of an embedded history after it was lost. Until then, a query that names no devices
 * misses those that have not reported since. All data is stored in blocks that are keyed by day and device, so the
 * search collects those keys. It reads every page of blocks once, and decodes no block.
 */
export class DeviceSearch {
  readonly #parts: SearchParts;
  readonly #failures: FailureTracker;
  /** The next day to search, or `Infinity` when the search is done. */
  #day: number;
  #isRunning = false;

  constructor(parts: SearchParts) {
    this.#parts = parts;
    this.#failures = new FailureTracker(parts, 'search for the devices');
    this.#day = firstRetainedDay(majorityMs(parts.clock), parts.keepSummariesMs);
    parts.leaderEnded.listen(() => this.#failures.clear());
  }

  get isDone(): boolean {
    return this.#day === Infinity;
  }

  /** Starts the search, or resumes it after a failure. */
  startOrResume(): void {
    if (!this.#isRunning && !this.isDone && this.#failures.mayTry) void this.#run();
  }

  async #run(): Promise<void> {
    const { devices, leaderEnded: end, logger, streams } = this.#parts;
    this.#isRunning = true;
    try {
      while (!this.isDone) {
        this.#day = await this.#searchDay(this.#day);
        this.#failures.clear();
      }
      logger.info('a history has rebuilt its list of devices', { history: streams.history });
    } catch (error) {
      if (!end.cancelled) this.#failures.add(error);
    }
    devices.endRestoring();
    this.#isRunning = false;
  }

  /**
   * Searches one day, and resolves with the next day that has blocks. Each day uses the latest view, because jobs
   * replace tables meanwhile.
   */
  async #searchDay(day: number): Promise<number> {
    const { devices, pause } = this.#parts;
    const view = this.#parts.view();
    // `addDevice` adds a device to the list, with a day on which it has data.
    const addDevice = devices.beginRestoring();
    const key = { day, device: '' };
    let nextDay = Infinity;
    for (const [space, shelf] of deviceKeyedTables) {
      for (const cursor of view.cursors(space, shelf, day, { ...wholeRun, needs: (ref) => ref.day === day })) {
        let block = await cursor.peek(key);
        for (; block?.day === day; block = await cursor.peek(key)) {
          // Removing a device does not delete its blocks immediately, so skip those that are left over. Flushes are
          // numbered: `removalOf` is the flush that last removed the device, and the table has applied all removals up
          // to the flush `purged`. If the device was removed after that, this block is from before the removal.
          if (view.removalOf(block.device) <= (cursor.table?.purged ?? 0)) addDevice(block.device, day);
          cursor.advance();
          await pause();
        }
        nextDay = Math.min(nextDay, block?.day ?? Infinity);
        await pause();
      }
    }
    return nextDay;
  }
}
