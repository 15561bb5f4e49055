import { ClusterError } from '../../../base/errors.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import { every } from '../../../base/time/every.ts';
import { within } from '../../../base/time/waiting.ts';
import type { StreamGap } from '../../../state/streams/api.ts';
import type { BridgeContext } from '../../bridges/api/bridge.ts';
import type { EventRows } from '../intake/history-intake.ts';
import { joinChanges } from './changes.ts';
import type { HeldChange, HeldChanges } from './held-changes.ts';
import type { HistoryDatabase } from './history-database.ts';
import { pendingMax, type PendingRemoval, type PendingRemovals } from './pending-removals.ts';
import { heldTopic } from './queue-messages.ts';
import type { Removals } from './removals.ts';

/** Dependencies of `HeldDevices`. They outlive any one link to the database. */
export interface HoldingParts {
  /** The pending removals by device. Their `owner` is the bridge's queue, which stores them along with its position. */
  readonly pending: PendingRemovals;
  readonly heldChanges: HeldChanges;
  /**
   * Whether removals may become pending and changes may be held. It is false if the stored list of pending removals is
   * not safe: merging the queue's replicas after a network partition could lose it.
   */
  readonly mayHold: () => boolean;
  /** Reports what happened to the stream of held changes, and which devices may have lost changes. */
  readonly onLoss: (cause: string, devices: readonly string[]) => void;
  /** Formats an error as a short message without secrets. */
  readonly describe: (error: unknown) => string;
}

const pollIntervalMs = 2000;
const streamFullMessage = 'is full, and has dropped its oldest reports';

/**
 * Keeps a slow removal of a device from blocking the other devices of a history in an external database. All changes
 * reach that database through the queue of a bridge, and a *removal* deletes all rows of a device. The bridge's
 * connector creates one instance per *link*, which is one period in which it is connected.
 *
 * A removal that does not finish quickly leaves the queue and becomes *pending* (`add`). Later changes of its device
 * are *held* in a stream (`hold`), so that the removal cannot delete them. Its `from` is the sequence number of the
 * first of them, or 0 if there is none. A periodic poll then takes the device through these stages:
 *
 * 1. Deleting: `Removals` deletes its old rows.
 * 2. Writing: its held changes are written to the database, while new ones are still appended to the stream.
 * 3. Catching up: its new changes wait in the queue, while the last held ones are written.
 * 4. Released: the pending removal is dropped, and the stream is trimmed.
 *
 * No held change is written while rows of its device may still be deleted. Only the release is stored, not the stages
 * before it, so the next link deletes again and rewrites all held changes.
 */
export class HeldDevices {
  readonly #parts: HoldingParts;
  readonly #database: Pick<HistoryDatabase, 'write'>;
  readonly #removals: Removals;
  readonly #context: Pick<BridgeContext, 'clock' | 'cancel'>;
  readonly #log: LimitedLog;
  /** Devices whose held changes are being written to the database. */
  #writing: ReadonlySet<string> = new Set();
  /**
   * True while new changes of the devices in `#writing` must wait in the queue. Otherwise a busy device would never
   * catch up.
   */
  #isCatchingUp = false;
  /** The latest append to the stream of held changes. Never rejects. */
  #appending: Promise<unknown> = Promise.resolve();
  /** True while a poll writes or trims. Polls that start meanwhile only keep the removals going. */
  #isPolling = false;
  /** True if the stream may contain changes that are no longer needed. */
  #isTrimDue = true;
  /**
   * Id of the stream at the last poll, or an empty string if it had been removed. `undefined` while no change is held.
   */
  #streamId: string | undefined;
  #writeError: string | undefined;

