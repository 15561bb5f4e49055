import { call, defineService } from '../../../../cluster/rpc/contract.js';
import type { RpcManager } from '../../../../cluster/rpc/rpc-manager.js';
import { Pending } from '../../../../base/pending.js';
import { AdaptiveTimeout } from '../../../../base/time/adaptive-timeout.js';
import { sleep, within } from '../../../../base/time/waiting.js';
import type { DegradedNodes } from '../../../../state/placement/api/degraded-nodes.js';
import type { Sinks } from '../../../../state/sinks/api.js';
import { type Activity, mergeActivity, noActivity } from '../activity.js';
import type { DirectoryUpdate } from '../directory-calls.js';
import { type DirectoryContext, reportRetry } from '../directory-context.js';
import { type EncodedUpdates, encodeUpdates } from './held-updates.js';
import type { BackupUpdates, HeldValues } from './held-values.js';
import type { DeviceMarks } from './update-origin.js';
import { devicesPerBatch } from './value-log.js';

/** What the records lack of the devices of this node. */
export interface UnstoredUpdates {
  findUnstored(name: string): DirectoryUpdate | undefined;
}

/** The ways to the other nodes. */
export interface BackupWays {
  readonly rpc: RpcManager;
  readonly durablePublisher: Pick<Sinks, 'withReports'>;
  readonly degraded: Pick<DegradedNodes, 'list'>;
}

const backupContract = defineService('scalebus.device-values', {
  version: '1.0.0',
  methods: {
    /** Earlier releases know only this form. */
    hold: call<BackupUpdates<readonly DirectoryUpdate[]>>(),
    holdEncoded: call<BackupUpdates>(),
    activity: call<DeviceMarks & { readonly name: string }, Activity>(),
  },
});

/** After this time another node is asked, while answers are quick. */
const answerMs = 1000;
/** When no other node is left to ask, a round waits this long for a slow one. A report can wait for two rounds. */
const patienceMs = 10_000;
/** Pause before nodes that have all failed are asked again. */
const retryMs = 100;
/** A node that did not answer is not asked for this time, unless no other one is left. */
const avoidMs = 10_000;

type Changes = Pick<BackupUpdates<readonly DirectoryUpdate[]>, 'news' | 'stored'> & {
  /** Set by the first call that needs it. */
  encoded?: EncodedUpdates;
};

/** The calls of a round to each backup. With `isWhole`, they have all that it must hold. */
interface Batches {
  readonly calls: number;
  readonly isWhole: boolean;
  readonly get: (at: number) => Changes;
}

/** A node that a round gives the values to. */
interface Backup {
  readonly node: string;
  readonly skipsSync: boolean;
}

/** How a round asks one node. */
interface Request extends Backup {
  readonly timeoutMs: number;
}

/**
 * Keeps the newest values of devices on another node until their records have them. That node stands in if this one is lost. Two nodes have them in a
 * log, because a crash can damage the files of one. So an acknowledged report costs a share of one message and of one sync.
 * See docs/decisions/0124-latest-values-in-a-log.md.
 */
export class ValueBackups {
  /** The last round has succeeded, on another node if the cluster has one. */
  hasBackup = false;
  /** What this node has as the backup of others. */
  readonly held: HeldValues;
  readonly #context: DirectoryContext;
  readonly #rpc: RpcManager;
  readonly #durablePublisher: BackupWays['durablePublisher'];
  readonly #degraded: BackupWays['degraded'];
  readonly #client;
  readonly #unstored: UnstoredUpdates;
  readonly #avoidedUntil = new Map<string, number>();
  /** The nodes, with their epochs, that have everything except for `#changed`. */
  #backups: readonly string[] = [];
  /** Those of `#backups` that have also synced it. */
  #synced: readonly string[] = [];
  /** The nodes that may hold something, by their names with epochs. Old updates must not stay there: they would bring removed devices back. */
  readonly #asked = new Map<string, string>();
  #round = 0;
  /** A new backup must get all values, which only adds load if the whole cluster is slow. */
  readonly #timeout: AdaptiveTimeout;
  #isRetryPlanned = false;
  /** The devices that the backups hold. */
  readonly #sent = new Set<string>();
  #changed = new Set<string>();
  #next: Pending<boolean> | undefined;
  /** All that waits for the next round may linger. */
  #lingers = false;
  /** The time of the next round has come. */
  #isDue = false;
  #isSending = false;
  #isStopped = false;

  constructor(context: DirectoryContext, ways: BackupWays, held: HeldValues, unstored: UnstoredUpdates) {
    const { rpc, durablePublisher, degraded } = ways;
    this.#context = context;
    this.#timeout = new AdaptiveTimeout(context.clock, answerMs);
    this.#rpc = rpc;
    this.#durablePublisher = durablePublisher;
    this.#degraded = degraded;
    this.#client = rpc.client(backupContract);
    this.held = held;
    this.#unstored = unstored;
    rpc.register(
      backupContract,
      {
        // An earlier release gives up after a second and has no log of its own, so it must not wait for this disk.
        hold: (given) => held.hold({ ...given, news: encodeUpdates(held.wire, given.news), skipsSync: true }),
        holdEncoded: (given) => held.hold(given),
        activity: (asked) => held.activityOf(asked.name, asked),
      },
      { id: 'node' },
    );
  }

