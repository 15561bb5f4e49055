import { ClusterError } from '../../../../base/errors.ts';
import { retryPauseMs } from '../../../../base/time/retry.ts';
import { endsInTime, type Listen, sleep, waitFor } from '../../../../base/time/waiting.ts';
import { type Activity, mergeActivity, noActivity } from '../activity.ts';
import type { DirectoryWire } from '../device-record.ts';
import type { DirectoryUpdate, Owners } from '../directory-calls.ts';
import { type DirectoryContext, reportRetry } from '../directory-context.ts';
import { devicesPerTurn } from '../directory-budget.ts';
import { type EncodedUpdates, HeldUpdates } from './held-updates.ts';
import { type DeviceMarks, judgeOrigin } from './update-origin.ts';
import type { SavedValues } from './saved-values.ts';
import type { ValueLog } from './value-log.ts';

/** A message from a node to its backup. */
export interface BackupUpdates {
  readonly node: string;
  readonly epoch: number;
  /** The new updates. Each replaces the earlier one of its device. */
  readonly news: EncodedUpdates;
  /** Devices whose records are now up to date, so that the backup can drop them. */
  readonly stored: readonly string[];
  /** Increases with each attempt of the sender. */
  readonly round: number;
  /** True if all updates from earlier rounds can be dropped. */
  readonly endsEarlier: boolean;
  /** True if the response need not wait for a disk sync. */
  readonly skipsSync: boolean;
}

/** Updates that may still be missing from their records, by device name. */
interface PendingUpdates {
  keys(): Iterable<string>;
  get(name: string): DirectoryUpdate | readonly DirectoryUpdate[] | undefined;
  delete(name: string): void;
}

/** The updates that this node holds as the backup of one node. */
interface NodeBackup {
  readonly epoch: number;
  readonly updates: HeldUpdates;
  /** For each device, the sender's round in which its update arrived. */
  readonly rounds: Map<string, number>;
}

/**
 * Number of slots, the partitions of the device records, to which the values of a lost node are written concurrently.
 */
const concurrentSlotWritesMax = 32;
/** Time limit of `storeAll`. */
const stopMsMax = 3000;
/**
 * Maximum wait for the log write when this node backs up its own values without a disk sync. A healthy disk is far
 * quicker. A slow one must not delay reports that another node has already synced.
 */
const ownWriteMsMax = 50;

/**
 * The receiving side of `ValueBackups`. A report is acknowledged before its values are written to the device's
 * directory record, so the node that has received it first sends them to a backup node. This class has the latest
 * values that this node holds as such a backup, or has recovered from before its start. It serves them to readers, and
 * writes them to their records if their sender is gone.
 *
 * The updates of a sender are in `#backupsByNode` while it is a member with the same epoch, a number that changes when
 * a node restarts. After that they are orphans: this node adopts them, and retries until their records have them.
 *
 * Two places on disk protect the updates. Every change goes to the `ValueLog`, whose contents become orphans after a
 * crash. On a clean stop, what is left goes to `SavedValues`.
 */
export class HeldValues {
  readonly wire: DirectoryWire;
  readonly #context: DirectoryContext;
  readonly #owners: Owners;
  readonly #saved: SavedValues;
  readonly #log: ValueLog;
  /** Backups by node name. Each is bounded, because its sender limits how many updates it has pending. */
  readonly #backupsByNode = new Map<string, NodeBackup>();
  /** Updates of nodes that are gone, and from before a crash of this node, until their records have them. */
  readonly #orphans = new Set<HeldUpdates>();
  readonly #runningWrites = new Set<Promise<unknown>>();
  #isStopped = false;

