import { Alarm } from '../../../base/time/alarm.ts';
import { reconnectGraceMs } from '../api/machine/reconnect-grace.ts';
import { isEndedByCluster } from '../machine/presence.ts';
import { type DirectoryContext, reportRetry } from './directory-context.ts';
import type { AwaitedDevice, Holders } from './holders.ts';
import type { OwnedRecords } from './owned-records.ts';

/** How long a client may take to return. It is above the longest reconnect delay of common MQTT libraries. */
const awaitMs = 300_000;
const intervalMs = 1000;
/** Time between the turns of a device that has missed its time to reconnect, and has probably failed. */
const lateMs = 10_000;
/** Limits the work of each interval. Further devices take their turn in the next ones. */
const batchMax = 2000;
/** Cost of reading a record, in the directory's CPU budget. */
const readCost = 0.25;

/**
 * Brings devices online again whose connection the cluster has ended, once their client is back. Such a client may send
 * nothing for hours, and its new node cannot know which devices it had.
 *
 * The record of such a device has its client id. The owner of the record periodically sends that id to all nodes, which
 * look it up among their clients. A connect therefore costs nothing, and the knowledge outlives a restart of all nodes.
 */
export class AwaitedDevices {
  readonly #context: DirectoryContext;
  readonly #records: OwnedRecords;
  readonly #holders: Holders;
  /** The devices that may be awaited, in the order of their turns, each with the earliest time of its next one. */
  readonly #names = new Map<string, number>();
  readonly #alarm: Alarm;
  #isRunning = false;

  constructor(context: DirectoryContext, records: OwnedRecords, holders: Holders) {
    this.#context = context;
    this.#records = records;
    this.#holders = holders;
    this.#alarm = new Alarm(context.clock, () => void this.#run());
  }

  /** Adds a device whose connection the cluster has ended at the wall time `sinceMs`, unless that is too long ago. */
  add(name: string, sinceMs: number, dueAt = -Infinity): void {
    if (!isRecent(this.#context, sinceMs, awaitMs)) return;
    this.#names.set(name, dueAt);
    this.#schedule();
  }

  stop(): void {
    this.#alarm.stop();
    this.#names.clear();
  }

  #schedule(): void {
    if (!this.#isRunning && this.#names.size > 0) this.#alarm.set(this.#context.clock.now() + intervalMs);
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    try {
      const batch = await this.#takeBatch();
      if (batch.length > 0) await this.#holders.resume(batch);
    } catch (error) {
      reportRetry(this.#context, error);
    }
    this.#isRunning = false;
    this.#schedule();
  }

  async #takeBatch(): Promise<readonly AwaitedDevice[]> {
    const batch: AwaitedDevice[] = [];
    const now = this.#context.clock.now();
    for (const [name, dueAt] of this.#names) {
      if (batch.length === batchMax) break;
      if (dueAt >= now) continue;
      await this.#context.throttle.awaitTurn(readCost + this.#records.weigh(name));
      this.#names.delete(name);
      const { claim, entry } = this.#records.role.owns(name) ? this.#records.read(name) : {};
      if (claim?.clientId === undefined || !isEndedByCluster(claim) || entry?.disabled === true) continue;
      batch.push({ name, clientId: claim.clientId, via: claim.via });
      this.add(name, claim.sinceMs, now + (isRecent(this.#context, claim.sinceMs, reconnectGraceMs) ? 0 : lateMs));
    }
    return batch;
  }
}

/** Whether less than `waitMs` has passed since a wall time, not counting the time in which no device could connect. */
export function isRecent({ clock, uptime }: DirectoryContext, sinceMs: number, waitMs: number): boolean {
  const overdueMs = clock.wallMs() - sinceMs - waitMs;
  return overdueMs < 0 || uptime.findDelayMs(waitMs, overdueMs, true) > Math.ceil(overdueMs);
}
