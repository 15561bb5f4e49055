import { findAddress } from '../../../../base/address.ts';
import type { Membership } from '../../../../cluster/membership/api.ts';
import { call, defineService } from '../../../../cluster/rpc/contract.ts';
import type { RpcManager } from '../../../../cluster/rpc/rpc-manager.ts';
import { Pending } from '../../../../base/pending.ts';
import { AdaptiveTimeout } from '../../../../base/time/adaptive-timeout.ts';
import { endsInTime, type Listen, sleep, within } from '../../../../base/time/waiting.ts';
import type { ZoneOf } from '../../../../host/zones.ts';
import type { DegradedNodes } from '../../../../state/placement/api/degraded-nodes.ts';
import type { Sinks } from '../../../../state/sinks/api.ts';
import { type Activity, mergeActivity, noActivity } from '../activity.ts';
import type { DirectoryWire } from '../device-record.ts';
import type { DirectoryUpdate } from '../directory-calls.ts';
import { type DirectoryContext, reportRetry } from '../directory-context.ts';
import { type BackupOrder, type NodeLocation, orderBackups } from './backup-order.ts';
import { type EncodedUpdates, encodeUpdates } from './held-updates.ts';
import type { BackupUpdates, HeldValues } from './held-values.ts';
import type { DeviceMarks } from './update-origin.ts';
import { devicesPerBatch } from './value-log.ts';

/** Provides the updates of this node's devices that their records do not have yet. */
export interface UnstoredUpdates {
  findUnstored(name: string): DirectoryUpdate | undefined;
}

/**
 * Access to the other nodes. `withReports` runs a callback when this node next sends a batch of reports, and `degraded`
 * lists the nodes that have a slow disk or were just partitioned.
 */
export interface BackupDeps {
  readonly rpc: RpcManager;
  readonly wire: DirectoryWire;
  readonly durablePublisher: Pick<Sinks, 'withReports' | 'isDurable'>;
  readonly degraded: Pick<DegradedNodes, 'list'>;
  readonly membership: Pick<Membership, 'findMember'>;
  readonly zoneOf: ZoneOf;
  /** True if this node has a data directory, and the cluster keeps more than one replica. */
  readonly hasReplicas: boolean;
  /** Whether all nodes of the directory read values from the backups. */
  readonly allReadBackups: () => boolean;
}

/** The service through which a node with a data directory holds the latest values of other nodes. */
export const backupContract = defineService('scalebus.device-values', {
  version: '1.0.0',
  methods: {
    holdEncoded: call<BackupUpdates>(),
    activity: call<DeviceMarks & { readonly name: string }, Activity>(),
    /**
     * Called by a backup that stops, with its name. Responds with the number of an attempt in which other nodes have
     * received all values, or with `undefined` if the caller is still needed.
     */
    replace: call<string, number | undefined>(),
  },
});

/** The part of `backupContract` that a node without a data directory serves. */
const senderContract = defineService('scalebus.device-value-sender', {
  version: '1.0.0',
  methods: { replace: backupContract.methods.replace },
});

/** Initial timeout after which another node is tried. It adapts when responses are slow. */
const responseTimeoutMs = 1000;
/**
 * Total time for which a round waits for a slow node when there is no other to try. A report that arrives during a
 * round waits for that one and for the next, so it can take twice as long.
 */
const roundTimeoutMs = 10_000;
/** Delay before retrying when all nodes have failed. */
const retryMs = 100;
/** A node that failed to respond is avoided for this long, unless there is no other. */
const avoidMs = 10_000;
/** Time for which the order of the backups is cached, unless the nodes change. Their zones can become known later. */
const orderCacheMs = 1000;

/**
 * The content of one call: the new updates, and the names of the devices whose records are now up to date, so that the
 * backup can drop them.
 */
interface Changes extends Pick<BackupUpdates, 'stored'> {
  readonly news: readonly DirectoryUpdate[];
  /** Cached encoding of `news`, set by the first call that needs it. */
  encoded?: EncodedUpdates;
}