  /** Starts polling, which continues until the link closes. */
  constructor(
    parts: HoldingParts,
    database: Pick<HistoryDatabase, 'write'>,
    removals: Removals,
    context: Pick<BridgeContext, 'clock' | 'cancel' | 'logger'>,
  ) {
    this.#parts = parts;
    this.#database = database;
    this.#removals = removals;
    this.#context = context;
    this.#log = new LimitedLog(context.logger, context.clock);
    if (context.cancel.cancelled) return;
    context.cancel.listen(every(context.clock, pollIntervalMs, () => void this.#poll()));
    void this.#poll();
  }

  /** Why held changes cannot be written, or `undefined` if the last poll succeeded. */
  get fault(): string | undefined {
    return this.#writeError;
  }

  has(device: string): boolean {
    return this.#parts.pending.byDevice.has(device);
  }

  /** Whether `hold` currently accepts a change of this device. */
  canHold(device: string): boolean {
    return this.has(device) && !(this.#isCatchingUp && this.#writing.has(device)) && this.#parts.mayHold();
  }

  /**
   * Makes an unfinished removal pending, so that it can leave the queue. Does nothing if it must wait there, which the
   * caller checks with `has`.
   */
  add(device: string): void {
    const { pending, mayHold } = this.#parts;
    if (this.#context.cancel.cancelled || pending.byDevice.size >= pendingMax || !mayHold()) return;
    pending.byDevice.set(device, { from: 0, isSkipped: false });
  }

  /**
   * Restarts a pending removal for another removal of the same device, which discards its held changes. Returns false
   * if the new removal must wait in the queue, as it must while those changes are being written.
   */
  renew(device: string): boolean {
    if (this.#writing.has(device) || !this.#parts.mayHold()) return false;
    this.#parts.pending.byDevice.set(device, { from: 0, isSkipped: false });
    this.#removals.forgetIfDone(device);
    this.#isTrimDue = true;
    return true;
  }

  /**
   * Appends changes to the stream. Resolves with a reason if that fails and they must wait in the queue. Calls MUST NOT
   * overlap.
   */
  hold(changes: readonly HeldChange[], timeoutMs: number): Promise<string | undefined> {
    const appending = this.#append(changes, timeoutMs).catch((cause: unknown) => {
      const error = this.#parts.describe(cause);
      this.#log.warn('a history cannot set aside the reports of a removed device, so they wait in its queue', {
        error,
      });
      return `the reports of a device whose removal is not finished cannot be set aside: ${error}`;
    });
    this.#appending = appending;
    return appending;
  }

  async #append(changes: readonly HeldChange[], timeoutMs: number): Promise<undefined> {
    const { pending, heldChanges: held } = this.#parts;
    const sequences = await within(this.#context.clock, timeoutMs, held.append(changes, pending.owner.queue));
    this.#checkOpen();
    for (const [at, { device }] of changes.entries()) {
      const [removal, sequence = 0] = [pending.byDevice.get(device), sequences[at]];
      // A lower sequence number means that the stream was removed and has started over.
      if (removal !== undefined && (removal.from === 0 || sequence < removal.from)) removal.from = sequence;
    }
  }

  async #poll(): Promise<void> {
    const deletedDevices = this.#requestRemovals();
    if (this.#isPolling) return;
    this.#isPolling = true;
    this.#writing = new Set(deletedDevices);
    await this.#reportLosses().catch((error: unknown) =>
      this.#warn('a history cannot reach the reports that wait for a removal', error),
    );
    try {
      if (deletedDevices.length > 0) await this.#release(deletedDevices);
      this.#writeError = undefined;
    } catch (error) {
      this.#writeError = `it cannot write the later reports of ${deletedDevices[0]}: ${this.#parts.describe(error)}`;
      this.#warn('a history cannot write the reports that have waited for a removal, and retries', error);
    }
    this.#writing = new Set();
    this.#isCatchingUp = false;
    if (this.#isTrimDue && this.#parts.heldChanges.exists) {
      await this.#trim().catch((error: unknown) =>
        this.#warn('a history cannot free the space of the reports that have waited for a removal', error),
      );
    }
    this.#isPolling = false;
  }

  /**
   * Reports held changes that are no longer in the stream. Advances each `from` past them, so that they are counted
   * only once.
   */
  async #reportLosses(): Promise<void> {
    const { pending, heldChanges: held, onLoss } = this.#parts;
    const listHeldBefore = (first: number): [string, PendingRemoval][] =>
      [...pending.byDevice].filter(([, { from }]) => from > 0 && from < first);
    const devicesWithHeldChanges = listHeldBefore(Infinity).map(([device]) => device);
    if (devicesWithHeldChanges.length === 0) {
      this.#streamId = undefined;
      return;
    }
    const { id = '', first: firstRetained = 0 } = (await held.findInfo()) ?? {};
    this.#checkOpen();
    const previousId = this.#streamId;
    this.#streamId = id;
    // An empty id means that the stream was removed, and a changed id that it was also recreated. An empty `previousId`
    // means that this was already reported.
    if (previousId !== '' && (id === '' || id !== (previousId ?? id))) onLoss('was removed', devicesWithHeldChanges);
    // A full stream drops its oldest records. A device has lost changes if its first one is no longer retained.
    const truncated = listHeldBefore(firstRetained);
    if (truncated.length === 0) return;
    pending.owner.countLost(firstRetained - Math.min(...truncated.map(([, { from }]) => from)));
    for (const [, removal] of truncated) removal.from = firstRetained;
    onLoss(
      streamFullMessage,
      truncated.map(([device]) => device),
    );
  }

  /** Requests the pending removals that are unfinished. Returns the devices for which no more rows will be deleted. */
  #requestRemovals(): string[] {
    const removals = this.#removals;
    const requested: string[] = [];
    const deletedDevices: string[] = [];
    // `isSkipped` marks a removal that was abandoned. It has ended as soon as no statement for it is running.
    for (const [device, { isSkipped }] of this.#parts.pending.byDevice) {
      if (this.#writing.has(device)) continue;
      if (isSkipped) removals.abandon(device);
      const hasEnded = isSkipped ? removals.findBlockReason(device) === undefined : removals.isDone(device);
      if (hasEnded) deletedDevices.push(device);
      else if (!isSkipped) requested.push(device);
    }
    // Repeat the request in every poll, because `Removals` drops a removal that is no longer requested. Do not wait.
    if (requested.length > 0) void removals.request(requested, 0);
    return deletedDevices;
  }

  /** Writes the held changes of devices whose deletion has ended, and drops their pending removals. */
  async #release(devices: readonly string[]): Promise<void> {
    const { pending } = this.#parts;
    const positions = new Map<string, number>();
    await this.#writeHeld(devices, positions);
    // More changes may have been held meanwhile. Stop holding new ones, wait for the last append, and write the rest.
    this.#isCatchingUp = true;
    await this.#appending;
    await this.#writeHeld(devices, positions);
    this.#checkOpen();
    for (const device of devices) {
      pending.byDevice.delete(device);
      this.#removals.forgetIfDone(device);
    }
    this.#writing = new Set();
    this.#isTrimDue ||= positions.size > 0;
    await pending.owner.save();
  }

  async #writeHeld(devices: readonly string[], positions: Map<string, number>): Promise<void> {
    const { pending, heldChanges: held, onLoss } = this.#parts;
    const starts = new Map<string, number>();
    for (const device of devices) {
      const from = positions.get(device) ?? pending.byDevice.get(device)?.from ?? 0;
      if (from > 0) starts.set(device, from);
    }
    const onGap = ({ reason }: StreamGap): void =>
      onLoss(reason === 'removed' ? streamFullMessage : `has a gap (${reason})`, [...starts.keys()]);
    for await (const changes of held.read(starts, positions, onGap)) await this.#write(changes);
  }

  /** Writes changes. If the database rejects them, bisects the batch to find the rejected ones, and discards those. */
  async #write(changes: readonly EventRows[]): Promise<void> {
    this.#checkOpen();
    const refusal = await this.#database.write(joinChanges(changes));
    if (refusal === undefined) return;
    const { kind, reason } = refusal;
    if (kind !== 'refused' && kind !== 'too-large') throw new ClusterError('unavailable', reason);
    const half = changes.length >> 1;
    if (half === 0) {
      await this.#parts.pending.owner.deadLetter({ topic: heldTopic, value: changes[0] }, kind, reason);
      return;
    }
    await this.#write(changes.slice(0, half));
    await this.#write(changes.slice(half));
  }

  /**
   * Trims the stream. The pending removals are stored first, because a crash must not bring back a removal whose held
   * changes are gone.
   */
  async #trim(): Promise<void> {
    const { pending, heldChanges: held } = this.#parts;
    const next = await held.readNext();
    await this.#appending;
    this.#checkOpen();
    // A `from` of 0 means that the device has no held changes, so it needs nothing from the stream.
    const needed = Math.min(next, ...Array.from(pending.byDevice.values(), ({ from }) => from || next));
    await pending.owner.save();
    await held.trim(needed);
    this.#isTrimDue = false;
  }

  /** Throws if the link has closed, because the shared state may already belong to the next link. */
  #checkOpen(): void {
    if (this.#context.cancel.cancelled) throw new ClusterError('cancelled', 'the link to the database has ended');
  }

  #warn(message: string, error: unknown): void {
    if (!this.#context.cancel.cancelled) this.#log.warn(message, { error: this.#parts.describe(error) });
  }
}
