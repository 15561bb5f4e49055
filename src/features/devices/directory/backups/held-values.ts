import { ClusterError } from '../../../../base/errors.js';
import { retryPauseMs } from '../../../../base/time/retry.js';
import { endsInTime, sleep } from '../../../../base/time/waiting.js';
import { type Activity, mergeActivity, noActivity } from '../activity.js';
import type { DirectoryWire } from '../device-record.js';
import type { DirectoryUpdate, Owners } from '../directory-calls.js';
import { type DirectoryContext, reportRetry } from '../directory-context.js';
import { devicesPerTurn } from '../directory-budget.js';
import { type EncodedUpdates, HeldUpdates } from './held-updates.js';
import { type DeviceMarks, judgeOrigin } from './update-origin.js';
import type { SavedValues } from './saved-values.js';
import type { ValueLog } from './value-log.js';

/** What a node gives to its backup. */
export interface BackupUpdates<Updates = EncodedUpdates> {
  readonly node: string;
  readonly epoch: number;
  /** The updates. Each replaces the earlier one of its device. */
  readonly news: Updates;
  /** The records of these devices have everything. */
  readonly stored: readonly string[];
  /** Rises with each try of the sender. */
  readonly round: number;
  /** Nothing of earlier rounds is needed any more. */
  readonly endsEarlier: boolean;
  /** The answer need not wait for a sync. An earlier release never does. */
  readonly skipsSync?: boolean;
}

/** Updates that their records may lack, by the names of the devices. */
interface Waiting {
  keys(): Iterable<string>;
  get(name: string): DirectoryUpdate | readonly DirectoryUpdate[] | undefined;
  delete(name: string): void;
}

/** What a node holds for another one. */
interface Held {
  readonly epoch: number;
  readonly updates: HeldUpdates;
  readonly rounds: Map<string, number>;
}

/** Slots that get the values of a lost node at a time. */
const storesAtOnce = 32;
const stopMsMax = 3000;
/** A write without a sync is far quicker on a sound disk. A slow disk must not delay reports that another node has synced. */
const ownWriteMsMax = 50;

/** The values that this node has as a backup, or from before its start. It shows them to readers, and stores them if their node is gone. */
export class HeldValues {
  readonly wire: DirectoryWire;
  readonly #context: DirectoryContext;
  readonly #owners: Owners;
  readonly #saved: SavedValues;
  readonly #log: ValueLog;
  /** By the names of the nodes. A node has no more than its outbox takes. */
  readonly #held = new Map<string, Held>();
  /** Of nodes that are gone, and from before a crash of this one, until the records have it. */
  readonly #orphans = new Set<HeldUpdates>();
  readonly #storing = new Set<Promise<unknown>>();
  #isStopped = false;