  /** Resolves with true when the present values of a device survive this node and a power cut, and with false if no backup has answered. */
  cover(name: string, lingers = false): Promise<boolean> {
    this.#changed.add(name);
    return this.#plan(lingers);
  }

  /** The record of a device has everything, or it is gone. */
  release(name: string, lingers = false): void {
    if (this.#sent.has(name) || this.#isSending) void this.cover(name, lingers);
  }

  onMembersChanged(): void {
    this.held.onMembersChanged();
    if (this.#sent.size > 0) void this.#plan();
  }

  /** The values of a device that any backup has, also this node. `silent` is not asked. Never rejects. */
  async findActivity(name: string, { removed, entryRevision }: DeviceMarks, silent?: string): Promise<Activity> {
    const question = { name, removed, entryRevision };
    const own = this.held.activityOf(name, question);
    const asked = this.#rpc
      .instances(backupContract)
      .filter(
        ({ node, service }) => node !== this.#context.self.name && node !== silent && 'activity' in service.methods,
      )
      .map(({ node }) =>
        this.#client.activity(question, { node, timeoutMs: answerMs }).catch((error: unknown) => {
          reportRetry(this.#context, error);
          return noActivity;
        }),
      );
    return (await Promise.all(asked)).reduce((sum, one) => mergeActivity(sum, one), own);
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** The values leave with their reports, so they need no write of their own. */
  #plan(lingers = false): Promise<boolean> {
    if (this.#next === undefined || (this.#lingers && !lingers)) {
      this.#next ??= new Pending();
      this.#lingers = lingers;
      this.#durablePublisher.withReports(this.#onDue, lingers);
    }
    return this.#next.promise;
  }

  readonly #onDue = (): void => {
    // A lingering round may have left earlier, with a report that was in a hurry.
    this.#isDue = this.#next !== undefined;
    if (!this.#isSending) void this.#sendAll();
  };

  /** One round at a time. The reports that come meanwhile share the next one. */
  async #sendAll(): Promise<void> {
    this.#isSending = true;
    for (let round = this.#next; round !== undefined; round = this.#next) {
      if (!this.#isDue) break;
      const names = this.#changed;
      this.#isDue = false;
      this.#next = undefined;
      this.#changed = new Set();
      const isCovered = await this.#send(names);
      round.resolve(isCovered);
      if (isCovered) this.#dismissOthers();
      else this.#retrySoon();
    }
    this.#isSending = false;
  }

  /** A failed round disconnects the devices whose reports wait for it, so a stall of the only other node must not fail it. */
  async #send(changed: ReadonlySet<string>): Promise<boolean> {
    const { clock } = this.#context;
    const beganMs = clock.now();
    const untilMs = beganMs + patienceMs;
    const hasOthers = this.#listOthers().length > 0;
    const firstMs = hasOthers ? this.#timeout.at(beganMs) : patienceMs;
    for (let timeoutMs = firstMs; !this.#isStopped; timeoutMs *= 2) {
      const leftMs = untilMs - clock.now();
      // A node that the others have left meanwhile may be partitioned.
      if (leftMs <= 0 || (hasOthers && this.#listOthers().length === 0)) break;
      if (await this.#sendToAny(changed, Math.min(timeoutMs, leftMs))) return true;
      await sleep(clock, retryMs);
    }
    return false;
  }

  /** Asks each node at most once. */
  async #sendToAny(changed: ReadonlySet<string>, timeoutMs: number): Promise<boolean> {
    const { self, members } = this.#context;
    const failed = new Set<string>();
    while (!this.#isStopped) {
      const requests = this.#choose(failed).map(({ node, skipsSync }) => ({ node, skipsSync, timeoutMs }));
      const nodes = requests.map(({ node }) => node);
      this.#round += 1;
      if (nodes.length === 0) break;
      const backups = nodes.map((node) => this.#nameOf(node));
      const isNew = requests.some(
        ({ node, skipsSync }) => !(skipsSync ? this.#backups : this.#synced).includes(this.#nameOf(node)),
      );
      const names = [...(isNew ? new Set([...this.#sent, ...changed]) : changed)];
      const calls = Math.max(Math.ceil(names.length / devicesPerBatch), isNew ? 1 : 0);
      const collect = (at: number): Changes =>
        this.#collect(names.slice(at * devicesPerBatch, (at + 1) * devicesPerBatch));
      // The first calls to all backups begin together, and most rounds have no other. So these share their work.
      let first: Changes | undefined;
      const batches = { calls, isWhole: isNew, get: (at: number) => (at === 0 ? (first ??= collect(0)) : collect(at)) };
      const answered = await Promise.all(requests.map((request) => this.#sendTo(request, batches)));
      const isCovered = !answered.includes(false);
      this.#backups = backups.filter((_, at) => answered[at]);
      this.#synced = backups.filter((_, at) => answered[at] === true && requests[at]?.skipsSync === false);
      this.hasBackup = isCovered && (nodes[0] !== self.name || members.size <= 1);
      if (isCovered) return true;
      for (const node of nodes.filter((_, at) => !answered[at])) failed.add(node);
    }
    return false;
  }

  /** Tells the nodes that are no backups any more to forget what they hold. No report waits for that. */
  #dismissOthers(): void {
    for (const [name, node] of this.#asked) {
      if (this.#backups.includes(name)) continue;
      this.#asked.delete(name);
      if (this.#context.members.has(node) && name === this.#nameOf(node)) void this.#dismiss(name, node);
    }
  }

  async #dismiss(name: string, node: string): Promise<void> {
    try {
      await this.#call({ node, skipsSync: true, timeoutMs: answerMs }, { news: [], stored: [] }, true);
    } catch (error) {
      reportRetry(this.#context, error);
      this.#asked.set(name, node);
      this.#retrySoon();
    }
  }

  #retrySoon(): void {
    if (this.#isRetryPlanned || this.#isStopped) return;
    this.#isRetryPlanned = true;
    void sleep(this.#context.clock, answerMs).then(() => {
      this.#isRetryPlanned = false;
      return this.#plan();
    });
  }

  #nameOf(node: string): string {
    return `${node} ${this.#context.members.get(node)}`;
  }

  #call({ node, skipsSync, timeoutMs }: Request, updates: Changes, endsEarlier: boolean): Promise<void> {
    const { self, clock } = this.#context;
    const { news, stored } = updates;
    const given = { node: self.name, epoch: self.epoch, news, stored, round: this.#round, endsEarlier, skipsSync };
    const isEarlier = this.#rpc
      .instances(backupContract)
      .some((one) => one.node === node && !('holdEncoded' in one.service.methods));
    if (isEarlier) return this.#client.hold(given, { node, timeoutMs });
    const encoded = { ...given, news: (updates.encoded ??= encodeUpdates(this.held.wire, news)) };
    if (node !== self.name) return this.#client.holdEncoded(encoded, { node, timeoutMs });
    return within(clock, timeoutMs, this.held.hold(encoded), 'no sync of latest values');
  }

  async #sendTo(request: Request, { calls, isWhole, get }: Batches): Promise<boolean> {
    const { clock } = this.#context;
    const { node, skipsSync } = request;
    this.#asked.set(this.#nameOf(node), node);
    try {
      for (let at = 1; at <= calls; at += 1) {
        const updates = get(at - 1);
        const sentMs = clock.now();
        await this.#call(request, updates, isWhole && at === calls);
        this.#timeout.answered(sentMs);
      }
      if (!skipsSync) this.#avoidedUntil.delete(node);
      return true;
    } catch (error) {
      reportRetry(this.#context, error);
      this.#avoidedUntil.set(node, clock.now() + avoidMs);
      return false;
    }
  }

  #collect(names: readonly string[]): Changes {
    const updates: DirectoryUpdate[] = [];
    const stored: string[] = [];
    for (const name of names) {
      const found = this.#unstored.findUnstored(name);
      if (found === undefined) {
        stored.push(name);
        this.#sent.delete(name);
      } else {
        updates.push(found);
        this.#sent.add(name);
      }
    }
    return { news: updates, stored };
  }

  #listOthers(): readonly string[] {
    return this.#rpc.instances(backupContract).flatMap(({ node }) => (node === this.#context.self.name ? [] : [node]));
  }

  /**
   * The next nodes by name, and degraded ones last. Two of five nodes may fail at once, and then two backups are needed. If these have fewer than
   * two sound disks, the disk of this node is added, or else that of another peer. A round waits for a disk that is not sound only if it has no other.
   */
  #choose(failed: ReadonlySet<string>): readonly Backup[] {
    const { self, clock } = this.#context;
    const others = this.#listOthers();
    if (others.length === 0) return failed.size === 0 ? [{ node: self.name, skipsSync: false }] : [];
    const degraded = this.#degraded.list();
    const rank = (node: string): number =>
      ((this.#avoidedUntil.get(node) ?? 0) > clock.now() ? 4 : 0) +
      (degraded.includes(node) ? 2 : 0) +
      (node < self.name ? 1 : 0);
    const ranked = others
      .filter((node) => !failed.has(node))
      .toSorted((one, other) => rank(one) - rank(other) || (one < other ? -1 : 1));
    if (ranked.length === 0) return [];
    const needed = ranked.slice(0, others.length >= 3 ? 2 : 1);
    const disks = [...needed, self.name, ...ranked.slice(needed.length)]
      .filter((node) => rank(node) < 2 && !failed.has(node))
      .slice(0, 2);
    // Beside a synced copy, the log of this node is only written: a second sync for each batch would add a fifth to all syncs.
    const synced = disks.filter((node, at) => at === 0 || node !== self.name);
    return Array.from(new Set([...needed, ...disks]), (node) => ({
      node,
      skipsSync: synced.length > 0 && !synced.includes(node),
    }));
  }
}
