import type { ConfirmOptions, PublishOptions } from '../../cluster/bus/api.js';
import type { Bypassed, ChooseBypassed } from '../../cluster/bus/bypass.js';
import { emptyReceipt } from '../../cluster/bus/delivery-plan.js';
import { noHeaders } from '../../cluster/bus/event.js';
import type { Draft } from '../../cluster/bus/hooks.js';
import { keptDeliveryWeight, tenantTurnsOf } from '../../cluster/bus/tenant-turns.js';
import { beginOutsideCalls } from '../../cluster/rpc/call-scope.js';
import { singleAttempt } from '../../cluster/rpc/machine/retry-policy.js';
import type { CallOptions, ServiceClient } from '../../cluster/rpc/service-types.js';
import { must } from '../../base/assert.js';
import { ClusterError, readField, withoutCode } from '../../base/errors.js';
import { Listeners, type Unlisten } from '../../base/listeners.js';
import { Pending } from '../../base/pending.js';
import { findBusTenant, findTenant } from '../../base/tenant-names.js';
import { nextOnGrid, onGrid } from '../../base/time/grid.js';
import { sleep } from '../../base/time/waiting.js';
import { concernsOf } from '../../host/concerns.js';
import { copiesOptionOf, lingerMaxMsOf } from '../../host/copies.js';
import type { FeatureHost } from '../../host/feature.js';
import { addReadinessCheck, outageMs } from '../../host/readiness.js';
import { bytesToHex } from '../../io/storage/machine/log-id.js';
import type { Registry } from '../registry/api.js';
import { watchLostNodes } from '../registry/api/lost-nodes.js';
import { registry } from '../registry/feature.js';
import type {
  BacklogEvent,
  Claim,
  KeepOptions,
  KeepOutcome,
  KeptEvent,
  KeptOutput,
  ServedStreams,
  Sink,
  SinkAnswer,
  SinkClaim,
  SinkDirectory,
  SinkKind,
  SinkRole,
  Sinks,
  TopicMemo,
} from './api.js';
import { explainSilence, findAwaitedConcern } from './awaited-concern.js';
import { BacklogBatches } from './backlog-batches.js';
import { Backlogs } from './backlogs.js';
import { Beat } from './beat.js';
import { EventIds } from './event-ids.js';
import { Keeping } from './keeping.js';
import { Linger } from './linger.js';
import { OwnSinks } from './own-sinks.js';
import { awaitedRoot, type SinkEntry, sinkId, subscriptionId } from './sink-entry.js';
import { Delivery, type Silence, SinkQueue } from './sink-queue.js';
import { leaseMs, SinkList } from './sink-list.js';
import { SinkMemory } from './sink-memory.js';
import { backlogsTag, sinksContract } from './sinks-contract.js';
import { createUnknownSinksError, UncheckedEvents } from './unchecked-events.js';
import { dataOwnersOf } from '../../host/data-owners.js';

const tickMs = 250;
/** Time between two checks of a fresh list, and between two whole readings, which notice a watch that has missed something. */
const checkMs = 1000;
const readMs = 5000;
const keepMs = 20_000;
/** Wait for another node. After it the group chooses again. */
const takeMs = 3000;
/** After this time, an entry with the name of a deleted sink counts as that of a program. */
const stopMsMax = 600_000;
const resolved = Promise.resolve();
const noSinks: readonly never[] = [];

interface Kept {
  readonly topic: string;
  readonly value: unknown;
  readonly options: ConfirmOptions;
  readonly id: string | undefined;
  readonly untilMs: number;
  /** The beat that counts the event. While the beat of reports is on, the event waits for that one. */
  readonly beat: Beat;
  readonly lingers: boolean;
  /** The lease of the list has ended, so its outcome waits for the next answer of the registry. */
  readonly isUnchecked: boolean;
}

