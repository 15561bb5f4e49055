import type { ByteWriter } from '../../../base/bytes.ts';
import { type Backoff, retryDelayMs } from '../../../base/time/backoff.ts';
import { writeLoadRecord } from '../machine/bus-frame.ts';
import { ackDelayMs } from '../machine/receive-window.ts';

/**
 * Reports to one publisher how busy this node's members of its `least-pending` groups are. An acknowledgement only says
 * that an event has arrived, so a member whose handlers never finish would otherwise look idle.
 *
 * The *load* of a group is the number of events that its members have queued or running, whoever published them. A
 * group is watched from the arrival of one of its events until its load is reported as zero. The lane polls the load
 * whenever it acknowledges, so that finishing a handler costs nothing. `PendingEvents` is the publisher's side.
 */
export class LoadReporter {
  readonly #findLoad: (group: string) => number | undefined;
  /** The last reported load of each watched group. */
  readonly #reported = new Map<string, number>();
  /** Number of polls since the last event or change. */
  #quietPolls = 0;

  /** `findLoad` returns `undefined` for a group whose load is not to be reported. */
  constructor(findLoad: (group: string) => number | undefined) {
    this.#findLoad = findLoad;
  }

  /** Time until the next poll, or `undefined` if no group is watched. It grows while nothing changes. */
  get pollDelayMs(): number | undefined {
    return this.#reported.size === 0 ? undefined : retryDelayMs(pollBackoff, this.#quietPolls);
  }

  /** Called with the groups for which an event has arrived. */
  watch(groups: readonly string[]): void {
    for (const group of groups) {
      if (this.#reported.size > 0 && this.#reported.has(group)) this.#quietPolls = 0;
      else if (this.#findLoad(group) !== undefined) {
        this.#reported.set(group, 0);
        this.#quietPolls = 0;
      }
    }
  }

  /** Writes a record for each load that has changed since its last report. */
  poll(records: ByteWriter): void {
    if (this.#reported.size === 0) return;
    this.#quietPolls += 1;
    for (const [group, reported] of this.#reported) {
      const load = this.#findLoad(group) ?? 0;
      if (load === 0) this.#reported.delete(group);
      else this.#reported.set(group, load);
      if (load === reported) continue;
      writeLoadRecord(records, group, load);
      this.#quietPolls = 0;
    }
  }
}

/**
 * The first poll follows soon after an event or a change. Until then the publisher counts an event as pending
 * even if it is finished. A shorter delay would cost more frames.
 */
const pollBackoff: Backoff = { backoffMs: 5, backoffMaxMs: ackDelayMs };
