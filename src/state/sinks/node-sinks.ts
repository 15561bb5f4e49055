/**
 * How a node makes sure that an acknowledged report is stored.
 *
 * ## The situation
 *
 * A device forgets a _report_ once it is acknowledged. By then each _sink_ must have it: each stream, rule and bridge
 * whose patterns select its topic. The bus cannot guarantee that. It knows only the current subscribers, and a sink has
 * none during its failover. So the registry lists the sinks, including those whose nodes are down, and the node that
 * receives a report delivers it to each of them itself (decision 47). It retries with the same event id, by which the
 * sinks drop duplicates. The _outputs_ of rules travel the same way. In stored and wire names, a sink is a `taker`.
 *
 * The queues are in memory only. If this node dies, or a sink has not accepted a report by its deadline, the device
 * gets no acknowledgement and resends the report. Nothing is rolled back at the other sinks, and the resent report gets
 * a new id (except at QoS 2 in a stored session), so delivery is at least once.
 *
 * ## The parts
 *
 *     keep ─► SinkPublisher ─┬─► the bus, for all other subscribers
 *                            └─► a SinkQueue for each sink ─► SinkSender ─┬─► a stream
 *                                                                         ├─► Backlogs, if the sink is stuck
 *                                                                         └─► SinkReceiver ─► a rule or bridge
 *
 * The `SinkReceiver` can be on this node or on another one. `OutcomeCollector` combines the results into `kept`,
 * `retry` or `refused`. A refused report can never be stored, and is acknowledged so that the device stops sending it.
 * `SinkList` is this node's cache of the list, and `ListLease` bounds how stale it can be. `OwnSinks` writes the
 * entries of the sinks that run here. `SinkListStore` saves the list on disk, in case the registry is lost.
 *
 * ## The states
 *
 * - The node is `created`, `running` or `stopped`; see `Phase`.
 * - A node with a data directory runs from its start. One without it runs once it uses sinks and the cluster has a data
 *   node; see `ClusterData`. While the cluster certainly has none, it is not _durable_, and no topic has a sink.
 * - Its lease on the list is `valid`, `expired` or in an `outage`. While it is expired, reports still go to the known
 *   sinks, but their acknowledgement waits for the renewal. In an outage they get `retry`; see `ListLease`.
 * - A rule or bridge gets its events directly or, while it is stuck, through a _backlog_: a stream that stores them for
 *   it. A tenant's rule and the bridge of a history get no backlog; see `Backlogs`.
 * - An event belongs to the operator or to a tenant. One message can match hundreds of a tenant's rules, so
 *   `TenantTurns` limits the work of each tenant in a turn of the event loop. Publishing, sending and receiving are
 *   each charged `acknowledgedDeliveryWeight` for a delivery. The operator's events are never throttled.
 *
 * docs/internals/report.md follows a report from the socket to its acknowledgement, and lists the invariants.
 */

import { assert } from '../../base/assert.ts';
import { ClusterError } from '../../base/errors.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import { onGrid } from '../../base/time/grid.ts';
import { sleep, waitUntil } from '../../base/time/waiting.ts';
import type { PublishOptions } from '../../cluster/bus/api.ts';
import { healthOf } from '../../host/node-health.ts';
import { hasDataOption } from '../../host/replication-factor.ts';
import { dataOwnersOf } from '../../host/data-owners.ts';
import type { FeatureHost, FeatureRef } from '../../host/feature.ts';
import { addReadinessCheck } from '../../host/readiness.ts';
import { tagsFor040 } from '../../host/upgrade-from-0.4.ts';
import { bytesToHex } from '../../io/storage/machine/log-id.ts';
import type { Registry } from '../registry/api.ts';
import { watchLostNodes } from '../registry/api/lost-nodes.ts';
import { registry } from '../registry/feature.ts';
import type {
  Claim,
  KeepOptions,
  KeepOutcome,
  DurableOutput,
  RuleBacklog,
  SenderPace,
  ServedStreams,
  Sink,
  SinkClaim,
  SinkDirectory,
  SinkKind,
  SinkRole,
  Sinks,
  TopicMemo,
} from './api.ts';
import { type ClusterData, clusterDataOf } from './api/cluster-data.ts';
import { explainStuckSink, findAwaitedWarning, unreachedWarning } from './sink-warnings.ts';
import { Backlogs } from './backlogs.ts';
import { EventIds } from './event-ids.ts';
import { ListLease } from './list-lease.ts';
import { OwnSinks } from './own-sinks.ts';
import { awaitedRoot, type SinkEntry, sinkId } from './sink-entry.ts';
import { leaseMs, SinkList } from './sink-list.ts';
import { SinkListStore } from './sink-list-store.ts';
import { SinkPublisher } from './sink-publisher.ts';
import type { StuckDiagnosis } from './sink-queue.ts';
import { SinkReceiver } from './sink-receiver.ts';
import { SinkSender, type StreamAccess } from './sink-sender.ts';
import { type SinksClient, sinksContract } from './sinks-contract.ts';

