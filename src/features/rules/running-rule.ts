import { must } from '../../base/assert.ts';
import { CancelSource } from '../../base/cancel.ts';
import { after, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { findOrder } from '../devices/api/machine/report-order.ts';
import type { BusEvent, BusSubscription, SubscribeOptions } from '../../cluster/bus/api.ts';
import type { PartialLag } from '../../host/lags.ts';
import { createEventEvaluator, type Verdict } from './event-evaluator.ts';
import { RuleAttributes } from './attributes/rule-attributes.ts';
import type { RuleReplay } from './cluster/rule-results.ts';
import { FailedActions } from './failures/failed-actions.ts';
import { resolveOutdated } from './outdated-messages.ts';
import { OutputTracker } from './output-tracker.ts';
import type { RuleEvent } from './machine/rule-effects.ts';
import { messageToHeapBytes } from './quota/heap-bytes.ts';
import { OpenEvents } from './quota/open-events.ts';
import { TenantQuota } from './quota/tenant-quota.ts';
import { RuleMessages } from './receivers/rule-messages.ts';
import { RuleMonitor } from './rule-monitor.ts';
import {
  findQuota,
  ruleHostOf,
  type Durability,
  type RuleParts,
  type RuleVersion,
  type Tenancy,
} from './rule-parts.ts';
import { buildForEvents, buildForOutputs } from './rule-program.ts';
import type { CompiledRule } from './rule-reader.ts';
import { groupOf, RuleSink, type TakeEvent } from './rule-sink.ts';
import type { RuleRunnerDeps, RuleStats, RunnerSettings } from './runner-options.ts';
import { EventGate } from './scheduling/event-gate.ts';
import { TenantQueue } from './scheduling/tenant-queue.ts';
import { serveAlarmRequests } from './state/serve-alarm-requests.ts';
import { AlarmEnds } from './state/end-alarms.ts';
import { followRemovals, forgetRemoved } from './state/follow-removals.ts';
import type { KeyedRule } from './state/keyed-rule.ts';
import { LatestValues } from './state/latest-values.ts';
import { RemovedDevices } from './state/removed-devices.ts';
import type { RuleCluster } from './state/rule-host.ts';
import { RuleJoins } from './state/rule-joins.ts';
import { StatefulProcessor } from './stateful-processor.ts';
import { StatelessProcessor } from './stateless-processor.ts';
import { AlarmMessages } from './steps/alarm-messages.ts';
import { NotifySteps } from './steps/notify-steps.ts';

type Processor = StatelessProcessor | StatefulProcessor;
type Actions = Pick<RuleVersion, 'runActions' | 'flow'>;

/** An event whose evaluation has yielded: as it was received (`given`), and as the rule sees it (`event`). */
type YieldedEvent = Readonly<{ given: BusEvent; event: RuleEvent; id: string | undefined; isOwn: boolean | undefined }>;

/**
 * Runs one rule on this node, through all its versions. `RuleRunner` creates and controls it.
 *
 * A rule evaluates a user's expressions on values of any size, on the thread that also renews the node's leases. Its
 * work is therefore counted in *steps* (about one operator of an expression; the `steps` of a rule file are called
 * actions here), and only a limited number run in one *turn* of the event loop. Work that cannot run yet is queued in
 * order. Usually nothing is queued, and an event passes stages 1 to 5 below in one synchronous call.
 *
 * ## Two kinds of events
 *
 * A *plain* event comes from the bus, and has no `id`. It is never redelivered, so a full queue drops it and counts it
 * as lost.
 *
 * An *acknowledged* event is one whose sender, such as a device, waits for the result. It comes from `RuleSink` with an
 * `id`. A full queue rejects it with an error, and its sender retries.
 *
 * ## Three independent modes
 *
 * - `Tenancy`: a tenant's rule runs within a quota, while long work of the operator's rule yields. It never changes.
 * - `Durability`: what an acknowledgement waits for. It changes only when the cluster gets its first data node.
 * - `Processor`: stateless or stateful. A new version can change it.
 *
 * ## The stages of an event, and where it can wait
 *
 * - Stage 0, the bus: in the subscription, while `concurrencyMax` calls are in progress (plain events only).
 * - Stage 1, `#receive`: in `AttributesQueue`, while its device is read from the directory, if the rule uses attributes
 *   such as labels.
 * - Stage 2, `#schedule`: for a tenant in `TenantQueue`, while the tenant is out of steps or too many actions run
 *   (plain events only). For the operator in `EventGate`, while the work for an earlier event has yielded.
 * - Stage 3, `#completeAttributes`: in `AttributesQueue`, if a version that started during stage 2 reads further
 *   attributes.
 * - Stage 4, `#evaluate`: in `RuleScheduler`, while its own `where` (stateless) or `each` (stateful) has yielded.
 * - Stage 5, `#dispatch`: a stateless rule runs the actions now, or first stores an acknowledged event in
 *   `StoredEvents`, where it passes stages 6 and 8 as its own output. A stateful rule passes the event to `KeyedRule`,
 *   which has the remaining stages.
 * - Stage 6: in `ChangeQueries`, while the owner of its key is queried whether the event would change the state
 *   (operator only). If not, the event ends here. Then in `EventForwarder`, on its way to that owner.
 * - Stage 7, on the owner: for a tenant in `TenantQueue`, while the tenant is out of steps there (plain events only).
 *   For the operator in `KeyQueue`. Then the event changes the state.
 * - Stage 8, as an output: in `Outbox`, while its write is unconfirmed or too many actions run.
 * - Stage 9, as an output: in `AttributesQueue`, while attributes are missing. Then the actions run.
 *
 * Acknowledged events skip the queues marked "plain events only". They are rejected instead: at stage 4 or 7 if the
 * tenant is out of steps, and at stage 5 if too many actions run. Of these queues only the outbox, which includes
 * stored events, is saved with the rule's state. The queues are separate because each preserves a different order: per
 * device, per rule, or per key.
 *
 * ## States
 *
 * created -> `run` -> running -> `unsubscribe` -> draining -> `stop` -> stopped
 *
 * Each further `run` replaces the version. Queues outlive versions, and a queued event is handled by the version that
 * is current when it is dequeued. If `from` changes, the queue of stage 2 is drained first, and the events that wait
 * for attributes are dropped.
 *
 * A running rule can be paused. It stays subscribed, its timers are frozen, and stage 4 rejects its events, which then
 * wait in its backlog. It drops them only in a cluster without data, and while its tenant is suspended. This is
 * unrelated to long work that yields.
 */
export class RunningRule {
  readonly monitor: RuleMonitor;
  readonly messages: RuleMessages;
  /** `undefined` in a dry run. */
  readonly failedActions: FailedActions | undefined;
  readonly #parts: RuleParts;
  readonly #cancel = new CancelSource();
  /** The active subscriptions, by a key that changes whenever a subscription must be replaced. */
  readonly #subscriptions = new Map<string, Pick<BusSubscription, 'stop'>>();
  readonly #stateless: StatelessProcessor;
  /** The processor of the current version. */
  #processor: Processor;
  #version: RuleVersion;
  /** Provides device attributes. It is created by the first version that reads them, and stays until the rule stops. */
  #attributes: RuleAttributes | undefined;
  /** Settles when the sink has been released. `unsubscribe` sets it. */
  #sinkStopped: Promise<unknown> | undefined;
  /** True if a user has paused the rule, or its tenant is suspended. */
  #isPaused = false;
  #isPausedByUser = false;
  /** True if the rule misses events of the current pause. Its timers then skip that time. */
  #missesEvents = false;
  /**
   * True if the rule cannot accept another event now. A stateful rule always can, because its outbox limits its
   * actions.
   */
  readonly #isAtConcurrencyLimit = (): boolean => this.#processor.kind === 'stateless' && this.#processor.isFull;
  readonly #removalTarget = () => ({ keyed: this.keyed, removed: this.#version.removed });

  constructor(deps: RuleRunnerDeps, rule: CompiledRule, options: RunnerSettings) {
    const quota = rule.budget && TenantQuota.of(rule.budget);
    const deviceKeys = new RemovedDevices(rule);
    // A placeholder: no event arrives before the first `run`.
    this.#version = { rule, removed: deviceKeys, joins: undefined, evaluate: () => false, runActions: () => undefined };
    this.monitor = new RuleMonitor(rule.name, deps, quota);
    this.messages = new RuleMessages(rule.name, deps, this.monitor, () => this.#version.flow);
    this.#parts = {
      deps,
      options,
      tenancy: this.#createTenancy(deps.clock, quota),
      durability: this.#createDurability(deps, quota),
      monitor: this.monitor,
      messages: this.messages,
      alarmEnds: new AlarmEnds(deps, this.monitor, (alarms) => void this.messages.announce(alarms)),
      cancel: this.#cancel,
      version: () => this.#version,
      attributes: () => this.#attributes,
    };
    const deadLetters = deps.host?.deadLettersOf?.(rule.name);
    this.failedActions = deadLetters && new FailedActions(rule.name, this.#parts, deadLetters);
    this.#stateless = new StatelessProcessor(this.#parts);
    this.#processor = this.#stateless;
    this.pause(false);
    if (quota) this.#cancel.listen(quota.suspension.changes.add(() => this.pause(this.#isPausedByUser)));
    const { clusterData } = deps;
    if (clusterData && clusterData.state !== 'present') this.#cancel.listen(clusterData.listen(this.#onClusterData));
  }

  get rule(): CompiledRule {
    return this.#version.rule;
  }

  /** The keyed state, if the current version is stateful. */
  get keyed(): KeyedRule | undefined {
    return this.#processor.kind === 'stateful' ? this.#processor.keyed : undefined;
  }

  /**
   * Starts a version of the rule. It first opens everything that this version needs. If that fails, the previous
   * version keeps running.
   */
  async run(next: CompiledRule): Promise<void> {
    const { deps, options, tenancy } = this.#parts;
    for (const warning of next.findWarnings()) {
      deps.logger.warn('a rule is doubtful', { file: next.file, doubt: warning });
    }
    const notifySteps = new NotifySteps(this.messages);
    const actions = this.#buildActions(next, notifySteps);
    if (notifySteps.senders.size > 0) await this.messages.open(notifySteps);
    const isStateful = next.role !== undefined;
    const cluster =
      isStateful || this.#stateless.storesEvents(next) ? await ruleHostOf(this.#parts).cluster?.() : undefined;
    const joins = isStateful || next.joins.length > 0 ? await this.#openJoins(next) : undefined;
    if (!hasSameTopics(this.rule, next) && tenancy.queue.isBusy) await tenancy.queue.drain(options.drainMs);
    await this.#switchTo(next, actions, joins, cluster);
    await this.messages.use(notifySteps);
    await this.#registerSink();
  }

  /**
   * Pauses or resumes the rule at a user's request. The rule of a suspended tenant stays paused regardless.
   * `isDiscarded` means that the events of the pause have been deleted.
   */
  pause(isRequested: boolean, isDiscarded = false): void {
    this.#isPausedByUser = isRequested;
    const isPaused = isRequested || this.#isSuspended;
    if (this.#isPaused && !isPaused) this.#sink?.onResumed();
    const missesEvents = this.#missesEvents || isDiscarded || this.#sink?.canStoreEvents !== true;
    if (isPaused !== this.#isPaused) this.keyed?.state.pause(isPaused, missesEvents);
    this.#missesEvents = isPaused && (this.#missesEvents || this.#isSuspended);
    this.#isPaused = isPaused;
    if (this.#subscriptions.size > 0 && this.#sinkStopped === undefined) this.#updateSubscriptions();
  }

  /** Replays the rule's dead letters on this node. */
  replay(sendsCommands: boolean): Promise<RuleReplay> {
    return must(this.failedActions, 'a rule on a node').replay(sendsCommands, () => this.#isPaused);
  }

  /** Stops receiving events. `stop` calls it again, because a `run` that was in progress may have subscribed since. */
  unsubscribe(reason: string | undefined): void {
    const { durability } = this.#parts;
    if (this.#processor.kind === 'stateful') this.#processor.stopFeeds();
    if (durability.kind !== 'standalone') {
      this.#sinkStopped = Promise.all([this.#sinkStopped, durability.sink.stop(reason)]);
    }
    for (const subscription of this.#subscriptions.values()) subscription.stop();
  }

  /**
   * Drains the queues in the order in which events pass them, each for up to `drainMs`, and hands the state over. If
   * `reason` is `deleted`, it instead drops the queues, clears the alarms and erases the state. `removed` means that
   * the rule continues on other nodes. Call it only once.
   */
  async stop(reason: string | undefined): Promise<void> {
    const { deps, options, tenancy, alarmEnds } = this.#parts;
    const { drainMs } = options;
    const isDeleted = reason === 'deleted';
    this.unsubscribe(reason);
    this.monitor.stop();
    if (this.#attributes !== undefined) await this.#attributes.drain(isDeleted ? 0 : drainMs);
    await tenancy.queue.drain(isDeleted ? 0 : drainMs);
    if (isDeleted) await this.messages.stop(true);
    const clearing = isDeleted ? alarmEnds.run(this.keyed, this.#version.removed) : undefined;
    const shutdowns = this.#listKeyedStores().map((role) =>
      isDeleted ? role.erase() : role.leave(drainMs, reason === 'removed'),
    );
    await Promise.all([clearing, ...shutdowns]);
    const cancelDeadline = deps.clock.setTimer(after(deps.clock.now(), drainMs), () => this.#cancel.cancel());
    // This wait terminates, because the bus rejects everything that is still pending after the cancellation.
    const idle = this.#stateless.whenIdle();
    if (idle !== undefined) await idle;
    cancelDeadline();
    this.#cancel.cancel();
    await this.failedActions?.stop();
    this.#closeJoins(undefined);
    this.#attributes?.close();
    await this.messages.stop(false);
    await this.#sinkStopped;
  }

  stats(): RuleStats {
    const { counters, lastError, note, missingField, lacksFields } = this.monitor;
    const [keyed] = this.#listKeyedStores();
    const { name, file } = this.rule;
    const state = keyed && { keys: keyed.state.store.size, alarms: keyed.alarmCount, pending: keyed.state.outbox.size };
    const stats = { name, file, counters: { ...counters }, lastError, paused: this.#isPaused, state, note };
    return { ...stats, ...(missingField !== undefined && { missingField }), ...(lacksFields && { lacksFields }) };
  }

  lags(): readonly PartialLag[] {
    return this.#listKeyedStores().flatMap(({ state }): PartialLag[] => {
      const waiting = state.outbox.size;
      if (waiting === 0) return [];
      return [{ kind: 'rule', name: this.rule.name, waiting, findOldestMs: () => state.findOldestMs() }];
    });
  }

  get #sink(): RuleSink | undefined {
    const { durability } = this.#parts;
    return durability.kind === 'standalone' ? undefined : durability.sink;
  }

  get #isSuspended(): boolean {
    return findQuota(this.#parts)?.suspension.isOn === true;
  }

  // The stages of an event. Those that a queue calls are fields, so that passing them creates no closure.

  /** Stage 0. An event from the bus must not overtake those in the backlog, so it joins them. */
  #receivePlain(event: BusEvent): void | Promise<void> {
    const sink = this.#sink;
    return sink?.hasBacklog === true && !this.#isSuspended && sink.redeliver(event) ? undefined : this.#receive(event);
  }

  /**
   * Stage 1. A paused rule does not load the device of an event. `isOwn`, which all stages pass on,
   * means that this node created the id and has sent it nowhere else.
   */
  readonly #receive: TakeEvent = (event, id, isOwn) =>
    this.#attributes && !this.#isPaused
      ? this.#attributes.addToNewEvent(this.#schedule, event, id, isOwn)
      : this.#schedule(event, id, isOwn);

  /**
   * Stage 2. For a tenant's plain event, the bus gets no promise. With promises pending, the bus would hold later
   * events in its own queue, where they do not count against the tenant's memory quota.
   */
  readonly #schedule: TakeEvent = (event, id, isOwn) => {
    const { kind, queue } = this.#parts.tenancy;
    if (kind === 'operator') return queue.take(event, id, isOwn);
    if (id !== undefined) return this.#completeAttributes(event, id, isOwn);
    return queue.isBusy ? queue.add(event, messageToHeapBytes(event)) : void this.#completeAttributes(event);
  };

  /** Stage 3. Loads any attributes that a newer version needs. */
  readonly #completeAttributes: TakeEvent = (event, id, isOwn) =>
    this.#attributes && !this.#isPaused
      ? this.#attributes.addToAcceptedEvent(this.#process, event, id, isOwn)
      : this.#process(event, id, isOwn);

  /** Stages 4 and 5. An acknowledged event is rejected here if the tenant is out of steps. */
  readonly #process: TakeEvent = (event, id, isOwn) => {
    if (id !== undefined && !this.#isPaused) this.rule.budget?.checkCapacity('event');
    const result = this.#isPaused ? this.#deferWhilePaused(event, id) : this.#evaluate(event, id, isOwn);
    // When a device is removed, the rule deletes its key. If the rule also listens to the topic of the removal, that
    // event would create the key again and restart its timers, so the key is deleted here, after the event.
    if (this.#version.removed.isReceivedAsEvent(event.topic)) {
      forgetRemoved(this.#removalTarget(), event.topic, this.monitor);
    }
    return result;
  };

  /** Stage 4. If an expression fails, the failure is counted and the event is still acknowledged. */
  #evaluate(busEvent: BusEvent, id: string | undefined, isOwn?: boolean): void | Promise<void> {
    const { monitor } = this;
    const { rule, evaluate } = this.#version;
    let event: RuleEvent | undefined;
    let verdict: Verdict | Promise<Verdict>;
    try {
      // Most events fail `where`, so avoid allocating a message for them.
      if (!rule.isWhereFirst || monitor.watchers.size > 0) event = this.#toEvent(busEvent);
      verdict = evaluate(busEvent, event);
      if (verdict === false) return monitor.recordOutcome('filtered', event ?? busEvent);
      event ??= this.#toEvent(busEvent);
    } catch (error) {
      return monitor.failed(error, event ?? busEvent);
    }
    if (typeof verdict !== 'object') return this.#dispatch(verdict, event, id, isOwn);
    return this.#awaitVerdict(verdict, { given: busEvent, event, id, isOwn });
  }

  /**
   * Continues after an evaluation that yielded. A verdict is valid only for the version that produced it, so the event
   * returns to stage 3 if that was replaced.
   */
  #awaitVerdict(verdict: Promise<Verdict>, { given, event, id, isOwn }: YieldedEvent): Promise<void> {
    const { rule } = this;
    return verdict.then(
      (resolvedVerdict) => {
        if (this.rule === rule) return this.#dispatch(resolvedVerdict, event, id, isOwn);
        if (hasSameTopics(this.rule, rule)) return this.#completeAttributes(given, id, isOwn);
        if (id !== undefined) throw new ClusterError('stopped', 'the rule has changed before it took the event');
        return this.monitor.lost(1, 'the rule has changed before it took them');
      },
      (error: unknown) => {
        if (id !== undefined && this.#cancel.cancelled) throw new ClusterError('stopped', 'the rule has stopped');
        this.monitor.failed(error, event);
      },
    );
  }

  /** Stage 5. The verdict is a boolean for a stateless version, and the key for a stateful one. */
  #dispatch(verdict: Verdict, event: RuleEvent, id: string | undefined, isOwn?: boolean): void | Promise<void> {
    if (verdict === false) return this.monitor.recordOutcome('filtered', event);
    if (verdict === true) {
      const resolved = resolveOutdated(event, this.rule.plan);
      return id === undefined ? this.#stateless.runPlain(resolved) : this.#stateless.runAcknowledged(resolved, id);
    }
    try {
      return this.keyed?.take(verdict, event, id, isOwn);
    } catch (error) {
      return this.monitor.failed(error, event);
    }
  }

  /** Leaves an event to the backlog. A suspension drops new events, but none that already wait there. */
  #deferWhilePaused(event: BusEvent, id: string | undefined): void {
    const sink = this.#sink;
    const isDropped = this.#isSuspended && sink?.hasBacklog !== true && sink?.hasOverflow !== true;
    if (id !== undefined && !isDropped) sink?.rejectAsPaused();
    if (this.#isSuspended || sink?.redeliver(event) !== true) this.monitor.counters.paused += 1;
  }

  /**
   * Converts a bus event to the form that expressions read. Stage 1 may have added the device attributes as `facts`.
   */
  #toEvent(busEvent: BusEvent & Pick<RuleEvent, 'facts'>): RuleEvent {
    const { topic, value, headers, source, facts } = busEvent;
    const captures = this.rule.capturesOf(busEvent);
    if (facts === undefined) return { topic, value, headers, source, captures, variables: undefined };
    return { topic, value, headers, source, captures, variables: undefined, facts };
  }

  // Creation of the modes.

  #createTenancy(clock: Clock, quota: TenantQuota | undefined): Tenancy {
    const { monitor } = this;
    if (quota === undefined) {
      const deps = {
        clock,
        monitor,
        cancel: this.#cancel,
        isFull: this.#isAtConcurrencyLimit,
        take: this.#completeAttributes,
      };
      return { kind: 'operator', queue: new EventGate(deps, must(this.rule.meter, 'the meter of a rule')) };
    }
    const mayRun = (): boolean => {
      if (quota.budget.isLowFor('event') || this.#isAtConcurrencyLimit()) return false;
      // `hasBusySteps` is true while the running actions of the tenant use much of their memory quota.
      return this.#processor.kind === 'stateful' || !quota.hasBusySteps(this.#processor.runningCount);
    };
    const run = (event: BusEvent): void => void this.#completeAttributes(event);
    const queue = new TenantQueue({ clock, quota, monitor, mayRun, run });
    return { kind: 'tenant', quota, queue, openEvents: new OpenEvents(clock, quota) };
  }

  #createDurability({ sinks, clock, clusterData }: RuleRunnerDeps, quota: TenantQuota | undefined): Durability {
    if (sinks === undefined) return { kind: 'standalone' };
    const sink = new RuleSink(
      { sinks, clock, monitor: this.monitor },
      this.rule.name,
      this.#receive,
      quota?.idTables.create(clock),
    );
    const refused = (error: ClusterError): void => this.monitor.outputFailed(error);
    const deps = { sinks, clock, cancel: this.#cancel, tenant: quota?.budget.tenant, refused };
    const hasData = (): boolean => (clusterData?.state ?? 'present') === 'present';
    return { kind: 'durable', sink, hasData, createOutputs: (openSteps) => new OutputTracker(deps, openSteps) };
  }

  #openProcessor(next: CompiledRule, cluster: RuleCluster | undefined): Processor {
    if (next.role === undefined) {
      if (cluster !== undefined) this.#stateless.prepare(next, cluster);
      return this.#stateless;
    }
    const current = this.#processor.kind === 'stateful' ? this.#processor : undefined;
    if (current?.keyed.role.name === next.role.name) return current;
    const created = new StatefulProcessor(this.#parts, next, cluster, current);
    if (this.#isPaused) created.keyed.state.pause(true);
    return created;
  }

  /**
   * Returns the rule's replicated stores: its state, and the stored events of its stateless versions. Each has a
   * `role`, the name under which its keys are assigned to nodes.
   */
  #listKeyedStores(): readonly KeyedRule[] {
    return [this.keyed, this.#stateless.storedRole].filter((role) => role !== undefined);
  }

  /**
   * Registers the current version as a sink, with the roles that data nodes must replicate. The store of events is
   * still missing if the first data node has appeared since that version began to start.
   */
  async #registerSink(): Promise<void> {
    if (this.#missesStore) {
      const cluster = await ruleHostOf(this.#parts).cluster?.();
      if (this.#sinkStopped !== undefined) return;
      this.#stateless.prepare(this.rule, cluster);
    }
    const roles = this.#listKeyedStores().map(({ role }) => role);
    await this.#sink?.use(this.rule, roles);
  }

  get #missesStore(): boolean {
    return this.#stateless.storedRole === undefined && this.#stateless.storesEvents(this.rule);
  }

  /** A rule without subscriptions has not started yet, so its `run` registers it. */
  readonly #onClusterData = (): void => {
    if (this.#subscriptions.size === 0 || !this.#missesStore) return;
    this.#registerSink().catch((error: unknown) => this.monitor.report(error));
  };

  // Switching to a new version.

  #buildActions(next: CompiledRule, notifySteps: NotifySteps): Actions {
    const { deps, tenancy, cancel, monitor } = this.#parts;
    const { bus, clock, services } = deps;
    const gate = tenancy.kind === 'operator' ? tenancy.queue : undefined;
    const flow = this.failedActions?.createFlow(next);
    const parts = { bus, clock, services, cancel, notifySteps, flow, monitor, isReplaced: () => this.rule !== next };
    if (next.role === undefined) {
      return { flow, runActions: buildForEvents(next, { ...parts, scheduler: gate?.scheduler }, monitor) };
    }
    const alarmMessages = next.plan.alarm && new AlarmMessages(() => this.keyed);
    const runActions = buildForOutputs(next, { ...parts, alarmMessages, scheduler: gate?.outputScheduler }, monitor);
    return { flow, runActions };
  }

  /**
   * Switches to the new version. It awaits nothing before its last line, so each event sees either the old version or
   * the new one.
   */
  async #switchTo(
    next: CompiledRule,
    actions: Actions,
    joins: RuleJoins | undefined,
    cluster: RuleCluster | undefined,
  ): Promise<void> {
    const { tenancy, alarmEnds, monitor } = this.#parts;
    const [old, oldProcessor, oldState] = [this.#version, this.#processor, this.keyed];
    try {
      this.#processor = this.#openProcessor(next, cluster);
    } catch (error) {
      joins?.close();
      throw error;
    }
    const keepsState = this.keyed === oldState;
    // Active alarms survive only if the state stays and the new version has an alarm too. Otherwise they are cleared.
    // That begins before the old lookups (`with`) are closed, because reading the alarms needs them.
    const nextAlarmState = next.plan.alarm && this.keyed;
    const clearing = alarmEnds.run(nextAlarmState === oldState ? undefined : oldState, old.removed, nextAlarmState);
    this.#closeJoins(joins);
    const evaluate = createEventEvaluator(
      next,
      joins,
      tenancy.kind === 'operator' ? tenancy.queue.use(next) : undefined,
    );
    this.#version = { rule: next, evaluate, ...actions, joins, removed: new RemovedDevices(next) };
    this.#stateless.switchTo(this.#version);
    this.#switchAttributes(old.rule, next);
    monitor.forgetFailures();
    monitor.note = undefined;
    // The state starts again if it has a new store, or if the fields that determine its meaning, whose hash is `shape`,
    // have changed. `reset(0)` logs that. The discarded keys are counted when they are loaded.
    if (oldState !== undefined && (!keepsState || old.rule.plan.shape !== next.plan.shape)) monitor.reset(0);
    this.#switchInputs(oldProcessor, cluster);
    await Promise.all([clearing, keepsState ? oldState?.state.reload(next.plan) : oldState?.erase()]);
  }

  #switchAttributes(old: CompiledRule, next: CompiledRule): void {
    if (this.#attributes === undefined && next.attributes.names.length > 0) {
      const quota = findQuota(this.#parts);
      const lease = must(ruleHostOf(this.#parts).openAttributes?.(quota), 'a host that knows devices');
      this.#attributes = new RuleAttributes({
        ...this.#parts.deps,
        monitor: this.monitor,
        quota,
        cacheLease: lease,
        isFull: this.#isAtConcurrencyLimit,
      });
    }
    this.#attributes?.switchToVersion(next, hasSameTopics(old, next));
  }

  #switchInputs(old: Processor, cluster: RuleCluster | undefined): void {
    const next = this.#processor;
    if (next.kind === 'stateful' && next !== old && cluster !== undefined) next.fetchLatest();
    this.#updateSubscriptions();
    if (next.kind === 'stateful') next.restartFeeds();
    else if (old.kind === 'stateful') old.stopFeeds();
  }

  async #openJoins({ joins: plans, file }: CompiledRule): Promise<RuleJoins> {
    const host = ruleHostOf(this.#parts);
    const hasLatest = plans.some(({ kind }) => kind === 'latest');
    const joins = new RuleJoins(
      hasLatest
        ? (this.#version.joins?.latest ??
            new LatestValues(host.codec, findQuota(this.#parts)?.keys, host.heapLimitBytes))
        : undefined,
    );
    try {
      for (const plan of plans) await joins.open(plan, host, file, () => this.keyed?.state.reload(this.rule.plan));
      return joins;
    } catch (error) {
      joins.close();
      throw error;
    }
  }

  /** Closes the joins of the current version. The latest values are released unless the next version reuses them. */
  #closeJoins(next: RuleJoins | undefined): void {
    const { joins } = this.#version;
    joins?.close();
    if (joins?.latest !== next?.latest) joins?.latest?.release();
  }

  /**
   * Reconciles the subscriptions. Those that the new version also needs stay open, so that no event is lost between two
   * versions.
   */
  #updateSubscriptions(): void {
    const { deps, options: runnerSettings, monitor } = this.#parts;
    const { bus } = deps;
    const { name, from, placement, joins, plan, fingerprint } = this.rule;
    const options: SubscribeOptions = {
      id: `rule ${name}`,
      concurrency: runnerSettings.concurrency,
      queueMax: runnerSettings.queueMax,
      onDropped: (count) => monitor.lost(count, 'its queue was full'),
      onGap: ({ node, from: first, to: last }) =>
        last === undefined
          ? monitor.mayHaveLost(node)
          : monitor.lost(last - first + 1, 'another node could not deliver them'),
    };
    const group = { name: groupOf(name), strategy: placement === 'one' ? 'oldest' : 'by-key' } as const;
    const latest = joins.filter(({ kind }) => kind === 'latest').map(({ source }) => source);
    const desired = new Map<string, () => Pick<BusSubscription, 'stop'>>();
    if (latest.length > 0) {
      desired.set(['latest', ...latest].join('\n'), () =>
        bus.subscribe(latest, (event) => this.#onLatest(event), { id: `rule ${name} latest` }),
      );
    }
    if (from.length > 0) {
      desired.set([placement, ...from].join('\n'), () =>
        bus.subscribe(from, (event) => this.#receivePlain(event), { ...options, group }),
      );
    }
    // A paused rule sends no commands, so the other side of an edge link must not leave its own to it.
    const runningRules = this.#isPaused ? undefined : deps.host?.runningRules;
    if (from.length > 0 && fingerprint !== undefined && runningRules !== undefined) {
      desired.set(`fingerprint ${fingerprint}`, () => ({ stop: runningRules.announce(name, fingerprint) }));
    }
    if (plan.alarm !== undefined) desired.set('alarm', () => serveAlarmRequests(name, deps, () => this.keyed));
    const { topics } = this.#version.removed;
    const follow = () => followRemovals(name, deps, monitor, this.#removalTarget);
    if (topics.length > 0) desired.set(['removals', ...topics].join('\n'), follow);
    for (const [id, subscription] of this.#subscriptions) {
      if (desired.delete(id)) continue;
      subscription.stop();
      this.#subscriptions.delete(id);
    }
    for (const [id, subscribe] of desired) this.#subscriptions.set(id, subscribe());
  }

  #onLatest(event: BusEvent): void {
    const { topic, value } = event;
    try {
      this.keyed?.takeLatest(topic, value, findOrder(event, this.#parts.deps.clock.wallMs()));
    } catch (error) {
      this.monitor.latestFailed(error, topic);
    }
  }
}

/** A version may take over the queued events of another only if both have the same `from`. */
function hasSameTopics(left: CompiledRule, right: CompiledRule): boolean {
  return left.from.join('\n') === right.from.join('\n');
}