/** The sinks of the cluster as one node knows them, and its queues to them. */
export class NodeSinks implements Sinks, SinkDirectory {
  readonly pace: Linger;
  readonly #host: FeatureHost;
  readonly #list: SinkList;
  readonly #unchecked: UncheckedEvents;
  readonly #own: OwnSinks;
  readonly #queues = new Map<string, SinkQueue>();
  readonly #openByTenant = new Map<string, { count: number }>();
  /** Each report needs the ids of its sinks, and a new text must be hashed again. */
  readonly #ids = new WeakMap<SinkEntry, string>();
  /** The attempts of other nodes that wait for the turn of their tenant, by sink and event. */
  readonly #attempts = new Map<string, Promise<unknown>>();
  /** The sinks whose resources were deleted a short time ago, with the nodes that listed them last. */
  readonly #deleted = new Map<string, { readonly atMs: number; nodes: readonly string[] }>();
  readonly #batches: BacklogBatches;
  /** From the start of the streams on. */
  #backlogs: Backlogs | undefined;
  readonly #beat: Beat;
  /** On the beat of reports, the output of a lone report would hold back the next report of its sender. */
  readonly #outputBeat: Beat;
  readonly #loaded = new Pending();
  readonly #ends: Unlisten[] = [];
  readonly #changes = new Listeners<string | undefined>();
  readonly #outages = new Listeners<void>();
  readonly #isPlain: boolean;
  readonly #eventIds: EventIds;
  #client: ServiceClient<typeof sinksContract.methods> | undefined;
  #streams: ServedStreams | undefined;
  #memory: SinkMemory | undefined;
  #clearAwaited: (() => void) | undefined;
  /** The first tick that found the list out of date. A pause of this process does not count as an outage. */
  #staleSinceMs: number | undefined;
  #checkAtMs = -Infinity;
  #readAtMs = -Infinity;
  /** Set while the list has been out of date for `outageMs`. */
  #clearConcern: (() => void) | undefined;
  /** The last refusal of another node. */
  #busy: { readonly text: string; readonly error: ClusterError } | undefined;
  #isStopped = false;