/**
 * The lifecycle of `NodeSinks`.
 *
 * - `created`: other features can already claim sinks. A node without a data directory may stay here forever.
 * - `running`: the node watches the list, and receives events from other nodes.
 * - `stopped`: waiting and new events get `retry`. The sinks of this node stay registered, so other nodes keep waiting
 *   for them.
 */
type Phase = { readonly kind: 'created' } | { readonly kind: 'running' | 'stopped'; readonly client: SinksClient };

/**
 * Interval at which the lease and the backlogs advance. A report that waits for a renewal is settled at most this long
 * after it.
 */
const tickMs = 250;
/**
 * How long the deletion of a sink's resource is remembered, which gives all nodes time to stop the sink. After that, an
 * entry with the same name counts as a new sink, which a program has started through the API.
 */
const deletionMemoryMs = 600_000;
/** This feature, and the one through which it appends. They import this file, so it knows only their names. */
const neededFeatures: readonly FeatureRef<unknown, unknown>[] = [{ name: 'takers' }, { name: 'streams' }];

/**
 * The facade that other features use. It wires up, starts and stops the parts. `Sinks` and `SinkDirectory` document its
 * methods.
 */
export class NodeSinks implements Sinks, SinkDirectory {
  readonly #host: FeatureHost;
  readonly #clusterData: ClusterData;
  readonly #list: SinkList;
  readonly #lease: ListLease;
  readonly #ownSinks: OwnSinks;
  readonly #publisher: SinkPublisher;
  readonly #sender: SinkSender;
  readonly #receiver: SinkReceiver;
  /** The sinks whose resources were recently deleted, by id, with the nodes that last had an entry for them. */
  readonly #deleted = new Map<string, { readonly atMs: number; nodes: readonly string[] }>();
  readonly #changes = new Listeners<string | undefined>();
  readonly #cleanups: Unlisten[] = [];
  #phase: Phase = { kind: 'created' };
  /** False until a node without a data directory first uses sinks. Until then, it does not poll the registry. */
  #isUsed: boolean;
  /** The streams and backlogs of the cluster. `undefined` until the feature `streams` calls `serveStreams`. */
  #streamAccess: StreamAccess | undefined;
  /** The list of sinks on disk. `undefined` on a node without a data directory. */
  #store: SinkListStore | undefined;
  #showsOutages = false;
  /** Clears the warning about _awaited_ sinks: those of a lost registry that have not been started again. */
  #clearAwaitedWarning: (() => void) | undefined;

