import { cautiousMs } from '../../../base/time/cautious-time.ts';
import { forgetMs } from '../../../cluster/access/leftover-devices.ts';
import { type Claim, toNodeLostClaim } from '../machine/presence.ts';
import { addLine } from './activity.ts';
import { hashHolder, readHeader, type RecordHeader } from './device-record.ts';
import { type DirectoryContext, reportRetry } from './directory-context.ts';
import type { OwnedRecords, RecordUpdate } from './owned-records.ts';
import { devicesPerTurn, forEachConcurrently } from './directory-budget.ts';
import { Rounds } from './rounds.ts';

/**
 * Grace period after a slot is loaded, in which its devices are not marked offline. A device of a dead node may already
 * have reconnected to another one, whose update could not be delivered while the slot had no owner.
 */
const claimGraceMs = 400;
/**
 * Grace period after a partition heals, because records can arrive before the membership updates that show their nodes
 * to be alive.
 */
const mergeGraceMs = 2000;
/** Number of slots that are swept concurrently, because each waits for its writes. */
const concurrentSlotsMax = 32;
/** A device without an entry is forgotten after it has been offline for this many seconds. */
export const forgetS: number = forgetMs / 1000;

/** Cost of sweeping a slot in the directory's CPU budget, where a typical device costs 1. */
const slotCost = 0.5;
const forgetCost = 1;
/**
 * Cost of marking the device of a dead node offline, which needs a record write and an event. With a lower cost and
 * larger writes, the first turn after a failure blocks the event loop for about 10 ms.
 */
const lostDeviceCost = 1.5;
const lostPerWrite = devicesPerTurn / 4;

/** Callbacks for records that the sweeper finds. */
export interface SweepHandlers {
  readonly onQueuedCommands: (name: string) => void;
  /** Called for a device whose connection the cluster has ended at about the wall time `sinceMs`. */
  readonly onAwaited: (name: string, sinceMs: number) => void;
  /** Called for a device whose node is gone, but which stays online for a time after each message. */
  readonly onOrphan: (name: string, claim: Claim) => void;
}

/**
 * Periodically scans the device records that this node owns, one slot (group of records) at a time. It marks the
 * devices of dead nodes as offline, since such a node cannot report that itself. It also finds queued commands, and
 * deletes unused records. A record's claim names the node that holds the device's connection, and `holder` in its
 * header is a hash of that node, or 0 for none.
 */
export class RecordSweeper {
  readonly #context: DirectoryContext;
  readonly #records: OwnedRecords;
  readonly #handlers: SweepHandlers;
  readonly #sweepLoop: Rounds;
  readonly #loadedAt = new Map<number, number>();
  /** The hash of each current member, as it appears in the headers of records. */
  #memberHashes: ReadonlySet<number> = new Set();
  /** When a member was last lost. */
  #lostAt = -Infinity;
  /**
   * No device is reported lost before this time, so that membership can catch up after a partition. `-Infinity` if
   * there is no pause.
   */
  #pausedUntil = -Infinity;

  constructor(context: DirectoryContext, records: OwnedRecords, handlers: SweepHandlers) {
    this.#context = context;
    this.#records = records;
    this.#handlers = handlers;
    this.#sweepLoop = new Rounds(context, claimGraceMs / 2, () => this.#sweepAll());
  }