  constructor(host: FeatureHost) {
    const { clock, logger, secrets } = host.environment;
    const newSalt = (): string => bytesToHex(secrets.randomBytes(8), 0, 8);
    const deps = { registry: (): Registry => host.api(registry), clock, logger };
    this.#host = host;
    this.pace = new Linger(clock, lingerMaxMsOf(host));
    this.#beat = new Beat(clock);
    this.#outputBeat = new Beat(clock);
    this.#isPlain = copiesOptionOf(host) === undefined;
    this.#eventIds = new EventIds(newSalt(), secrets);
    this.#list = new SinkList({ ...deps, changed: () => this.#changed() });
    this.#unchecked = new UncheckedEvents(this.#list);
    this.#own = new OwnSinks({
      ...deps,
      self: host.name,
      isPlain: this.#isPlain,
      list: this.#list,
      newSalt,
      announce: () => this.#announce(),
      isRemoved: (stream, id) => this.#streams?.isRemoved(stream, id) === true,
    });
    this.#batches = new BacklogBatches({
      clock,
      logger,
      findNode: (id, event) => this.#findNode(id, event),
      sendTo: (node, taker, events) =>
        must(this.#client, 'sinks that have started').takeBatch({ taker, events }, toTakeOptions(node)),
      takeHere: (id, event) => this.#takeHere(id, event),
    });
  }

  /** See `OwnSinks.unlisted`. */
  get unlisted(): readonly string[] {
    return this.#own.unlisted;
  }

  get listed(): ReadonlyMap<string, Sink> {
    return this.#list.newest;
  }

  rolesOf(id: string): readonly SinkRole[] | undefined {
    const entries = this.#findSwitched(id);
    const byName = new Map(entries.flatMap(({ roles = [] }) => roles.map((role) => [role.name, role] as const)));
    return entries.length === 0 ? undefined : [...byName.values()];
  }

  nodesOf(id: string): readonly string[] {
    return this.#findSwitched(id).flatMap(({ node }) => node ?? []);
  }

  listen(listener: (deletedId: string | undefined) => void): Unlisten {
    return this.#changes.add(listener);
  }

  /** Calls the listener when a node with replication becomes unready, because the registry does not answer. */
  onOutage(listener: () => void): Unlisten {
    return this.#outages.add(listener);
  }

  start(): void {
    const { clusterParts, environment } = this.#host;
    const { rpc } = clusterParts;
    this.#client = rpc.client(sinksContract);
    rpc.register(
      sinksContract,
      {
        take: ({ taker: sink, event, readsBusy }) =>
          this.#takeSent(sink, event).then(() => undefined, readsBusy && toBusyText),
        takeBatch: ({ taker: sink, events }) => this.#batches.take(sink, events),
        refresh: () => this.#list.check(),
      },
      { id: 'node', tags: { [backlogsTag]: '1' } },
    );
    this.#remember();
    if (!this.#isPlain) this.#ends.push(addReadinessCheck(this.#host.startup, () => this.#findOutage()));
    this.#ends.push(onGrid(environment.clock, tickMs, () => this.#tick()));
    const keys = this.#host.api(registry);
    // A watch that begins before this node has heard of the voters would fail for good.
    keys.whenPresent(() => {
      if (this.#isStopped) return;
      this.#ends.push(
        watchLostNodes(
          keys,
          (lost) => void (this.#own.lostNodes = lost),
          (error) => environment.logger.warn('the sinks of lost nodes are not removed', { error }),
        ),
      );
    });
    this.#own.wake();
    this.#tick();
  }

  stop(): void {
    this.#isStopped = true;
    for (const end of this.#ends) end();
    for (const queue of this.#queues.values()) queue.end(this.#stopped());
    this.#queues.clear();
    this.pace.flush();
    this.#unchecked.settle(Infinity);
    this.#backlogs?.stop();
    this.#memory?.stop();
    this.#own.stop();
    this.#list.stop();
    this.#loaded.resolve();
  }

  get revision(): number | undefined {
    return this.#list.isFresh ? this.#list.changeCount : undefined;
  }

  isNeeded(topic: string, memo?: TopicMemo): boolean {
    if (!this.#list.isFresh || this.#host.clusterParts.bus.bypass.mayChangeTopics) return true;
    if (this.#list.newest.size === 0) return false;
    try {
      return ((memo && this.#findOnlySinks(topic, memo)) ?? this.#list.find(topic).sinks).length > 0;
    } catch {
      // The topic is invalid, and `keep` says why.
      return true;
    }
  }

  /** The sinks of a topic, if the bus has nothing to do for it. Throws `invalid-topic`. */
  #findOnlySinks(topic: string, memo: TopicMemo): readonly SinkEntry[] | undefined {
    const { audience } = this.#host.clusterParts.bus.bypass;
    const revision = audience.revision + this.#list.changeCount;
    if (memo.memoRevision !== revision) {
      const found = this.#list.find(topic);
      memo.onlySinks = audience.isEmpty(topic, found) ? found.sinks : undefined;
      memo.memoRevision = revision;
    }
    return memo.onlySinks;
  }

  keep(topic: string, value: unknown, keepOptions: KeepOptions = {}): Promise<KeepOutcome> {
    const { id, timeoutMs = keepMs, waitMs = timeoutMs, memo, lingers = false, ...given } = keepOptions;
    const isUnchecked = !this.#list.isFresh;
    if (isUnchecked && this.#findOutage() !== undefined) {
      return Promise.resolve({ kind: 'retry', error: createUnknownSinksError() });
    }
    const options = given.level === 'handled' ? { timeoutMs, ...given } : given;
    const untilMs = this.#host.environment.clock.now() + waitMs;
    const keeping = new Keeping();
    try {
      const isPlain = memo !== undefined && !isUnchecked && given.level === undefined;
      const onlySinks = isPlain ? this.#findOnlySinks(topic, memo) : undefined;
      const kept = { topic, value, options, id, untilMs, beat: this.#beat, lingers, isUnchecked };
      this.#publish(kept, keeping, onlySinks);
    } catch (error) {
      keeping.thrown(error);
    }
    return keeping.outcome;
  }

  keepOutput(topic: string, value: unknown, { id, ...options }: PublishOptions & { readonly id: string }): KeptOutput {
    const beat = this.#outputBeat;
    const kept = { topic, value, options, id, untilMs: Infinity, beat, lingers: false, isUnchecked: false };
    const keeping = new Keeping();
    if (this.#list.isLoaded) {
      try {
        this.#publish(kept, keeping);
      } catch (error) {
        // The beat counts the event as open until it has an outcome.
        keeping.thrown(error);
        throw error;
      }
      return keeping;
    }
    this.#loaded.promise.then(() => this.#publish(kept, keeping)).catch((error: unknown) => keeping.thrown(error));
    return { reached: 1, outcome: keeping.outcome };
  }

  withReports(run: () => void, lingers = false): void {
    if (lingers && this.pace.isOn) this.pace.later(run);
    else if (this.#beat.isOn) this.#beat.later(run);
    else this.#host.environment.clock.afterTurn(run);
  }

  claim(sink: SinkClaim): Claim {
    return this.#own.claim(sink);
  }

  async remove(kind: SinkKind, name: string): Promise<void> {
    const id = sinkId({ kind, name });
    await this.#own.end(id, true);
    // A rule loses its backlog after its grace period, and a bridge keeps its queue.
    if (kind !== 'rule') return;
    const isLost = dataOwnersOf(this.#host).listKeptRevisions(`rule/${name}`).length === 0;
    await (isLost ? this.#backlogs?.remove(id) : this.#backlogs?.setAside(id));
  }

  async removeListed(kind: SinkKind, name: string): Promise<void> {
    const id = sinkId({ kind, name });
    this.#changes.tell(id);
    if (this.#list.newest.has(id) && this.#own.find(id) === undefined) await this.remove(kind, name);
  }

  setDeleted(kind: SinkKind, name: string, isDeleted: boolean): void {
    const id = sinkId({ kind, name });
    if (isDeleted) this.#deleted.set(id, { atMs: this.#host.environment.clock.now(), nodes: this.nodesOf(id) });
    else this.#deleted.delete(id);
  }

  setForgotten(kind: SinkKind, name: string, isForgotten: boolean): void {
    if (isForgotten) this.#own.forgotten.add(sinkId({ kind, name }));
    else this.#own.forgotten.delete(sinkId({ kind, name }));
  }

  mayBeListed(kind: SinkKind, name: string): boolean {
    return !this.#list.isFresh || this.#list.newest.has(sinkId({ kind, name }));
  }

  hasBacklog(id: string): boolean | undefined {
    return this.#list.backlogs.has(id) || (this.#isPlain || this.#list.isFresh ? false : undefined);
  }

  serveStreams(streams: ServedStreams): void {
    const host = this.#host;
    const { clock, logger } = host.environment;
    this.#streams = streams;
    this.#backlogs = new Backlogs({
      registry: () => host.api(registry),
      list: this.#list,
      streams: streams.backlogs,
      clock,
      logger,
      concerns: concernsOf(host),
      announce: () => this.#announce(),
      isKnownToAll: () => host.clusterParts.rpc.instances(sinksContract).every(({ tags }) => backlogsTag in tags),
      deliver: (id, events) => this.#batches.deliver(id, events),
      explain: (id) => {
        const sink = this.#list.newest.get(id);
        return sink && this.#explain(sink);
      },
    });
  }

  /** The bus comes first, so that the outputs of a rule do not overtake their event. */
  #publish(kept: Kept, keeping: Keeping, onlySinks?: readonly SinkEntry[]): void {
    if (this.#isStopped) throw this.#stopped();
    let sinks: readonly SinkEntry[] = noSinks;
    let deliveries: readonly (Delivery | undefined)[] = noSinks;
    let later: Bypassed['later'];
    const prepare = (draft: Draft, found: readonly SinkEntry[]): void => {
      sinks = found;
      deliveries = this.#toDeliveries(sinks, draft, kept, keeping);
      if (!deliveries.some(Boolean)) return;
      later = this.#joinBatch(kept, keeping);
      if (later !== undefined) this.#countHeld(draft.topic, sinks.length, later);
    };
    const choose: ChooseBypassed = (draft) => {
      const found = this.#list.find(draft.topic);
      if (kept.isUnchecked) {
        keeping.hold();
        this.#unchecked.add({ topic: draft.topic, known: found, untilMs: kept.untilMs, done: keeping.done });
      }
      prepare(draft, found.sinks);
      return { groups: found.groups, subscriptions: found.subscriptions, later: kept.lingers ? this.pace.live : later };
    };
    const { topic, value, options } = kept;
    if (onlySinks !== undefined) prepare(kept, onlySinks);
    const sent =
      onlySinks === undefined
        ? this.#host.clusterParts.bus.bypass.publish(topic, value, options, choose)
        : emptyReceipt;
    for (let at = 0; at < deliveries.length; at += 1) {
      const sink = sinks[at];
      const delivery = deliveries[at];
      if (sink === undefined || delivery === undefined) continue;
      keeping.expect();
      this.#queueOf(sink).add(delivery, later);
    }
    if (!(sent instanceof Promise)) return keeping.published(sent, false);
    sent.then(
      (report) => keeping.published(report, options.level === 'handled'),
      (error: unknown) => keeping.thrown(error),
    );
  }

  /** Returns what delays the event until its batch leaves, or `undefined` if it goes at once. */
  #joinBatch({ lingers, beat: own }: Kept, keeping: Keeping): Bypassed['later'] {
    keeping.onEnd = lingers ? this.pace.end : own.begin();
    if (lingers) return this.pace.later;
    const beat = this.#beat.isOn ? this.#beat : own;
    // It takes the lingering events of its sinks along.
    if (beat.isOn) beat.later(this.pace.flushLive);
    else this.pace.flushLive();
    return beat.isOn ? beat.later : undefined;
  }

  /** A beat hands over all that it holds in one turn. So these deliveries hold the senders of their tenant back, like unanswered ones. */
  #countHeld(topic: string, deliveries: number, later: Beat['later']): void {
    const tenant = findBusTenant(topic);
    if (tenant === undefined) return;
    const { clock } = this.#host.environment;
    const turns = tenantTurnsOf(clock);
    later(turns.countRemote(tenant, deliveries));
    // Some of the senders that are held back now may be in a hurry.
    if (turns.isUsedUp(tenant)) clock.afterTurn(this.pace.flush);
  }

  /** One for each sink; `undefined` if it does not get the event. */
  #toDeliveries(sinks: readonly SinkEntry[], draft: Draft, kept: Kept, { done }: Keeping): (Delivery | undefined)[] {
    if (sinks.length === 0) return [];
    const { name: source, clusterParts, environment } = this.#host;
    const tenant = findBusTenant(draft.topic);
    if (tenant !== undefined) tenantTurnsOf(environment.clock).count(tenant, sinks.length * keptDeliveryWeight);
    const { headers = noHeaders, key, exceptGroups } = draft.options;
    const { topic, value } = draft;
    const id = this.#eventIds.create(topic, kept.id, this.#list.salt);
    const { viewOf } = clusterParts.bus.bypass;
    const shared = { topic, value, headers, source, id };
    const encoded = { bytes: undefined };
    const published = viewOf && { topic, value, headers, source, captures: noHeaders };
    return sinks.map((sink) => {
      if (sink.group !== undefined && exceptGroups?.includes(sink.group) === true) return undefined;
      if (published === undefined) {
        const delivery = new Delivery(shared, key, kept.untilMs, done);
        delivery.encoded = encoded;
        return delivery;
      }
      const seen = viewOf?.(published, sink.partition === undefined ? this.#idOf(sink) : subscriptionId(sink));
      if (seen === undefined) return undefined;
      const event = { topic: seen.topic, value: seen.value, headers: seen.headers, source: seen.source, id };
      return new Delivery(event, key, kept.untilMs, done);
    });
  }

  #idOf(sink: SinkEntry): string {
    let id = this.#ids.get(sink);
    if (id === undefined) this.#ids.set(sink, (id = sinkId(sink)));
    return id;
  }

  #queueOf(sink: SinkEntry): SinkQueue {
    const id = this.#idOf(sink);
    return this.#queues.get(id) ?? this.#openQueue(id, sink);
  }

  #openQueue(id: string, sink: SinkEntry): SinkQueue {
    const host = this.#host;
    const { clock } = host.environment;
    const tenant = findTenant(sink.name);
    const queue = new SinkQueue({
      id,
      clock,
      concerns: concernsOf(host),
      ...(tenant !== undefined && {
        ofTenant: this.#countOf(tenant),
        hasWindow: sink.kind === 'rule',
        holdSenders: () => tenantTurnsOf(clock).holdSenders(tenant),
        afterAttempts: (done: () => void) => tenantTurnsOf(clock).run(tenant, done),
        toTimedWork: (tick: () => void) => tenantTurnsOf(clock).toTimedWork(tenant, tick),
      }),
      explain: () => this.#explain(this.#list.newest.get(id) ?? sink),
      send: (delivery, isFirst, answer) => this.#send(id, delivery, isFirst, answer),
      onStuck: () => this.#backlogs?.open(id),
    });
    this.#queues.set(id, queue);
    return queue;
  }

  #countOf(tenant: string): { count: number } {
    const open = this.#openByTenant.get(tenant) ?? { count: 0 };
    this.#openByTenant.set(tenant, open);
    return open;
  }

  #explain(sink: SinkEntry): Silence {
    const nodes =
      sink.kind === 'stream'
        ? (this.#streams?.replicasOf(sink.name) ?? [])
        : [...this.#list.entriesOf(sinkId(sink))].flatMap(([, { node }]) => node ?? []);
    return explainSilence(sink, nodes.toSorted(), this.#isMember);
  }

  #send(id: string, delivery: Delivery, isFirst: boolean, answer: SinkAnswer): boolean {
    const sink = this.#list.newest.get(id);
    if (sink === undefined) return answerWith(resolved, answer);
    const isOnBeat = delivery.hasWaited && (this.#beat.isOn || this.#outputBeat.isOn);
    if (sink.group === undefined) {
      this.#streams?.append(sink.name, delivery, isOnBeat, answer);
      return this.#streams !== undefined;
    }
    if (this.#list.backlogs.has(id)) return answerWith(this.#backlogs?.send(id, delivery, isOnBeat), answer);
    return this.#sendDirectly({ sink, group: sink.group }, delivery, isFirst, answer);
  }

  #sendDirectly(
    { sink, group }: { readonly sink: SinkEntry; readonly group: string },
    { event, key }: Delivery,
    isFirst: boolean,
    answer: SinkAnswer,
  ): boolean {
    const id = this.#idOf(sink);
    const own = this.#own.find(id);
    const node = own?.isLocalFirst === true ? undefined : this.#findOther(sink, group, event.topic, key);
    if (node === undefined && own === undefined) return false;
    const isOwn = isFirst && node === undefined && this.#eventIds.isOwn(event.id);
    const tenant = findBusTenant(event.topic);
    if (tenant === undefined) {
      return answerWith(
        node === undefined ? this.#takeSoon(id, event, isOwn) : this.#takeThere(node, id, event),
        answer,
      );
    }
    const turns = tenantTurnsOf(this.#host.environment.clock);
    // The senders do not wait for the answers to repetitions, or a sink that is stuck would stop its whole tenant.
    const onAnswer = isFirst ? turns.countRemote(tenant, 1) : undefined;
    // The promises are made only in the turn. One that has waited is in the old heap, and would take all objects of its attempt along.
    turns.run(tenant, () => {
      turns.count(tenant, keptDeliveryWeight);
      const taken = node === undefined ? this.#takeSoon(id, event, isOwn) : this.#takeThereForTenant(node, id, event);
      answerWith(onAnswer === undefined ? taken : taken.finally(onAnswer), answer);
    });
    return true;
  }

  /** The node that `#send` would choose, so that an event of a backlog follows the earlier ones there. */
  #findNode(id: string, { topic, key }: BacklogEvent): string | undefined {
    const [sink, own] = [this.#list.newest.get(id), this.#own.find(id)];
    if (sink?.group === undefined) return undefined;
    const other = own?.isLocalFirst === true ? undefined : this.#findOther(sink, sink.group, topic, key);
    return other ?? (own && this.#host.name);
  }

  /** The node that the group chooses, if it is another one. A member without replication keeps less, so it is chosen only if the sink has no other. */
  #findOther(sink: SinkEntry, group: string, topic: string, key: string | undefined): string | undefined {
    const { name: self, clusterParts } = this.#host;
    for (let except: ReadonlySet<string> | undefined; ;) {
      const node = clusterParts.bus.bypass.findMember(group, topic, key, except);
      if (node === undefined || node === self) return undefined;
      const entry = this.#list.findEntry(this.#idOf(sink), node);
      if (entry !== undefined && (entry.isPlain !== true || this.#findSwitched(sinkId(sink)).length === 0)) {
        return node;
      }
      except = new Set(except).add(node);
    }
  }

  /** The entries of nodes with replication, the newest last. */
  #findSwitched(id: string): readonly SinkEntry[] {
    return Array.from(this.#list.entriesOf(id), ([, entry]) => entry).filter(
      ({ isPlain, isAwaited }) => !isPlain && !isAwaited,
    );
  }

  #takeThere(node: string, id: string, event: KeptEvent): Promise<unknown> {
    return must(this.#client, 'sinks that have started').take({ taker: id, event }, toTakeOptions(node));
  }

  #takeThereForTenant(node: string, id: string, event: KeptEvent): Promise<unknown> {
    const client = must(this.#client, 'sinks that have started');
    const send = () => client.take({ taker: id, event, readsBusy: true }, toTakeOptions(node));
    return resolved.then(() => beginOutsideCalls(send)).then(this.#throwIfBusy);
  }

  /** A tenant without steps refuses thousands of attempts at once. The stacks of a failed call would cost ten times as much as the call. */
  readonly #throwIfBusy = (text: string | undefined): void => {
    if (typeof text !== 'string') return;
    if (this.#busy?.text !== text) this.#busy = { text, error: new ClusterError('overloaded', text) };
    throw this.#busy.error;
  };

  /** An attempt whose call has timed out keeps its place, or later events would overtake it. Its repetitions join it, so they do not make the queue longer. */
  #takeSent(id: string, event: KeptEvent): Promise<unknown> {
    if (findBusTenant(event.topic) === undefined) return this.#takeHere(id, event);
    const key = `${id} ${event.id}`;
    const taken = this.#attempts.get(key) ?? this.#takeHere(id, event, () => this.#attempts.delete(key));
    this.#attempts.set(key, taken);
    return taken;
  }

  /** Each attempt uses up the turn of its tenant on both nodes, also if it is a repetition or is refused. */
  #takeHere(id: string, event: KeptEvent, onTurn?: () => void): Promise<unknown> {
    const tenant = findBusTenant(event.topic);
    if (tenant === undefined) return this.#takeSoon(id, event, false);
    return tenantTurnsOf(this.#host.environment.clock)
      .awaitTurn(tenant, keptDeliveryWeight)
      .then(() => {
        onTurn?.();
        return this.#takeNow(id, event, false);
      });
  }

  #takeSoon(id: string, event: KeptEvent, isOwn: boolean): Promise<unknown> {
    return resolved.then(() => this.#takeNow(id, event, isOwn));
  }

  #takeNow(id: string, event: KeptEvent, isOwn: boolean): unknown {
    const take = this.#own.find(id)?.take;
    if (take === undefined) throw new ClusterError('unavailable', `node ${this.#host.name} does not run ${id} now`);
    // What the sink begins must not end with the call that brought the event. `outsideCalls` would make three more promises.
    return beginOutsideCalls(() => take(event, isOwn));
  }

  #remember(): void {
    const { storage, environment } = this.#host;
    if (storage === undefined) return;
    const { clock, logger } = environment;
    this.#memory = new SinkMemory({ store: storage.state, clock, logger, known: () => this.#list.known });
    const known = this.#memory.load();
    if (known !== undefined) this.#list.holdEarlier(known);
  }

  /** It looks at all sinks only in a registry that has replaced another one. */
  #showAwaited(): void {
    const list = this.#list;
    const concern = list.has(awaitedRoot) ? findAwaitedConcern(list.newest.values()) : undefined;
    if (concern === undefined) this.#clearAwaited?.();
    this.#clearAwaited = concern && concernsOf(this.#host).raise(concern);
  }

  #changed(): void {
    this.#loaded.resolve();
    this.#memory?.saveSoon();
    this.#showAwaited();
    for (const [id, queue] of this.#queues) {
      if (this.#list.backlogs.get(id) === 'opening') queue.resend();
      if (this.#list.newest.has(id)) continue;
      this.#queues.delete(id);
      queue.end();
    }
    this.#followDeleted();
    this.#changes.tell(undefined);
  }

  /** Repeats a deletion when the last entry ends. Not for a node that is away: it was declared lost, and a program's rule of that name needs its replicas. */
  #followDeleted(): void {
    const nowMs = this.#host.environment.clock.now();
    for (const [id, deleted] of this.#deleted) {
      const before = deleted.nodes;
      deleted.nodes = this.nodesOf(id);
      if (nowMs - deleted.atMs > stopMsMax) this.#deleted.delete(id);
      else if (deleted.nodes.length === 0 && before.length > 0 && before.every(this.#isMember)) this.#changes.tell(id);
    }
  }

  readonly #isMember = (node: string): boolean =>
    node === this.#host.name || this.#host.clusterParts.membership.findMember(node) !== undefined;

  async #announce(): Promise<void> {
    const { name: self, clusterParts, environment } = this.#host;
    const { clock } = environment;
    const untilMs = clock.now() + leaseMs;
    const others = clusterParts.rpc.instances(sinksContract).filter(({ node }) => node !== self);
    const answers = await Promise.allSettled(
      others.map(async ({ node }) => this.#client?.refresh(undefined, { node, timeoutMs: leaseMs })),
    );
    if (answers.some(({ status }) => status === 'rejected')) await sleep(clock, Math.max(0, untilMs - clock.now()));
  }

  /** A check does not wait for the one before it, which may hang at a leader of the registry that is paused. */
  #tick(): void {
    const list = this.#list;
    if (!this.#isPlain) this.#showUnknown();
    const { clock } = this.#host.environment;
    this.#unchecked.settle(this.#clearConcern === undefined ? clock.now() : Infinity);
    const isRead = clock.now() >= this.#readAtMs;
    this.#backlogs?.tick(isRead);
    if (list.isFresh && clock.now() < this.#checkAtMs) return;
    // The questions of all nodes come together, so that one round of the voters confirms them.
    this.#checkAtMs = nextOnGrid(clock, checkMs);
    if (isRead) this.#readAtMs = nextOnGrid(clock, readMs);
    (isRead ? list.read() : list.check()).then(
      () => (this.#isStopped ? undefined : this.#own.sync()),
      (error: unknown) => this.#host.environment.logger.debug('the sinks could not be read', { error }),
    );
  }

  #showUnknown(): void {
    if (this.#list.isFresh) {
      this.#staleSinceMs = undefined;
      this.#clearConcern?.();
      this.#clearConcern = undefined;
      return;
    }
    const nowMs = this.#host.environment.clock.now();
    this.#staleSinceMs ??= nowMs;
    if (this.#clearConcern !== undefined || nowMs - this.#staleSinceMs < outageMs) return;
    this.#clearConcern = concernsOf(this.#host).raise({
      kind: 'stopped',
      subject: 'reports of devices',
      message:
        'This node acknowledges none, because it cannot ask the registry which streams, bridges and rules take them.',
      remedy:
        'Bring a majority of the voters back, or repair the network. If all voters run, check their CPU load and their disks. The node goes on by itself.',
    });
    this.#outages.tell();
  }

  #findOutage(): string | undefined {
    if (this.#list.isLoaded && this.#clearConcern === undefined) return undefined;
    return 'registry: it does not answer, so this node acknowledges no reports';
  }

  #stopped(): ClusterError {
    return new ClusterError('stopped', `node ${this.#host.name} was stopped`);
  }
}

/** Returns false if no attempt has begun. */
function answerWith(attempt: Promise<unknown> | undefined, { resolve, reject }: SinkAnswer): boolean {
  attempt?.then(resolve, reject);
  return attempt !== undefined;
}

function toBusyText(error: unknown): string {
  // A text would lose this detail, which keeps a backlog from beginning.
  if (readField(readField(error, 'details'), 'isBackpressure') === true) throw error;
  if (error instanceof ClusterError && error.code === 'overloaded') return withoutCode(error.message);
  throw error;
}

/** The queue or the backlog of the sink retries, in order and at a limited rate. */
function toTakeOptions(node: string): CallOptions {
  return { node, timeoutMs: takeMs, ...singleAttempt };
}
