import { ClusterError } from '../../../base/errors.js';
import { LimitedLog } from '../../../base/limited-log.js';
import { every } from '../../../base/time/every.js';
import { within } from '../../../base/time/waiting.js';
import type { StreamGap } from '../../../state/streams/api.js';
import type { BridgeContext } from '../../bridges/api/bridge.js';
import type { Taken } from '../intake/history-intake.js';
import { joinChanges } from './changes.js';
import type { HeldChange, HeldChanges } from './held-changes.js';
import type { HistoryDatabase } from './history-database.js';
import { pendingMax, type PendingRemoval, type PendingRemovals } from './pending-removals.js';
import { heldTopic } from './queue-messages.js';
import type { Removals } from './removals.js';

/** What outlasts a link. */
export interface HoldingParts {
  readonly pending: PendingRemovals;
  readonly held: HeldChanges;
  /** False while the pending removals could be ignored or lost: a node of an earlier release could take over the queue, or the queue can merge. */
  readonly mayHold: () => boolean;
  /** Gets what has happened to the stream of held changes, and the devices that may have lost some. */
  readonly onLoss: (cause: string, devices: readonly string[]) => void;
  /** A short text for an error, without secrets. */
  readonly describe: (error: unknown) => string;
}

const lookMs = 2000;
const fullText = 'is full, and has dropped its oldest reports';

/**
 * The devices with a pending removal, for one link. Their later changes go to a stream, and from there to the database when the old rows are
 * gone. Only the end of both is stored: the next link deletes again, and writes all held changes again.
 */
export class HeldDevices {
  readonly #parts: HoldingParts;
  readonly #database: Pick<HistoryDatabase, 'write'>;
  readonly #removals: Removals;
  readonly #context: Pick<BridgeContext, 'clock' | 'cancel'>;
  readonly #log: LimitedLog;
  /** Their held changes are being written. */
  #writing: ReadonlySet<string> = new Set();
  /** Their new changes wait in the queue, or a busy device would never catch up. */
  #isCatchingUp = false;
  #appending: Promise<unknown> = Promise.resolve();
  #isRunning = false;
  #isTrimDue = true;
  /** The id of the stream at the last look, or an empty text if it was removed. `undefined` while no change is held. */
  #streamId: string | undefined;
  #fault: string | undefined;

  /** Works until the link ends. */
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
    context.cancel.listen(every(context.clock, lookMs, () => void this.#look()));
    void this.#look();
  }

  /** Why held changes cannot be written. */
  get fault(): string | undefined {
    return this.#fault;
  }

  has(device: string): boolean {
    return this.#parts.pending.all.has(device);
  }

  /** Whether `hold` takes a change of this device now. */
  takes(device: string): boolean {
    return this.has(device) && !(this.#isCatchingUp && this.#writing.has(device)) && this.#parts.mayHold();
  }

  /** Takes over an unfinished removal from the queue, unless it has to wait there. */
  add(device: string): void {
    const { pending, mayHold } = this.#parts;
    if (this.#context.cancel.cancelled || pending.all.size >= pendingMax || !mayHold()) return;
    pending.all.set(device, { from: 0, isSkipped: false });
  }

  /** A further removal of a held device voids its changes. Returns false if it has to wait in the queue, as it does while those are written. */
  renew(device: string): boolean {
    if (this.#writing.has(device) || !this.#parts.mayHold()) return false;
    this.#parts.pending.all.set(device, { from: 0, isSkipped: false });
    this.#removals.finish(device);
    this.#isTrimDue = true;
    return true;
  }

  /** Resolves with the reason if the changes have to wait in the queue. Calls MUST NOT overlap. */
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
    const { pending, held } = this.#parts;
    const sequences = await within(this.#context.clock, timeoutMs, held.append(changes, pending.owner.queue));
    this.#checkOpen();
    for (const [at, { device }] of changes.entries()) {
      const [removal, sequence = 0] = [pending.all.get(device), sequences[at]];
      // The sequences begin again if somebody has removed the stream.
      if (removal !== undefined && (removal.from === 0 || sequence < removal.from)) removal.from = sequence;
    }
  }

  async #look(): Promise<void> {
    const ended = this.#askRemovals();
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#writing = new Set(ended);
    await this.#findLosses().catch((error: unknown) =>
      this.#warn('a history cannot reach the reports that wait for a removal', error),
    );
    try {
      if (ended.length > 0) await this.#release(ended);
      this.#fault = undefined;
    } catch (error) {
      this.#fault = `it cannot write the later reports of ${ended[0]}: ${this.#parts.describe(error)}`;
      this.#warn('a history cannot write the reports that have waited for a removal, and retries', error);
    }
    this.#writing = new Set();
    this.#isCatchingUp = false;
    if (this.#isTrimDue && this.#parts.held.exists) {
      await this.#trim().catch((error: unknown) =>
        this.#warn('a history cannot free the space of the reports that have waited for a removal', error),
      );
    }
    this.#isRunning = false;
  }

  /** Tells of held changes that their stream no longer has. Each `from` moves behind them, so that they are counted once. */
  async #findLosses(): Promise<void> {
    const { pending, held, onLoss } = this.#parts;
    const listBefore = (first: number): [string, PendingRemoval][] =>
      [...pending.all].filter(([, { from }]) => from > 0 && from < first);
    const holding = listBefore(Infinity).map(([device]) => device);
    if (holding.length === 0) {
      this.#streamId = undefined;
      return;
    }
    const { id = '', first = 0 } = (await held.findInfo()) ?? {};
    this.#checkOpen();
    const known = this.#streamId;
    this.#streamId = id;
    if (known !== '' && (id === '' || id !== (known ?? id))) onLoss('was removed', holding);
    const behind = listBefore(first);
    if (behind.length === 0) return;
    pending.owner.countLost(first - Math.min(...behind.map(([, { from }]) => from)));
    for (const [, removal] of behind) removal.from = first;
    onLoss(
      fullText,
      behind.map(([device]) => device),
    );
  }