  constructor(context: DirectoryContext, owners: Owners, saved: SavedValues, log: ValueLog) {
    this.wire = log.wire;
    this.#context = context;
    this.#owners = owners;
    this.#saved = saved;
    this.#log = log;
    log.listNeeded = () => [...this.#orphans, ...Array.from(this.#held.values(), ({ updates }) => updates)];
    void this.#store(saved);
    for (const updates of log.takeFound()) void this.#adopt({ updates });
  }

  /** Resolves when the updates are synced, unless `skipsSync` is set. If the disk fails, it rejects and has them in memory all the same. */
  async hold({ node, epoch, news: updates, stored, round, endsEarlier, skipsSync }: BackupUpdates): Promise<void> {
    // The stop has saved what it had. After this refusal the node chooses another backup.
    if (this.#isStopped) throw new ClusterError('unavailable', `node ${this.#context.self.name} stops`);
    const earlier = this.#held.get(node);
    if (earlier !== undefined && earlier.epoch !== epoch) void this.#adopt(earlier);
    const held: Held =
      earlier?.epoch === epoch ? earlier : { epoch, updates: new HeldUpdates(this.wire), rounds: new Map() };
    this.#held.set(node, held);
    const dropped = stored.filter((name) => drop(held, name));
    held.updates.setEncoded(updates);
    for (const name of updates.names) held.rounds.set(name, round);
    if (endsEarlier) for (const [name, kept] of held.rounds) if (kept < round && drop(held, name)) dropped.push(name);
    // No later change of the members would tell of a node that has gone already.
    if (this.#context.members.get(node) !== epoch) this.onMembersChanged();
    if (updates.names.length + dropped.length === 0) return;
    if (skipsSync !== true) return this.#log.add(held.updates, dropped, updates.bytes);
    const logged = this.#log.add(held.updates, dropped, updates.bytes, 'written');
    // A peer sets `skipsSync` when this disk may hang, so it must not wait. Our own values wait for the write, to survive a crash of the process.
    if (node !== this.#context.self.name) logged.catch((error: unknown) => reportRetry(this.#context, error));
    else await endsInTime(this.#context.clock, ownWriteMsMax, logged);
  }

  activityOf(name: string, marks: DeviceMarks): Activity {
    const wallMs = this.#context.clock.wallMs();
    return this.#all
      .flatMap((waiting) => waiting.get(name) ?? [])
      .filter((update) => judgeOrigin(update, marks, wallMs) === 'present')
      .reduce((sum, { activity = noActivity }) => mergeActivity(sum, activity), noActivity);
  }

  /** The device was removed at this time, in the unit of versions. A node can hear of that late, and have values of the next device with this name. */
  forget(name: string, removed: number): void {
    for (const waiting of this.#all) {
      if ([waiting.get(name) ?? []].flat().every(({ since = 0 }) => since < removed)) waiting.delete(name);
    }
  }

  onMembersChanged(): void {
    for (const [node, held] of this.#held) {
      if (this.#context.members.get(node) === held.epoch) continue;
      this.#held.delete(node);
      void this.#adopt(held);
    }
  }

  /** Stores all that this node holds, for a limited time. When it has left, the others may be too few to store anything. */
  async storeAll(): Promise<void> {
    for (const updates of this.#ofOthers) if (updates.size > 0) void this.#store(updates);
    if (this.#storing.size > 0) await endsInTime(this.#context.clock, stopMsMax, Promise.all(this.#storing));
  }

  /** Saves `own`, and what no other node may have, in the data folder. Never rejects. */
  async stop(own: readonly DirectoryUpdate[]): Promise<void> {
    this.#isStopped = true;
    // A node that still counts as a member may have died.
    const held = [...this.#orphans, ...this.#ofOthers];
    const left = [
      ...held.flatMap((updates) => [...updates.keys()].flatMap((name) => updates.get(name) ?? [])),
      ...own,
    ].filter(({ activity }) => (activity?.values.length ?? 0) > 0);
    const isSaved = left.length === 0 || (await this.#save(left));
    await this.#log.close(!isSaved);
  }

  async #save(left: readonly DirectoryUpdate[]): Promise<boolean> {
    const { logger, count } = this.#context;
    const fields = { devices: left.length };
    try {
      await this.#saved.add(left);
      logger.info('last values of devices wait in the data directory for the next start of this node', fields);
      return true;
    } catch (error) {
      count('dropped');
      logger.warn('this node stops with latest values of devices that it could store nowhere', { ...fields, error });
      return false;
    }
  }

  /** A node that is its own backup has newer values in its outbox. */
  get #ofOthers(): readonly HeldUpdates[] {
    return [...this.#held].flatMap(([node, { updates }]) => (node === this.#context.self.name ? [] : [updates]));
  }

  /** The oldest first, because the later of two values with the same time stays. */
  get #all(): readonly Waiting[] {
    return [this.#saved, ...this.#orphans, ...this.#ofOthers];
  }

  async #adopt({ updates }: Pick<Held, 'updates'>): Promise<void> {
    this.#orphans.add(updates);
    await this.#store(updates);
    if (!this.#isStopped) this.#orphans.delete(updates);
  }

  /** Values merge by their times, so it does no harm if their node has stored them too. */
  async #store(waiting: Waiting): Promise<void> {
    const bySlot = new Map<number, string[]>();
    for (const name of waiting.keys()) {
      const slot = this.#owners.slotOf(name);
      if (bySlot.get(slot)?.push(name) === undefined) bySlot.set(slot, [name]);
    }
    const queue = [...bySlot];
    const storing = Promise.all(Array.from({ length: storesAtOnce }, () => this.#storeFrom(waiting, queue)));
    this.#storing.add(storing);
    await storing;
    this.#storing.delete(storing);
  }

  #onStored(waiting: Waiting, updates: readonly DirectoryUpdate[]): void {
    // A stop may have saved newer values meanwhile, and a node that still runs may have sent some.
    if (this.#isStopped) return;
    for (const one of updates) if (waiting === this.#saved || waiting.get(one.name) === one) waiting.delete(one.name);
  }

  /** A slot that fails goes to the end, so that it holds back no other. */
  async #storeFrom(waiting: Waiting, queue: [slot: number, names: string[]][]): Promise<void> {
    const { throttle, clock } = this.#context;
    for (let next = queue.shift(); next !== undefined && !this.#isStopped; next = queue.shift()) {
      const [slot, names] = next;
      const part = names.slice(0, devicesPerTurn);
      await throttle.awaitTurn(part.length);
      try {
        // A node that still runs may have stored or removed some of them meanwhile.
        const updates = part.flatMap((name) => waiting.get(name) ?? []);
        if (updates.length > 0) await this.#owners.call(slot, 'tell', updates);
        this.#onStored(waiting, updates);
        if (names.length > part.length) queue.push([slot, names.slice(part.length)]);
      } catch (error) {
        reportRetry(this.#context, error);
        queue.push(next);
        await sleep(clock, retryPauseMs(clock, { budget: 'held values', pause: 100 }, error));
      }
    }
  }
}

/** Says whether the log may have the device. It still has one that `forget` has deleted from `updates`. */
function drop({ updates, rounds }: Held, name: string): boolean {
  updates.delete(name);
  return rounds.delete(name);
}