/**
 * The calls that a round makes to each backup: their number, and `get`, which returns the content of one by its index.
 * With `hasAllValues`, they contain everything that the backup must hold, and not only the changes.
 */
interface Batches {
  readonly calls: number;
  readonly hasAllValues: boolean;
  readonly get: (at: number) => Changes;
}

/** The order of the possible backups, and whether all nodes of the directory read from backups. */
interface CachedOrder extends BackupOrder {
  readonly allReadBackups: boolean;
  readonly untilMs: number;
}

/** A node to which a round sends the values. With `skipsSync`, it responds without waiting for its disk. */
interface Backup {
  readonly node: string;
  readonly skipsSync: boolean;
}

/** The parameters of a round's calls to one node. */
interface Request extends Backup {
  readonly timeoutMs: number;
}

/**
 * Lets a report be acknowledged before its values are written to the device's directory record. It replicates the
 * newest values of this node's devices to backup nodes until the records have them, and a backup writes them to the
 * records if this node is lost. The values are logged on the disks of two nodes, because a crash can corrupt the files
 * of one. Many reports share each message and each disk sync. See docs/decisions/0124-latest-values-in-a-log.md.
 * Only nodes with a data directory are backups. A node without one sends its values in the same way (decision 195).
 *
 * The outbox, which buffers the writes to the records, calls `replicate` for each report. Changes are sent in rounds: a
 * round is scheduled (`#nextRoundResult`), becomes due with the node's next batch of reports (`#isDue`), and is then
 * sent (`#isSending`). If a backup fails, the round makes another attempt with other nodes.
 *
 * Invariants:
 * - Only one round runs at a time.
 * - A node that was not a backup in the previous round receives all values, not only the changes.
 * - A node that is no longer a backup is told to drop what it holds.
 */
export class ValueBackups {
  /** True if the last round has succeeded, on another node if the cluster has one. */
  hasBackup = false;
  /**
   * True if the values may stay out of their records until the next checkpoint. That needs a backup in another zone or
   * on another host if the cluster has one, no degraded node, and that all nodes read from the backups.
   */
  canAwaitCheckpoint = false;
  /** The values that this node holds as a backup. `undefined` without a data directory. */
  readonly held: HeldValues | undefined;
  readonly #wire: DirectoryWire;
  readonly #hasReplicas: boolean;
  readonly #context: DirectoryContext;
  readonly #rpc: RpcManager;
  readonly #durablePublisher: BackupDeps['durablePublisher'];
  readonly #degraded: BackupDeps['degraded'];
  readonly #locate: (name: string) => NodeLocation;
  readonly #allReadBackups: () => boolean;
  readonly #client;
  readonly #unstored: UnstoredUpdates;
  readonly #avoidedUntil = new Map<string, number>();
  /** The epochs of the members that have announced their stop, by name. They are backups only if there is no other. */
  readonly #stoppingNodes = new Map<string, number | undefined>();
  #cachedOrder: CachedOrder | undefined;
  /**
   * The current backups, each as its name and epoch, which identifies one run of a node. They have everything except
   * `#changed`.
   */
  #currentBackups: readonly string[] = [];
  /** The members of `#currentBackups` that have also synced everything to disk. */
  #synced: readonly string[] = [];
  /**
   * The nodes that may hold updates, keyed by name and epoch. Stale updates must not stay there, because they would
   * bring removed devices back.
   */
  readonly #possibleBackups = new Map<string, string>();
  /** Numbers the attempts, so that a backup can tell new updates from those of earlier attempts. */
  #attempt = 0;
  /**
   * Timeout before another node is tried. It grows when responses are slow: a new backup must be sent all values, so
   * switching backups would make things worse if the whole cluster is overloaded.
   */
  readonly #timeout: AdaptiveTimeout;
  #isRetryPlanned = false;
  /** The devices whose updates the backups hold. */
  readonly #backedUpDevices = new Set<string>();
  /** The devices that have changed since the last round began. */
  #changed = new Set<string>();
  /** The result of the next round, if one is scheduled. */
  #nextRoundResult: Pending<boolean> | undefined;
  /** True if nothing that waits for the next round is urgent, so that the round may wait for a larger batch. */
  #mayLinger = false;
  /** True if the next round is due. */
  #isDue = false;
  #isSending = false;
  #isStopped = false;