  /** Returns the devices of which no more rows will be deleted. */
  #askRemovals(): string[] {
    const removals = this.#removals;
    const asked: string[] = [];
    const ended: string[] = [];
    for (const [device, { isSkipped }] of this.#parts.pending.all) {
      if (this.#writing.has(device)) continue;
      if (isSkipped) removals.abandon(device);
      const hasEnded = isSkipped ? removals.findHindrance(device) === undefined : removals.isDone(device);
      if (hasEnded) ended.push(device);
      else if (!isSkipped) asked.push(device);
    }
    if (asked.length > 0) void removals.ask(asked, 0);
    return ended;
  }

  async #release(devices: readonly string[]): Promise<void> {
    const { pending } = this.#parts;
    const positions = new Map<string, number>();
    await this.#writeHeld(devices, positions);
    this.#isCatchingUp = true;
    await this.#appending;
    await this.#writeHeld(devices, positions);
    this.#checkOpen();
    for (const device of devices) {
      pending.all.delete(device);
      this.#removals.finish(device);
    }
    this.#writing = new Set();
    this.#isTrimDue ||= positions.size > 0;
    await pending.owner.save();
  }

  async #writeHeld(devices: readonly string[], positions: Map<string, number>): Promise<void> {
    const { pending, held, onLoss } = this.#parts;
    const starts = new Map<string, number>();
    for (const device of devices) {
      const from = positions.get(device) ?? pending.all.get(device)?.from ?? 0;
      if (from > 0) starts.set(device, from);
    }
    const onGap = ({ reason }: StreamGap): void =>
      onLoss(reason === 'removed' ? fullText : `has a gap (${reason})`, [...starts.keys()]);
    for await (const changes of held.read(starts, positions, onGap)) await this.#write(changes);
  }

  /** Writes halves until the refused changes are found. */
  async #write(changes: readonly Taken[]): Promise<void> {
    this.#checkOpen();
    const refusal = await this.#database.write(joinChanges(changes));
    if (refusal === undefined) return;
    const { kind, reason } = refusal;
    if (kind !== 'refused' && kind !== 'too-large') throw new ClusterError('unavailable', reason);
    const half = changes.length >> 1;
    if (half === 0) return this.#parts.pending.owner.giveUp({ topic: heldTopic, value: changes[0] }, kind, reason);
    await this.#write(changes.slice(0, half));
    await this.#write(changes.slice(half));
  }

  /** A crash must not bring back a removal whose changes are gone, so the state is stored first. */
  async #trim(): Promise<void> {
    const { pending, held } = this.#parts;
    const next = await held.readNext();
    await this.#appending;
    this.#checkOpen();
    const needed = Math.min(next, ...Array.from(pending.all.values(), ({ from }) => from || next));
    await pending.owner.save();
    await held.trim(needed);
    this.#isTrimDue = false;
  }

  /** The state may belong to the next link by now. */
  #checkOpen(): void {
    if (this.#context.cancel.cancelled) throw new ClusterError('cancelled', 'the link to the database has ended');
  }

  #warn(message: string, error: unknown): void {
    if (!this.#context.cancel.cancelled) this.#log.warn(message, { error: this.#parts.describe(error) });
  }
}