  constructor(context: DirectoryContext, owners: Owners, saved: SavedValues, log: ValueLog) {
    this.wire = log.wire;
    this.#context = context;
    this.#owners = owners;
    this.#saved = saved;
    this.#log = log;
    log.listNeeded = () => [...this.#orphans, ...Array.from(this.#backupsByNode.values(), ({ updates }) => updates)];
    void this.#writeToRecords(saved);
    for (const updates of log.takeRecovered()) void this.#adopt({ updates });
  }

  /**
   * Holds the updates of a node. Resolves when they are synced to disk, unless `skipsSync` is set. If the disk fails it
   * rejects, but still holds them in memory.
   */
  async hold({
    node,
    epoch,
    news: updates,
    stored: storedNames,
    round,
    endsEarlier,
    skipsSync,
  }: BackupUpdates): Promise<void> {
    // Nothing more can be saved after the stop. This refusal makes the sender choose another backup.
    if (this.#isStopped) throw new ClusterError('unavailable', `node ${this.#context.self.name} stops`);
    const existing = this.#backupsByNode.get(node);
    if (existing !== undefined && existing.epoch !== epoch) void this.#adopt(existing);
    const held: NodeBackup =
      existing?.epoch === epoch ? existing : { epoch, updates: new HeldUpdates(this.wire), rounds: new Map() };
    this.#backupsByNode.set(node, held);
    const dropped = storedNames.filter((name) => drop(held, name));
    held.updates.setEncoded(updates);
    for (const name of updates.names) held.rounds.set(name, round);
    if (endsEarlier) {
      for (const [name, updateRound] of held.rounds) if (updateRound < round && drop(held, name)) dropped.push(name);
    }
    // If the sender is already gone, no later membership change would trigger the adoption of its updates.
    if (this.#context.members.get(node) !== epoch) this.onMembersChanged();
    if (updates.names.length + dropped.length === 0) return;
    if (!skipsSync) {
      await this.#log.add(held.updates, dropped, updates.bytes);
      return;
    }
    const logged = this.#log.add(held.updates, dropped, updates.bytes, 'written');
    // With `skipsSync`, a peer does not wait for this node's disk at all, because it suspects that the disk hangs. If
    // this node is its own backup, it waits briefly for the unsynced write, so that the values survive a crash of the
    // process.
    if (node !== this.#context.self.name) logged.catch((error: unknown) => reportRetry(this.#context, error));
    else await endsInTime(this.#context.clock, ownWriteMsMax, logged);
  }

  /**
   * Merges the values that this node has for a device. A name can be reused after its device was removed.
   * `removalInfo`, which come from the device's record, serve to exclude the values of such an earlier device.
   */
  activityOf(name: string, removalInfo: DeviceMarks): Activity {
    const wallMs = this.#context.clock.wallMs();
    return this.#allSources
      .flatMap((source) => source.get(name) ?? [])
      .filter((update) => judgeOrigin(update, removalInfo, wallMs) === 'present')
      .reduce((sum, { activity = noActivity }) => mergeActivity(sum, activity), noActivity);
  }

  /**
   * Drops the values of a device that was removed at `removed`, in microseconds. Newer values are retained: a node can
   * learn of a removal late, and already hold values of a new device with the same name.
   */
  forget(name: string, removed: number): void {
    for (const source of this.#allSources) {
      // `since` is a time at which the device of the update is known to have existed.
      if ([source.get(name) ?? []].flat().every(({ since = 0 }) => since < removed)) source.delete(name);
    }
  }

  onMembersChanged(): void {
    for (const [node, held] of this.#backupsByNode) {
      if (this.#context.members.get(node) === held.epoch) continue;
      this.#backupsByNode.delete(node);
      void this.#adopt(held);
    }
  }

  /** Lists the other nodes whose values this node holds. */
  listSenders(): readonly Pick<BackupUpdates, 'node' | 'epoch'>[] {
    return [...this.#backupsByNode].flatMap(([node, { epoch, updates }]) =>
      node === this.#context.self.name || updates.size === 0 ? [] : [{ node, epoch }],
    );
  }

  /**
   * Called before this node leaves the cluster. Writes everything that it holds to the records, for a limited time,
   * because afterwards the remaining nodes may be too few to store anything. The wait also ends when `giveUp` fires.
   */
  async storeAll(giveUp: Listen): Promise<void> {
    for (const updates of this.#updatesOfOtherNodes) if (updates.size > 0) void this.#writeToRecords(updates);
    if (this.#runningWrites.size > 0) {
      const written = Promise.all(this.#runningWrites);
      await waitFor(this.#context.clock, stopMsMax, (end) => void written.then(end), giveUp);
    }
  }

  /** Saves `localUpdates`, and the values that possibly no other node has, in the data directory. Never rejects. */
  async stop(localUpdates: readonly DirectoryUpdate[]): Promise<void> {
    this.#isStopped = true;
    // Include the updates of current members, because a node that still counts as a member may have died.
    const held = [...this.#orphans, ...this.#updatesOfOtherNodes];
    const unsaved = [
      ...held.flatMap((updates) => [...updates.keys()].flatMap((name) => updates.get(name) ?? [])),
      ...localUpdates,
    ].filter(({ activity }) => (activity?.values.length ?? 0) > 0);
    const isSaved = unsaved.length === 0 || (await this.#save(unsaved));
    await this.#log.close(!isSaved);
  }

  async #save(unsaved: readonly DirectoryUpdate[]): Promise<boolean> {
    const { logger, count } = this.#context;
    const fields = { devices: unsaved.length };
    try {
      await this.#saved.add(unsaved);
      logger.info('last values of devices wait in the data directory for the next start of this node', fields);
      return true;
    } catch (error) {
      count('dropped');
      logger.warn('this node stops with latest values of devices that it could store nowhere', { ...fields, error });
      return false;
    }
  }

  /**
   * The updates held for other nodes. This node can also be its own backup, but those updates are omitted, because it
   * has newer ones in its queue of pending record writes.
   */
  get #updatesOfOtherNodes(): readonly HeldUpdates[] {
    return [...this.#backupsByNode].flatMap(([node, { updates }]) =>
      node === this.#context.self.name ? [] : [updates],
    );
  }

  /** All sources of updates, oldest first, because the later of two values with the same timestamp wins a merge. */
  get #allSources(): readonly PendingUpdates[] {
    return [this.#saved, ...this.#orphans, ...this.#updatesOfOtherNodes];
  }

  /** Makes updates orphans, and writes them to their records on behalf of their node. */
  async #adopt({ updates }: Pick<NodeBackup, 'updates'>): Promise<void> {
    this.#orphans.add(updates);
    await this.#writeToRecords(updates);
    if (!this.#isStopped) this.#orphans.delete(updates);
  }

  /**
   * Writes updates to their records. Values are merged by time, so it is harmless if their own node has stored them
   * too.
   */
  async #writeToRecords(source: PendingUpdates): Promise<void> {
    const bySlot = new Map<number, string[]>();
    for (const name of source.keys()) {
      const slot = this.#owners.slotOf(name);
      if (bySlot.get(slot)?.push(name) === undefined) bySlot.set(slot, [name]);
    }
    const queue = [...bySlot];
    const storing = Promise.all(
      Array.from({ length: concurrentSlotWritesMax }, () => this.#writeQueuedSlots(source, queue)),
    );
    this.#runningWrites.add(storing);
    await storing;
    this.#runningWrites.delete(storing);
  }

  #onStored(source: PendingUpdates, updates: readonly DirectoryUpdate[]): void {
    // Do not delete newer values, which a stop may have saved in the meantime, or a running node may have sent.
    if (this.#isStopped) return;
    for (const one of updates) if (source === this.#saved || source.get(one.name) === one) source.delete(one.name);
  }

  /** Works through the queue of slots. A slot that fails moves to the end, so that it blocks no other. */
  async #writeQueuedSlots(source: PendingUpdates, queue: [slot: number, names: string[]][]): Promise<void> {
    const { throttle, clock } = this.#context;
    for (let next = queue.shift(); next !== undefined && !this.#isStopped; next = queue.shift()) {
      const [slot, names] = next;
      const part = names.slice(0, devicesPerTurn);
      await throttle.awaitTurn(part.length);
      try {
        // A node that is still running may have stored or removed some of these updates in the meantime.
        const updates = part.flatMap((name) => source.get(name) ?? []);
        // `tell` applies the updates on the node that owns the slot.
        if (updates.length > 0) await this.#owners.call(slot, 'tell', updates);
        this.#onStored(source, updates);
        if (names.length > part.length) queue.push([slot, names.slice(part.length)]);
      } catch (error) {
        reportRetry(this.#context, error);
        queue.push(next);
        await sleep(clock, retryPauseMs(clock, { budget: 'held values', pause: 100 }, error));
      }
    }
  }
}

/**
 * Drops the update of a device. Returns true if the log on disk may still have it, so that the drop must be logged too.
 * `updates` cannot tell that, because `forget` deletes from it without logging, but `rounds` still has the name then.
 */
function drop({ updates, rounds }: NodeBackup, name: string): boolean {
  updates.delete(name);
  return rounds.delete(name);
}