  constructor(context: DirectoryContext, deps: BackupDeps, held: HeldValues | undefined, unstored: UnstoredUpdates) {
    const { rpc, durablePublisher, degraded, membership, zoneOf } = deps;
    this.#context = context;
    this.#timeout = new AdaptiveTimeout(context.clock, responseTimeoutMs);
    this.#rpc = rpc;
    this.#wire = deps.wire;
    this.#hasReplicas = deps.hasReplicas;
    this.#durablePublisher = durablePublisher;
    this.#degraded = degraded;
    this.#locate = (name) => ({
      name,
      zone: zoneOf(name),
      host: findAddress(membership.findMember(name)?.address ?? '')?.host,
    });
    this.#allReadBackups = deps.allReadBackups;
    this.#client = rpc.client(backupContract);
    this.held = held;
    this.#unstored = unstored;
    // A backup that stops calls `replace`, so a node without a data directory serves that under another name.
    if (held === undefined) rpc.register(senderContract, { replace: (node) => this.#replace(node) }, { id: 'node' });
    else {
      rpc.register(
        backupContract,
        {
          holdEncoded: (message) => held.hold(message),
          activity: (requested) => held.activityOf(requested.name, requested),
          replace: (node) => this.#replace(node),
        },
        { id: 'node' },
      );
    }
  }

  /** False in a cluster without data directories, where no report waits for a backup. */
  get isNeeded(): boolean {
    return this.#durablePublisher.isDurable;
  }

  /**
   * Replicates the current values of a device. Resolves with true once they would survive the loss of this node and a
   * power cut, and with false if no backup has responded. With `lingers`, they may wait for a larger batch.
   */
  replicate(name: string, lingers = false): Promise<boolean> {
    this.#changed.add(name);
    return this.#scheduleRound(lingers);
  }

  /** Lets the backups drop a device, because its record is up to date or the device is gone. */
  release(name: string, lingers = false): void {
    if (this.#backedUpDevices.has(name) || this.#isSending) void this.replicate(name, lingers);
  }

  onMembersChanged(): void {
    this.held?.onMembersChanged();
    for (const [node, epoch] of this.#stoppingNodes) {
      if (this.#context.members.get(node) !== epoch) this.#stoppingNodes.delete(node);
    }
    if (this.#backedUpDevices.size > 0) void this.#scheduleRound();
  }

  /**
   * Merges the values of a device from all backups, including this node. The node `skippedNode` is not queried. Never
   * rejects.
   */
  async findActivity(name: string, { removed, entryRevision }: DeviceMarks, skippedNode?: string): Promise<Activity> {
    const query = { name, removed, entryRevision };
    const localActivity = this.held?.activityOf(name, query) ?? noActivity;
    const responses = this.#rpc
      .instances(backupContract)
      .filter(({ node }) => node !== this.#context.self.name && node !== skippedNode)
      .map(({ node }) =>
        this.#client.activity(query, { node, timeoutMs: responseTimeoutMs }).catch((error: unknown) => {
          reportRetry(this.#context, error);
          return noActivity;
        }),
      );
    return (await Promise.all(responses)).reduce((sum, one) => mergeActivity(sum, one), localActivity);
  }

  /**
   * Called before this node leaves the cluster. The nodes whose values it holds move them to other backups, which is
   * far cheaper than writing them to the records. Only what is left after that is written. Never rejects.
   */
  async handOver(giveUp: Listen): Promise<void> {
    const { held } = this;
    if (held === undefined) return;
    await Promise.all(held.listSenders().map((sender) => this.#requestReplacement(held, sender)));
    await held.storeAll(giveUp);
  }

  /** Sends a last round, so that the backups do not write values again that this node has stored during its stop. */
  async stop(): Promise<void> {
    if (this.#backedUpDevices.size > 0) await endsInTime(this.#context.clock, responseTimeoutMs, this.#scheduleRound());
    this.#isStopped = true;
  }

  async #requestReplacement(held: HeldValues, { node, epoch }: Pick<BackupUpdates, 'node' | 'epoch'>): Promise<void> {
    const { self, members } = this.#context;
    const contract = [backupContract, senderContract].find(({ name }) =>
      this.#rpc.instances(name).some((instance) => instance.node === node),
    );
    if (contract === undefined) return;
    const client = contract === backupContract ? this.#client : this.#rpc.client(senderContract);
    try {
      const round = await client.replace(self.name, { node, timeoutMs: responseTimeoutMs });
      // A node that has restarted in the meantime knows nothing of the values of its earlier run.
      if (round === undefined || members.get(node) !== epoch) return;
      const news = encodeUpdates(this.#wire, []);
      await held.hold({ node, epoch, news, stored: [], round, endsEarlier: true, skipsSync: true });
    } catch (error) {
      reportRetry(this.#context, error);
    }
  }

  async #replace(node: string): Promise<number | undefined> {
    this.#stoppingNodes.set(node, this.#context.members.get(node));
    const isReplicated = await this.#scheduleRound();
    const isReplaced = isReplicated && this.hasBackup && !this.#currentBackups.includes(this.#toNameAndEpoch(node));
    return isReplaced ? this.#attempt : undefined;
  }

  /** Schedules the next round. It is sent with the node's reports, so that it needs no network write of its own. */
  #scheduleRound(lingers = false): Promise<boolean> {
    if (this.#nextRoundResult === undefined || (this.#mayLinger && !lingers)) {
      this.#nextRoundResult ??= new Pending();
      this.#mayLinger = lingers;
      this.#durablePublisher.withReports(this.#onDue, lingers);
    }
    return this.#nextRoundResult.promise;
  }

  readonly #onDue = (): void => {
    // It is possible that no round is scheduled. A round that was waiting for a larger batch may already have been sent
    // with an urgent report, and its original callback still fires.
    this.#isDue = this.#nextRoundResult !== undefined;
    if (!this.#isSending) void this.#sendAll();
  };

  /** Sends the due rounds, one at a time. Reports that arrive in the meantime share the next round. */
  async #sendAll(): Promise<void> {
    this.#isSending = true;
    for (let round = this.#nextRoundResult; round !== undefined; round = this.#nextRoundResult) {
      if (!this.#isDue) break;
      const names = this.#changed;
      this.#isDue = false;
      this.#nextRoundResult = undefined;
      this.#changed = new Set();
      const isReplicated = await this.#send(names);
      round.resolve(isReplicated);
      if (isReplicated) this.#dismissOthers();
      else this.#retrySoon();
    }
    this.#isSending = false;
  }

  /**
   * Sends one round, and retries with doubling timeouts for up to `roundTimeoutMs`. It tries for that long because a
   * failed round disconnects the devices whose reports wait for it. In a cluster of two nodes, a short pause of the
   * peer must not have that effect.
   */
  async #send(changed: ReadonlySet<string>): Promise<boolean> {
    const { clock } = this.#context;
    const beganMs = clock.now();
    const untilMs = beganMs + roundTimeoutMs;
    const hasOthers = this.#listOthers().length > 0;
    const firstMs = hasOthers ? this.#timeout.at(beganMs) : roundTimeoutMs;
    for (let timeoutMs = firstMs; !this.#isStopped; timeoutMs *= 2) {
      const leftMs = untilMs - clock.now();
      // Fail if all peers have disappeared in the meantime. This node may be partitioned, and has only one disk.
      if (leftMs <= 0 || (this.#hasReplicas && hasOthers && this.#listOthers().length === 0)) break;
      if (await this.#sendToAny(changed, Math.min(timeoutMs, leftMs))) return true;
      await sleep(clock, retryMs);
    }
    return false;
  }

  /** Tries backups until a full set has succeeded. A node that fails is not tried again. */
  async #sendToAny(changed: ReadonlySet<string>, timeoutMs: number): Promise<boolean> {
    const { self, members } = this.#context;
    const failed = new Set<string>();
    while (!this.#isStopped) {
      const order = this.#findOrder();
      const requests = this.#choose(order.nodes, failed).map(({ node, skipsSync }) => ({ node, skipsSync, timeoutMs }));
      const nodes = requests.map(({ node }) => node);
      this.#attempt += 1;
      if (nodes.length === 0) break;
      const backups = nodes.map((node) => this.#toNameAndEpoch(node));
      // A backup needs all values if it is new, or if it must now sync and has not synced the earlier ones.
      const needsAllValues = requests.some(
        ({ node, skipsSync }) =>
          !(skipsSync ? this.#currentBackups : this.#synced).includes(this.#toNameAndEpoch(node)),
      );
      const names = [...(needsAllValues ? new Set([...this.#backedUpDevices, ...changed]) : changed)];
      const calls = Math.max(Math.ceil(names.length / devicesPerBatch), needsAllValues ? 1 : 0);
      const collect = (at: number): Changes =>
        this.#collect(names.slice(at * devicesPerBatch, (at + 1) * devicesPerBatch));
      // The first batch goes to all backups at the same moment, and is the only one in most rounds, so it is collected
      // once and shared.
      let first: Changes | undefined;
      const batches = {
        calls,
        hasAllValues: needsAllValues,
        get: (at: number) => (at === 0 ? (first ??= collect(0)) : collect(at)),
      };
      const succeeded = await Promise.all(requests.map((request) => this.#sendTo(request, batches)));
      const isReplicated = !succeeded.includes(false);
      this.#currentBackups = backups.filter((_, at) => succeeded[at]);
      this.#synced = backups.filter((_, at) => succeeded[at] === true && requests[at]?.skipsSync === false);
      this.hasBackup = isReplicated && (nodes[0] !== self.name || members.size <= 1);
      this.canAwaitCheckpoint = this.hasBackup && this.#allowsCheckpoints(order, nodes);
      if (isReplicated) return true;
      for (const node of nodes.filter((_, at) => !succeeded[at])) failed.add(node);
    }
    return false;
  }

  /** Notifies the nodes that are no longer backups to drop what they hold. No report waits for this. */
  #dismissOthers(): void {
    for (const [nameAndEpoch, node] of this.#possibleBackups) {
      if (this.#currentBackups.includes(nameAndEpoch)) continue;
      this.#possibleBackups.delete(nameAndEpoch);
      if (this.#context.members.has(node) && nameAndEpoch === this.#toNameAndEpoch(node)) {
        void this.#dismiss(nameAndEpoch, node);
      }
    }
  }

  async #dismiss(nameAndEpoch: string, node: string): Promise<void> {
    try {
      await this.#call({ node, skipsSync: true, timeoutMs: responseTimeoutMs }, { news: [], stored: [] }, true);
    } catch (error) {
      reportRetry(this.#context, error);
      this.#possibleBackups.set(nameAndEpoch, node);
      this.#retrySoon();
    }
  }

  #retrySoon(): void {
    if (this.#isRetryPlanned || this.#isStopped) return;
    this.#isRetryPlanned = true;
    void sleep(this.#context.clock, responseTimeoutMs).then(() => {
      this.#isRetryPlanned = false;
      return this.#scheduleRound();
    });
  }

  #toNameAndEpoch(node: string): string {
    return `${node} ${this.#context.members.get(node)}`;
  }

  /** Sends one batch to a node. With `endsEarlier`, the node drops everything that it holds from earlier rounds. */
  #call({ node, skipsSync, timeoutMs }: Request, updates: Changes, endsEarlier: boolean): Promise<void> {
    const { self, clock } = this.#context;
    const news = (updates.encoded ??= encodeUpdates(this.#wire, updates.news));
    const { stored } = updates;
    const message = { node: self.name, epoch: self.epoch, news, stored, round: this.#attempt, endsEarlier, skipsSync };
    if (node !== self.name || this.held === undefined) return this.#client.holdEncoded(message, { node, timeoutMs });
    return within(clock, timeoutMs, this.held.hold(message), 'no sync of latest values');
  }

  async #sendTo(request: Request, { calls, hasAllValues: isWhole, get }: Batches): Promise<boolean> {
    const { clock } = this.#context;
    const { node, skipsSync } = request;
    this.#possibleBackups.set(this.#toNameAndEpoch(node), node);
    try {
      for (let at = 1; at <= calls; at += 1) {
        const updates = get(at - 1);
        const sentMs = clock.now();
        await this.#call(request, updates, isWhole && at === calls);
        this.#timeout.recordResponse(sentMs);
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
        this.#backedUpDevices.delete(name);
      } else {
        updates.push(found);
        this.#backedUpDevices.add(name);
      }
    }
    return { news: updates, stored };
  }

  #listOthers(): readonly string[] {
    return this.#rpc.instances(backupContract).flatMap(({ node }) => (node === this.#context.self.name ? [] : [node]));
  }

  #allowsCheckpoints({ distant, allReadBackups }: CachedOrder, backups: readonly string[]): boolean {
    const isDistant = distant.length === 0 || backups.some((node) => distant.includes(node));
    // A slow disk is only measured while it is written to. Without the writes of records it would soon count as healthy
    // again, become a backup, and delay reports.
    return isDistant && allReadBackups && this.#degraded.list().length === 0;
  }

  #findOrder(): CachedOrder {
    const { self, clock } = this.#context;
    const [others, cached, nowMs] = [this.#listOthers(), this.#cachedOrder, clock.now()];
    const hasSameNodes = cached?.nodes.length === others.length && others.every((node) => cached.nodes.includes(node));
    if (hasSameNodes && nowMs < cached.untilMs) return cached;
    return (this.#cachedOrder = {
      ...orderBackups(this.#locate(self.name), others.map(this.#locate)),
      allReadBackups: this.#allReadBackups(),
      untilMs: nowMs + orderCacheMs,
    });
  }

  /**
   * Chooses the backups, and which of them must sync to disk.
   *
   * 1. One peer holds the values, or two in a cluster of at least four nodes, because two of five may fail at the same
   *    time. They are the first healthy ones of `others`.
   * 2. Two nodes with healthy disks should log the values. If those peers are not enough, this node is added, or else
   *    another peer.
   * 3. This node also logs them in a larger cluster, if its disk is healthy. Values wait for minutes, and after a power
   *    cut of all nodes they must be readable without the two peers, as a record with three replicas would be.
   * 4. The round waits only for the syncs of healthy disks. If there is none, it waits for all chosen nodes.
   * 5. If this node has no data directory, one more peer takes its place.
   */
  #choose(others: readonly string[], failed: ReadonlySet<string>): readonly Backup[] {
    const { self, clock } = this.#context;
    const hasDisk = this.held !== undefined;
    if (others.length === 0) return hasDisk && failed.size === 0 ? [{ node: self.name, skipsSync: false }] : [];
    const degraded = this.#degraded.list();
    // Lower is better. A node that stops or has recently failed is worst, then a degraded one, and 0 means healthy.
    const rank = (node: string): number =>
      (this.#stoppingNodes.has(node) || (this.#avoidedUntil.get(node) ?? 0) > clock.now() ? 2 : 0) +
      (degraded.includes(node) ? 1 : 0);
    const ranked = others.filter((node) => !failed.has(node)).toSorted((one, other) => rank(one) - rank(other));
    if (ranked.length === 0) return [];
    const requiredPeers = ranked.slice(0, (others.length + Number(hasDisk) >= 4 ? 3 : 2) - Number(hasDisk));
    const ownLog = hasDisk && rank(self.name) === 0 && !failed.has(self.name) ? [self.name] : [];
    const healthyDiskNodes = [...requiredPeers, ...ownLog, ...ranked.slice(requiredPeers.length)]
      .filter((node) => rank(node) === 0)
      .slice(0, 2);
    // If a peer syncs, this node writes its log without a sync. Syncing here too would raise the total number of syncs
    // by a fifth.
    const synced = healthyDiskNodes.filter((node, at) => at === 0 || node !== self.name);
    return Array.from(new Set([...requiredPeers, ...healthyDiskNodes, ...ownLog]), (node) => ({
      node,
      skipsSync: synced.length > 0 && !synced.includes(node),
    }));
  }
}
