import type { Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import type { DeviceInfo } from '../api.ts';
import type { LogLine } from './activity.ts';

type Refusal = NonNullable<DeviceInfo['refused']>;

/** How long a refusal is shown. A persistent error causes another refusal within this time. */
const shownMs = 3_600_000;
const withRecordMax = 5000;
const withoutRecordMax = 1000;

/**
 * The last refused login or message of each device whose record this node owns, which `devices.get` and `devices.list`
 * show as `refused`. Held only in memory, so that made-up names cost no disk space. The oldest are evicted.
 */
export class RecentRefusals {
  readonly #clock: Pick<Clock, 'wallMs'>;
  readonly #withRecord = new BoundedMap<string, Refusal>(withRecordMax);
  /**
   * Refusals of names without a record. They are separate, so that an unauthenticated client cannot evict the refusals
   * of real devices.
   */
  readonly #withoutRecord = new BoundedMap<string, Refusal>(withoutRecordMax);

  constructor(clock: Pick<Clock, 'wallMs'>) {
    this.#clock = clock;
  }

  /**
   * Records the last refusal among new lines of a device's log. A line is the tuple
   * `[version, timeMs, node, kind, text]`.
   */
  note(name: string, log: readonly LogLine[], hasRecord: boolean): void {
    const line = log.findLast((one) => one[3] === 'refused' || one[3] === 'unreadable');
    if (line === undefined) return;
    this.delete(name);
    (hasRecord ? this.#withRecord : this.#withoutRecord).set(name, { timeMs: line[1], why: line[4] });
  }

  find(name: string): Refusal | undefined {
    const found = this.#withRecord.get(name) ?? this.#withoutRecord.get(name);
    return found !== undefined && this.#clock.wallMs() - found.timeMs < shownMs ? found : undefined;
  }

  delete(name: string): void {
    this.#withRecord.delete(name);
    this.#withoutRecord.delete(name);
  }

  listNames(): readonly string[] {
    return [...this.#withRecord, ...this.#withoutRecord]
      .map(([name]) => name)
      .filter((name) => this.find(name) !== undefined);
  }
}