  constructor(host: FeatureHost) {
    const { clock, logger, secrets } = host.environment;
    // A salt is a random string that identifies a registry. Event ids use one to identify this start of the node.
    const newSalt = (): string => bytesToHex(secrets.randomBytes(8), 0, 8);
    const deps = { registry: (): Registry => host.api(registry), clock, logger };
    const hasData = hasDataOption(host.options);
    const eventIds = new EventIds(newSalt(), secrets);
    const list = new SinkList({ ...deps, changed: () => this.#onListChanged() });
    this.#host = host;
    this.#clusterData = clusterDataOf(host);
    this.#isUsed = hasData;
    this.#list = list;
    this.#ownSinks = new OwnSinks({
      ...deps,
      self: host.name,
      isPlain: !hasData,
      isMember: this.#isMember,
      list,
      newSalt,
      waitForAllNodes: () => this.#waitForAllNodes(),
      isRemoved: (stream, id) => this.#streamAccess?.streams.isRemoved(stream, id) === true,
    });
    const onRenewed = (): void => (this.#phase.kind === 'stopped' ? undefined : this.#ownSinks.sync());
    this.#lease = new ListLease({ host, list, onRenewed });
    this.#receiver = new SinkReceiver({ self: host.name, clock, logger, localSinks: this.#ownSinks });
    this.#sender = new SinkSender({
      host,
      list,
      eventIds,
      localSinks: this.#ownSinks,
      receiver: this.#receiver,
      client: () => this.#client,
      findStreamAccess: () => this.#streamAccess,
      allowsJoin: () => this.#publisher.allowsJoin,
      explain: (sink) => this.#diagnose(sink),
    });
    const findStopError = () => (this.#phase.kind === 'stopped' ? this.#createStopError() : undefined);
    this.#publisher = new SinkPublisher({
      host,
      list,
      eventIds,
      lease: this.#lease,
      sender: this.#sender,
      findStopError,
    });
  }

  start(): void {
    const { clusterParts, environment } = this.#host;
    const { rpc } = clusterParts;
    this.#phase = { kind: 'running', client: rpc.client(sinksContract) };
    rpc.register(
      sinksContract,
      {
        take: ({ taker: sink, event, readsBusy }) => this.#receiver.receiveRemote(sink, event, readsBusy),
        takeBatch: ({ taker: sink, events }) => this.#receiver.receiveBatch(sink, events),
        refresh: () => this.#list.check(),
      },
      { id: 'node', tags: tagsFor040.sinks },
    );
    this.#loadSavedList();
    if (this.#host.storage !== undefined) this.#showOutages();
    this.#cleanups.push(onGrid(environment.clock, tickMs, () => this.#tick()));
    const registryApi = this.#host.api(registry);
    // A watch that starts before this node has discovered the voters would fail permanently.
    registryApi.whenPresent(() => {
      if (this.#phase.kind === 'stopped') return;
      this.#cleanups.push(
        watchLostNodes(
          registryApi,
          (lost) => void (this.#ownSinks.lostNodes = lost),
          (error) => environment.logger.warn('the sinks of lost nodes are not removed', { error }),
        ),
      );
    });
    this.#tick();
  }

  /**
   * Called by a gateway or broker before it accepts clients, so that their first reports are not refused. It does
   * nothing on a node with a data directory, which has done the same during its start.
   */
  async prepareForClients(): Promise<void> {
    if (this.#host.storage !== undefined) return;
    this.#showOutages();
    await this.awaitList();
  }

  async awaitList(): Promise<void> {
    const { environment, clusterParts, stopRequested } = this.#host;
    const data = this.#clusterData;
    this.#use();
    // A node that has reached nobody does not wait, because its program may start the others afterwards.
    const isDone = (): boolean =>
      this.#list.isLoaded ||
      !data.isExpected ||
      stopRequested.cancelled ||
      clusterParts.membership.members().length <= 1;
    const sources = [this, data, stopRequested].map((source) => (check: () => void) => source.listen(check));
    await waitUntil(environment.clock, leaseMs, isDone, ...sources);
  }

  serveStreams(streams: ServedStreams): void {
    const host = this.#host;
    const { clock, logger } = host.environment;
    const backlogs = new Backlogs({
      registry: () => host.api(registry),
      list: this.#list,
      streams: streams.backlogs,
      clock,
      logger,
      health: healthOf(host),
      waitForAllNodes: () => this.#waitForAllNodes(),
      deliver: (id, events) => this.#sender.sendBatch(id, events),
      diagnose: (id) => {
        const sink = this.#list.newest.get(id);
        return sink && this.#diagnose(sink);
      },
    });
    this.#streamAccess = { streams, backlogs };
  }

  stop(): void {
    this.#phase = { kind: 'stopped', client: this.#client };
    for (const cleanup of this.#cleanups) cleanup();
    this.#sender.stop(this.#createStopError());
    this.#publisher.linger.flush();
    this.#lease.stop();
    this.#streamAccess?.backlogs.stop();
    this.#store?.stop();
    this.#ownSinks.stop();
    this.#list.stop();
    this.#publisher.releaseEarlyOutputs();
  }

  // Publishing

  get isDurable(): boolean {
    return this.#clusterData.isExpected;
  }

  get pace(): SenderPace | undefined {
    return this.isDurable ? this.#publisher.linger : undefined;
  }

  get revision(): number | undefined {
    // A loaded list with a sink has a count above 0.
    if (!this.isDurable) return 0;
    return this.#list.isFresh ? this.#list.changeCount : undefined;
  }

  isNeeded(topic: string, memo?: TopicMemo): boolean {
    return this.isDurable && this.#publisher.isNeeded(topic, memo);
  }

  keep(topic: string, value: unknown, options?: KeepOptions): Promise<KeepOutcome> {
    this.#use();
    return this.#publisher.keep(topic, value, options);
  }

  keepOutput(topic: string, value: unknown, options: PublishOptions & { readonly id: string }): DurableOutput {
    this.#use();
    return this.#publisher.keepOutput(topic, value, options);
  }

  withReports(run: () => void, lingers?: boolean): void {
    this.#publisher.withReports(run, lingers);
  }

  /** Calls the listener when this node becomes unready, because the registry does not respond. */
  onOutage(listener: () => void): Unlisten {
    return this.#lease.outages.add(listener);
  }

  // Reading the list

  get listed(): ReadonlyMap<string, Sink> {
    return this.#list.newest;
  }

  rolesOf(id: string): readonly SinkRole[] | undefined {
    const entries = this.#list.runningEntriesOf(id);
    const byName = new Map(entries.flatMap(({ roles = [] }) => roles.map((role) => [role.name, role] as const)));
    return entries.length === 0 ? undefined : [...byName.values()];
  }

  nodesOf(id: string): readonly string[] {
    return this.#list.dataNodeEntriesOf(id).flatMap(({ node }) => node ?? []);
  }

  /** Like `nodesOf`, but including the nodes without a data directory. */
  #allNodesOf(id: string): readonly string[] {
    return this.#list.runningEntriesOf(id).flatMap(({ node }) => node ?? []);
  }

  listen(listener: (deletedId: string | undefined) => void): Unlisten {
    return this.#changes.add(listener);
  }

  mayBeListed(kind: SinkKind, name: string): boolean {
    return !this.#list.isFresh || this.#list.newest.has(sinkId({ kind, name }));
  }

  hasBacklog(id: string): boolean | undefined {
    // With a stale list, the absence of a backlog is uncertain, which gives `undefined`.
    return this.#list.backlogs.has(id) || (!this.isDurable || this.#list.isFresh ? false : undefined);
  }

  findBacklog(id: string): RuleBacklog | undefined {
    return this.#phase.kind === 'running' ? this.#sender.findBacklog(id) : undefined;
  }

  // Changing the list

  claim(sink: SinkClaim): Claim {
    this.#use();
    return this.#ownSinks.claim(sink);
  }

  async remove(kind: SinkKind, name: string): Promise<void> {
    const id = sinkId({ kind, name });
    // `true` deletes the entries of all nodes, not only that of this one.
    await this.#ownSinks.unregister(id, true);
    // A deleted bridge retains its backlog, like its queue. A deleted rule retains it only during the grace period in
    // which the rule can be restored.
    if (kind !== 'rule') return;
    const isPermanent = dataOwnersOf(this.#host).listRetainedRevisions(`rule/${name}`).length === 0;
    const backlogs = this.#streamAccess?.backlogs;
    await (isPermanent ? backlogs?.remove(id) : backlogs?.detach(id));
  }

  async removeListed(kind: SinkKind, name: string): Promise<void> {
    const id = sinkId({ kind, name });
    this.#changes.tell(id);
    if (this.#list.newest.has(id) && this.#ownSinks.find(id) === undefined) await this.remove(kind, name);
  }

  setDeleted(kind: SinkKind, name: string, isDeleted: boolean): void {
    const id = sinkId({ kind, name });
    if (isDeleted) this.#deleted.set(id, { atMs: this.#host.environment.clock.now(), nodes: this.#allNodesOf(id) });
    else this.#deleted.delete(id);
  }

  setForgotten(kind: SinkKind, name: string, isForgotten: boolean): void {
    if (isForgotten) this.#ownSinks.forgotten.add(sinkId({ kind, name }));
    else this.#ownSinks.forgotten.delete(sinkId({ kind, name }));
  }

  /**
   * Resolves when no node can acknowledge with a list from before this call. A new sink, and a backlog that opens or
   * closes, wait for that. It requests a refresh from all other nodes. If one of them does not confirm, it waits until
   * that node's lease must have expired.
   */
  async #waitForAllNodes(): Promise<void> {
    const { name: self, clusterParts, environment } = this.#host;
    const { clock } = environment;
    const untilMs = clock.now() + leaseMs;
    const others = clusterParts.rpc.instances(sinksContract).filter(({ node }) => node !== self);
    const client = this.#phase.kind === 'created' ? undefined : this.#phase.client;
    const results = await Promise.allSettled(
      others.map(async ({ node }) => client?.refresh(undefined, { node, timeoutMs: leaseMs })),
    );
    if (results.some(({ status }) => status === 'rejected')) await sleep(clock, Math.max(0, untilMs - clock.now()));
  }

  // Starting on a node without a data directory

  #use(): void {
    if (this.#isUsed) return;
    this.#isUsed = true;
    this.#clusterData.listen(() => this.#followClusterData());
    this.#followClusterData();
  }

  #followClusterData(): void {
    const host = this.#host;
    const { state } = this.#clusterData;
    if (state === 'absent') this.#publisher.publishEarlyOutputs();
    if (state !== 'present') return;
    this.#ownSinks.startRegistering();
    Promise.all(neededFeatures.map((feature) => host.use(feature))).catch((error: unknown) => {
      const level = host.stopRequested.cancelled ? 'debug' : 'error';
      host.environment.logger[level]('this node cannot deliver reports, and acknowledges none', { error });
    });
  }

  /**
   * A node that has not reached its seeds stays ready, and only warns. Its seed may be a DNS name that lists only the
   * ready nodes of a cluster without data.
   */
  #showOutages(): void {
    if (this.#showsOutages) return;
    this.#showsOutages = true;
    const outage = 'registry: it does not answer, so this node acknowledges no reports';
    const findOutage = () => (this.#clusterData.state === 'present' && this.#lease.refusesReports ? outage : undefined);
    this.#cleanups.push(addReadinessCheck(this.#host.startup, findOutage));
    healthOf(this.#host).addCheck(() => (this.#clusterData.state === 'unknown' ? [unreachedWarning] : []), 'replicas');
  }

  // Watching the registry

  #tick(): void {
    this.#lease.tick();
    const isFullRead = this.#lease.isFullReadDue;
    // Now and then the whole list is read, in case the watch has missed a change. The search for backlog streams
    // without a registry key is just as rarely needed, so it uses the same interval.
    this.#streamAccess?.backlogs.tick(isFullRead);
    this.#lease.renewIfDue(isFullRead);
  }

  #loadSavedList(): void {
    const { storage, environment } = this.#host;
    if (storage === undefined) return;
    const { clock, logger } = environment;
    this.#store = new SinkListStore({ store: storage.state, clock, logger, known: () => this.#list.known });
    const savedList = this.#store.load();
    // Wait for the saved sinks until the registry turns out to be the one that they came from.
    if (savedList !== undefined) this.#list.holdEarlier(savedList);
  }

  #onListChanged(): void {
    this.#publisher.releaseEarlyOutputs();
    this.#store?.saveSoon();
    this.#updateAwaitedWarning();
    this.#sender.onListChanged();
    this.#repeatDeletions();
    this.#changes.tell(undefined);
  }

  /**
   * Updates the warning about awaited sinks: those that a lost registry listed. Reports wait for them until they are
   * started again. If the key `awaitedRoot` does not exist, there are none, which saves the scan.
   */
  #updateAwaitedWarning(): void {
    const list = this.#list;
    const warning = list.has(awaitedRoot) ? findAwaitedWarning(list.newest.values()) : undefined;
    if (warning === undefined) this.#clearAwaitedWarning?.();
    this.#clearAwaitedWarning = warning && healthOf(this.#host).raise(warning);
  }

  /**
   * Notifies the listeners of a deletion again when the sink's last entry is removed. A node that learns late of a
   * rule's deletion registers it once more, and other nodes then start to replicate its state again. The second
   * notification makes them drop those replicas.
   *
   * The notification is skipped if one of the rule's nodes is not a member. The entry was then removed only because
   * that node was declared lost. A program on it may have run its own rule with the same name, and the replicas would
   * be the last copy of that rule's state.
   */
  #repeatDeletions(): void {
    const nowMs = this.#host.environment.clock.now();
    for (const [id, deleted] of this.#deleted) {
      const previousNodes = deleted.nodes;
      deleted.nodes = this.#allNodesOf(id);
      if (nowMs - deleted.atMs > deletionMemoryMs) this.#deleted.delete(id);
      else if (deleted.nodes.length === 0 && previousNodes.length > 0 && previousNodes.every(this.#isMember)) {
        this.#changes.tell(id);
      }
    }
  }

  /** Returns the cause and the remedy that warnings and errors give for a sink that accepts no events. */
  #diagnose(sink: SinkEntry): StuckDiagnosis {
    const nodes =
      sink.kind === 'stream'
        ? (this.#streamAccess?.streams.replicasOf(sink.name) ?? [])
        : [...this.#list.entriesOf(sinkId(sink))].flatMap(([, { node }]) => node ?? []);
    return explainStuckSink(sink, nodes.toSorted(), this.#isMember);
  }

  readonly #isMember = (node: string): boolean =>
    node === this.#host.name || this.#host.clusterParts.membership.findMember(node) !== undefined;

  get #client(): SinksClient {
    assert(this.#phase.kind !== 'created', 'sinks that have started');
    return this.#phase.client;
  }

  #createStopError(): ClusterError {
    return new ClusterError('stopped', `node ${this.#host.name} was stopped`);
  }
}