  onMembersChanged(): void {
    const { members, clock } = this.#context;
    const memberHashes = new Set(Array.from(members, ([node, epoch]) => hashHolder(node, epoch)));
    // If members join and none was lost recently, a partition may have healed. Its records can name nodes that this
    // node does not know as members yet, so pause marking devices as offline.
    if ([...this.#memberHashes].some((holder) => !memberHashes.has(holder))) this.#lostAt = clock.now();
    else if (
      memberHashes.size > this.#memberHashes.size &&
      clock.now() > Math.max(this.#lostAt, this.#pausedUntil) + mergeGraceMs
    ) {
      this.#pausedUntil = clock.now() + mergeGraceMs;
    }
    // If a member is lost during the pause, its devices really are offline, so end the pause.
    if (this.#lostAt >= this.#pausedUntil - mergeGraceMs) this.#pausedUntil = -Infinity;
    this.#memberHashes = memberHashes;
    this.restart();
  }

  restart(): void {
    this.#sweepLoop.restart();
  }

  onLoaded(slot: number): void {
    this.#loadedAt.set(slot, this.#context.clock.now());
    this.restart();
  }

  stop(): void {
    this.#sweepLoop.stop();
  }

  #sweepAll(): Promise<void> {
    const slots: number[] = [];
    for (const slot of this.#records.role.owned()) {
      // An empty slot needs no sweep, but the bytes of its last, deleted record may still be accounted.
      if (this.#records.isEmpty(slot)) this.#records.releaseBytes(slot);
      else slots.push(slot);
    }
    return forEachConcurrently(slots, concurrentSlotsMax, (slot) => this.#sweep(slot));
  }

  async #sweep(slot: number): Promise<void> {
    const { clock, throttle } = this.#context;
    await throttle.awaitTurn(slotCost);
    this.#records.recount(slot);
    const lost: string[] = [];
    const unused: string[] = [];
    // `cautiousMs` is the wall time minus the uncertainty of the clock.
    const unusedBeforeS = cautiousMs(clock) / 1000 - forgetS;
    await this.#records.walk(slot, (name, head) => {
      if (head.hasQueuedCommands) this.#handlers.onQueuedCommands(name);
      if (head.isAwaited) this.#handlers.onAwaited(name, 1000 * head.changedS);
      if (head.holderHash !== 0 && !this.#memberHashes.has(head.holderHash)) lost.push(name);
      else if (isUnused(head, unusedBeforeS)) unused.push(name);
    });
    if (lost.length > 0 && clock.now() < Math.max(this.#pausedUntil, (this.#loadedAt.get(slot) ?? 0) + claimGraceMs)) {
      this.restart();
      return;
    }
    while (lost.length > 0) {
      const names = lost.splice(-lostPerWrite);
      await throttle.awaitTurn(lostDeviceCost * names.length);
      await this.#records.write(names.flatMap((name) => this.#markNodeLost(name)));
    }
    for (const name of unused) await throttle.awaitTurn(forgetCost).then(() => this.#forget(name, unusedBeforeS));
  }

  #markNodeLost(name: string): readonly RecordUpdate[] {
    const { members, clock, count } = this.#context;
    const { wire } = this.#records;
    const before = this.#records.read(name);
    if (before.claim?.session === undefined || members.get(before.claim.node) === before.claim.epoch) return [];
    // A device with `untilMs` counts as online until that time even without a connection. This node takes it over
    // instead of marking it offline.
    if (before.claim.untilMs !== undefined) {
      this.#handlers.onOrphan(name, before.claim);
      return [];
    }
    const claim = toNodeLostClaim(before.claim, clock.wallMs());
    const { node, reason, version, sinceMs } = claim;
    const { clientId } = before.claim;
    count('node-lost');
    this.#handlers.onAwaited(name, sinceMs);
    // Publish before the write, so that the event is repeated instead of lost if this node fails too.
    if (claim.edge === undefined) this.#records.announce(name, 'offline', { node, clientId, reason, version });
    const { values, log } = wire.activityOf(before);
    // A line of the device's log: `[version, timeMs, node, kind, text]`.
    const line = [Math.max(version, sinceMs * 1000), sinceMs, node, 'disconnected', 'node-lost'] as const;
    return [{ name, before, after: { ...before, claim, activity: wire.encode({ values, log: addLine(log, line) }) } }];
  }

  #forget(name: string, unusedBeforeS: number): void {
    const { role } = this.#records;
    const bytes = role.read(name);
    if (bytes === undefined || !isUnused(readHeader(bytes), unusedBeforeS)) return;
    this.#context.count('forgotten');
    this.#records.names.forget(role.slotOf(name));
    role.write(name, undefined).catch((error: unknown) => reportRetry(this.#context, error));
  }
}

function isUnused(
  { holderHash: holder, hasEntry, hasQueuedCommands: hasKept, changedS }: RecordHeader,
  unusedBeforeS: number,
): boolean {
  return holder === 0 && !hasEntry && !hasKept && changedS < unusedBeforeS;
}
