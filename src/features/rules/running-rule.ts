import { must } from '../../base/assert.js';
import { CancelSource } from '../../base/cancel.js';
import { after, type Clock } from '../../base/clock.js';
import { ClusterError } from '../../base/errors.js';
import { findOrder } from '../devices/api/machine/report-order.js';
import type { BusEvent, BusSubscription, SubscribeOptions } from '../../cluster/bus/api.js';
import type { FoundLag } from '../../host/lags.js';
import { createJudge, type Verdict } from './event-judge.js';
import { RuleFacts } from './facts/rule-facts.js';
import type { RunActions } from './flow/flow-runner.js';
import { KeptOutputs } from './kept-outputs.js';
import type { RuleEvent } from './machine/rule-effects.js';
import { messageToHeapBytes } from './quota/heap-bytes.js';
import { OpenEvents } from './quota/open-events.js';
import { TenantQuota } from './quota/tenant-quota.js';
import { RuleMessages } from './receivers/rule-messages.js';
import { RuleMonitor } from './rule-monitor.js';
import {
  findQuota,
  ruleHostOf,
  type Replication,
  type RuleParts,
  type RuleVersion,
  type Tenancy,
} from './rule-parts.js';
import { buildForEvents, buildForOutputs } from './rule-program.js';
import type { CompiledRule } from './rule-reader.js';
import { groupOf, RuleSink, type TakeEvent } from './rule-sink.js';
import type { RuleRunnerDeps, RuleStats, RunnerSettings } from './runner-options.js';
import { EventGate } from './scheduling/event-gate.js';
import { TenantQueue } from './scheduling/tenant-queue.js';
import { answerAlarmRequests } from './state/answer-alarm-requests.js';
import { AlarmEnds } from './state/end-alarms.js';
import { followRemovals, forgetRemoved } from './state/follow-removals.js';
import type { KeyedRule } from './state/keyed-rule.js';
import { LatestValues } from './state/latest-values.js';
import { RemovedDevices } from './state/removed-devices.js';
import type { RuleCluster } from './state/rule-host.js';
import { RuleJoins } from './state/rule-joins.js';
import { StatefulProcessor } from './stateful-processor.js';
import { StatelessProcessor } from './stateless-processor.js';
import { AlarmMessages } from './steps/alarm-messages.js';
import { NotifySteps } from './steps/notify-steps.js';

type Processor = StatelessProcessor | StatefulProcessor;

/** An event whose evaluation has paused: as it came, and as the rule sees it. */
type PausedEvent = Readonly<{ given: BusEvent; event: RuleEvent; id: string | undefined; isOwn: boolean | undefined }>;

/**
 * One rule on this node, through all its versions.
 *
 * A rule runs a user's expressions on values of any size, on the thread that also renews the node's leases. So its work is counted in *steps*
 * (about one operator of an expression; not the `steps` of a rule file, which are called actions here), and only so many run in one *turn* of
 * the event loop. What cannot run yet waits in a queue, in order. Usually nothing waits, and an event passes stages 1 to 5 below in one call.
 *
 * ## Two kinds of events
 *
 * A *plain* event comes from the bus, and has no `id`. Nobody sends it again, so a full queue drops it and counts it as lost.
 * An *acknowledged* event is one whose sender, such as a device, waits for the result. It comes from `RuleSink` with an `id`. A full queue
 * refuses it with an error, and its sender repeats it.
 *
 * ## Three independent modes
 *
 * - `Tenancy`: a tenant's rule lives within a quota, while long work of the operator's rule pauses. It is fixed for life.
 * - `Replication`: what an acknowledgement waits for. It is fixed for life.
 * - `Processor`: stateless or stateful. A new version can change it.
 *
 * ## The way of an event
 *
 * ```text
 * stage              queue                   the event waits there while
 * 0 the bus          its subscription        `concurrencyMax` calls are open (plain events only)
 * 1 #receive         FactsQueue              its device is read from the directory, if the rule uses facts such as labels
 * 2 #schedule        tenant: TenantQueue     the tenant lacks steps, or too many actions run (plain events only)
 *                    operator: EventGate     the work for an earlier event has paused
 * 3 #completeFacts   FactsQueue              a version that began during stage 2 reads further facts
 * 4 #evaluate        (RuleScheduler)         its own `where` (stateless) or `each` (stateful) has paused
 * 5 #dispatch
 *   stateless        none                    the actions run now, or:
 *                    StoredEvents            an acknowledged event is stored first; it passes stages 6 and 8 as its own output
 *   stateful         KeyedRule, with:
 * 6                  ChangeQuestions         the owner of its key is asked whether it would change the state (operator only); if not, it ends here
 *                    EventForwarder          it travels to the node that owns its key
 * 7                  tenant: TenantQueue     that node lacks steps (plain events only); then it changes the state
 *                    operator: KeyQueue
 * 8 an output        Outbox                  its write is not confirmed, or too many actions run
 * 9                  FactsQueue              it lacks facts; then the actions run
 * ```
 *
 * Acknowledged events skip the queues marked "plain events only". They are refused instead: at stage 4 or 7 for lack of steps, and at stage 5 if
 * too many actions run. Of these queues only the outbox, which includes stored events, is saved with the rule's state. They are separate
 * because each keeps another order: that of a device, of the rule, or of a key.
 *
 * ## States
 *
 * created -> `run` -> running -> `unsubscribe` -> draining -> `stop` -> stopped
 *
 * Each further `run` replaces the version. Queues outlive versions, and a waiting event meets the version that runs when its turn comes.
 * If `from` changes, the queue of stage 2 is drained first, and the events that wait for facts are dropped.
 *
 * A running rule can be paused, by a person or by the suspension of its tenant. It stays subscribed, drops its events at stage 4, and its timers
 * stand still. That has nothing to do with long work that pauses.
 */
export class RunningRule {
  readonly monitor: RuleMonitor;
  readonly messages: RuleMessages;
  readonly #parts: RuleParts;
  readonly #cancel = new CancelSource();
  /** By a string that changes when the subscription must change. */
  readonly #subscriptions = new Map<string, Pick<BusSubscription, 'stop'>>();
  readonly #stateless: StatelessProcessor;
  /** That of the current version. */
  #processor: Processor;
  #version: RuleVersion;
  /** From the first version on that reads the device of an event. */
  #facts: RuleFacts | undefined;
  #sinkStopped: Promise<unknown> | undefined;
  #isPaused = false;
  #isPausedByPerson = false;
  /** A stateful rule always takes events, because its outbox limits its actions. */
  readonly #isFull = (): boolean => this.#processor.kind === 'stateless' && this.#processor.isFull;
  readonly #removalTarget = () => ({ keyed: this.keyed, removed: this.#version.removed });

  constructor(deps: RuleRunnerDeps, rule: CompiledRule, options: RunnerSettings) {
    const quota = rule.budget && TenantQuota.of(rule.budget);
    const removed = new RemovedDevices(rule);
    // No event comes before the first `run`.
    this.#version = { rule, removed, joins: undefined, judge: () => false, runActions: () => undefined };
    this.monitor = new RuleMonitor(rule.name, deps, quota);
    this.messages = new RuleMessages(rule.name, deps, this.monitor);
    this.#parts = {
      deps,
      options,
      tenancy: this.#createTenancy(deps.clock, quota),
      replication: this.#createReplication(deps, quota),
      monitor: this.monitor,
      messages: this.messages,
      alarmEnds: new AlarmEnds(deps, this.monitor, (alarms) => void this.messages.announce(alarms)),
      cancel: this.#cancel,
      version: () => this.#version,
      facts: () => this.#facts,
    };
    this.#stateless = new StatelessProcessor(this.#parts);
    this.#processor = this.#stateless;
    this.pause(false);
    if (quota) this.#cancel.listen(quota.suspension.changes.add(() => this.pause(this.#isPausedByPerson)));
  }

  get rule(): CompiledRule {
    return this.#version.rule;
  }

  /** The state of a stateful version. */
  get keyed(): KeyedRule | undefined {
    return this.#processor.kind === 'stateful' ? this.#processor.keyed : undefined;
  }

  /** Runs a version of the rule. It first opens all that this version needs. If that fails, the version before goes on. */
  async run(next: CompiledRule): Promise<void> {
    const { deps, options, tenancy, replication } = this.#parts;
    for (const doubt of next.findDoubts()) deps.logger.warn('a rule is doubtful', { file: next.file, doubt });
    const notifySteps = new NotifySteps(this.messages);
    const runActions = this.#buildActions(next, notifySteps);
    if (notifySteps.senders.size > 0) await this.messages.open(notifySteps);
    const isStateful = next.role !== undefined;
    const cluster =
      isStateful || this.#stateless.storesEvents(next) ? await ruleHostOf(this.#parts).cluster?.() : undefined;
    const joins = isStateful || next.joins.length > 0 ? await this.#openJoins(next) : undefined;
    if (!hasSameTopics(this.rule, next) && tenancy.queue.isBusy) await tenancy.queue.drain(options.drainMs);
    await this.#switchTo(next, runActions, joins, cluster);
    await this.messages.use(notifySteps);
    if (replication.kind === 'standalone') return;
    await replication.sink.use(
      next,
      replication.kind === 'replicated' ? this.#listRoles().map(({ role }) => role) : [],
    );
  }

  /** The rule of a suspended tenant stays paused, whatever a person asks. */
  pause(isAsked: boolean): void {
    this.#isPausedByPerson = isAsked;
    const isPaused = isAsked || findQuota(this.#parts)?.suspension.isOn === true;
    if (isPaused !== this.#isPaused) this.keyed?.state.pause(isPaused);
    this.#isPaused = isPaused;
  }

  /** Takes no further events. `stop` calls it again, because a `run` that was under way may have subscribed since. */
  unsubscribe(reason: string | undefined): void {
    const { replication } = this.#parts;
    if (this.#processor.kind === 'stateful') this.#processor.stopFeeds();
    if (replication.kind !== 'standalone') {
      this.#sinkStopped = Promise.all([this.#sinkStopped, replication.sink.stop(reason)]);
    }
    for (const subscription of this.#subscriptions.values()) subscription.stop();
  }

  /**
   * Drains the queues in the order in which events pass them, each for up to `drainMs`, and hands the state over. A deleted rule drops what is
   * queued, clears its alarms and erases its state. `RuleRunner.stop` has the reasons. Call it once.
   */
  async stop(reason: string | undefined): Promise<void> {
    const { deps, options, tenancy, alarmEnds } = this.#parts;
    const { drainMs } = options;
    const isDeleted = reason === 'deleted';
    this.unsubscribe(reason);
    this.monitor.stop();
    if (this.#facts !== undefined) await this.#facts.drain(isDeleted ? 0 : drainMs);
    await tenancy.queue.drain(isDeleted ? 0 : drainMs);
    if (isDeleted) await this.messages.stop(true);
    const clearing = isDeleted ? alarmEnds.run(this.keyed, this.#version.removed) : undefined;
    const ends = this.#listRoles().map((role) =>
      isDeleted ? role.erase() : role.leave(drainMs, reason === 'removed'),
    );
    await Promise.all([clearing, ...ends]);
    const cancelDeadline = deps.clock.setTimer(after(deps.clock.now(), drainMs), () => this.#cancel.cancel());
    // This ends, because the bus rejects whatever still waits after the cancellation.
    const idle = this.#stateless.whenIdle();
    if (idle !== undefined) await idle;
    cancelDeadline();
    this.#cancel.cancel();
    this.#closeJoins(undefined);
    this.#facts?.close();
    await this.messages.stop(false);
    await this.#sinkStopped;
  }

  stats(): RuleStats {
    const { counters, lastError, note, missingField, lacksFields } = this.monitor;
    const [keyed] = this.#listRoles();
    const { name, file } = this.rule;
    const state = keyed && { keys: keyed.state.store.size, alarms: keyed.alarmCount, pending: keyed.state.outbox.size };
    const stats = { name, file, counters: { ...counters }, lastError, paused: this.#isPaused, state, note };
    return { ...stats, ...(missingField !== undefined && { missingField }), ...(lacksFields && { lacksFields }) };
  }

  lags(): readonly FoundLag[] {
    return this.#listRoles().flatMap(({ state }): FoundLag[] => {
      const waiting = state.outbox.size;
      if (waiting === 0) return [];
      return [{ kind: 'rule', name: this.rule.name, waiting, findOldestMs: () => state.findOldestMs() }];
    });
  }

  // The way of an event. Stages that a queue calls are fields, so that passing them creates no closure.

  /** Stage 1. A paused rule reads no device for an event that it will drop. */
  readonly #receive: TakeEvent = (event, id, isOwn) =>
    this.#facts && !this.#isPaused
      ? this.#facts.admit(this.#schedule, event, id, isOwn)
      : this.#schedule(event, id, isOwn);

  /** Stage 2. The bus gets no promise for a tenant's event, or later ones would wait in its queue, where nobody counts their bytes. */
  readonly #schedule: TakeEvent = (event, id, isOwn) => {
    const { kind, queue } = this.#parts.tenancy;
    if (kind === 'operator') return queue.take(event, id, isOwn);
    if (id !== undefined) return this.#completeFacts(event, id, isOwn);
    return queue.isBusy ? queue.add(event, messageToHeapBytes(event)) : void this.#completeFacts(event);
  };

  /** Stage 3. */
  readonly #completeFacts: TakeEvent = (event, id, isOwn) =>
    this.#facts && !this.#isPaused
      ? this.#facts.complete(this.#process, event, id, isOwn)
      : this.#process(event, id, isOwn);

  /** Stages 4 and 5. Here a tenant without steps refuses an acknowledged event. */
  readonly #process: TakeEvent = (event, id, isOwn) => {
    if (id !== undefined && !this.#isPaused) this.rule.budget?.checkCapacity('event');
    const result = this.#isPaused ? this.#dropWhilePaused(id) : this.#evaluate(event, id, isOwn);
    // The removal of a device would restart the timers of its key like any event, so the key is forgotten behind it.
    if (this.#version.removed.isSelected(event.topic)) forgetRemoved(this.#removalTarget(), event.topic, this.monitor);
    return result;
  };

  /** Stage 4. An expression that fails is counted, and its event is acknowledged nevertheless. */
  #evaluate(given: BusEvent, id: string | undefined, isOwn?: boolean): void | Promise<void> {
    const { monitor } = this;
    const { rule, judge } = this.#version;
    let event: RuleEvent | undefined;
    let verdict: Verdict | Promise<Verdict>;
    try {
      // Most events fail `where`, and then cost no message of their own.
      if (!rule.isWhereFirst || monitor.watchers.size > 0) event = this.#toEvent(given);
      verdict = judge(given, event);
      if (verdict === false) return monitor.ended('filtered', event ?? given);
      event ??= this.#toEvent(given);
    } catch (error) {
      return monitor.failed(error, event ?? given);
    }
    if (typeof verdict !== 'object') return this.#dispatch(verdict, event, id, isOwn);
    return this.#awaitVerdict(verdict, { given, event, id, isOwn });
  }

  /** A verdict holds only for the version that gave it. If that was replaced meanwhile, the event goes back to stage 3. */
  #awaitVerdict(verdict: Promise<Verdict>, { given, event, id, isOwn }: PausedEvent): Promise<void> {
    const { rule } = this;
    return verdict.then(
      (known) => {
        if (this.rule === rule) return this.#dispatch(known, event, id, isOwn);
        if (hasSameTopics(this.rule, rule)) return this.#completeFacts(given, id, isOwn);
        if (id !== undefined) throw new ClusterError('stopped', 'the rule has changed before it took the event');
        return this.monitor.lost(1, 'the rule has changed before it took them');
      },
      (error: unknown) => {
        if (id !== undefined && this.#cancel.cancelled) throw new ClusterError('stopped', 'the rule has stopped');
        this.monitor.failed(error, event);
      },
    );
  }

  /** Stage 5. A stateless version gives a boolean, and a stateful one the key. */
  #dispatch(verdict: Verdict, event: RuleEvent, id: string | undefined, isOwn?: boolean): void | Promise<void> {
    if (verdict === false) return this.monitor.ended('filtered', event);
    if (verdict === true) {
      return id === undefined ? this.#stateless.runPlain(event) : this.#stateless.runAcknowledged(event, id);
    }
    try {
      return this.keyed?.take(verdict, event, id, isOwn);
    } catch (error) {
      return this.monitor.failed(error, event);
    }
  }

  /** Who pauses a rule expects to miss the next events, but perhaps not those that were acknowledged before, and come from its backlog. */
  #dropWhilePaused(id: string | undefined): void {
    const { replication } = this.#parts;
    if (id !== undefined && replication.kind !== 'standalone' && replication.sink.findTimeMs(id) !== undefined) {
      this.monitor.lost(1, 'it was paused while they waited in its backlog');
    } else this.monitor.counters.paused += 1;
  }

  #toEvent(given: BusEvent & Pick<RuleEvent, 'facts'>): RuleEvent {
    const { topic, value, headers, source, facts } = given;
    const captures = this.rule.capturesOf(given);
    if (facts === undefined) return { topic, value, headers, source, captures, variables: undefined };
    return { topic, value, headers, source, captures, variables: undefined, facts };
  }

  // The modes.

  #createTenancy(clock: Clock, quota: TenantQuota | undefined): Tenancy {
    const { monitor } = this;
    if (quota === undefined) {
      const deps = { clock, monitor, cancel: this.#cancel, isFull: this.#isFull, take: this.#completeFacts };
      return { kind: 'operator', queue: new EventGate(deps, must(this.rule.meter, 'the meter of a rule')) };
    }
    const mayRun = (): boolean => {
      if (quota.budget.isLowFor('event') || this.#isFull()) return false;
      return this.#processor.kind === 'stateful' || !quota.hasBusySteps(this.#processor.runningCount);
    };
    const run = (event: BusEvent): void => void this.#completeFacts(event);
    const queue = new TenantQueue({ clock, quota, monitor, mayRun, run });
    return { kind: 'tenant', quota, queue, openEvents: new OpenEvents(clock, quota) };
  }

  #createReplication({ sinks, clock, isPlain }: RuleRunnerDeps, quota: TenantQuota | undefined): Replication {
    if (sinks === undefined) return { kind: 'standalone' };
    const sink = new RuleSink(sinks, this.rule.name, this.#receive, quota?.idTables.create(clock));
    if (isPlain === true) return { kind: 'unreplicated', sink };
    const refused = (error: ClusterError): void => this.monitor.outputFailed(error);
    const deps = { sinks, clock, cancel: this.#cancel, tenant: quota?.budget.tenant, refused };
    return { kind: 'replicated', sink, createOutputs: (openSteps) => new KeptOutputs(deps, openSteps) };
  }

  #openProcessor(next: CompiledRule, cluster: RuleCluster | undefined): Processor {
    if (next.role === undefined) {
      this.#stateless.prepare(next, cluster);
      return this.#stateless;
    }
    const current = this.#processor.kind === 'stateful' ? this.#processor : undefined;
    if (current?.keyed.role.name === next.role.name) return current;
    const created = new StatefulProcessor(this.#parts, next, cluster, current);
    if (this.#isPaused) created.keyed.state.pause(true);
    return created;
  }

  /** What the rule has in placement: its state, and the stored events of its stateless versions. */
  #listRoles(): readonly KeyedRule[] {
    return [this.keyed, this.#stateless.storedRole].filter((role) => role !== undefined);
  }

  // The change of a version.

  #buildActions(next: CompiledRule, notifySteps: NotifySteps): RunActions {
    const { deps, tenancy, cancel, monitor } = this.#parts;
    const { bus, clock, services } = deps;
    const gate = tenancy.kind === 'operator' ? tenancy.queue : undefined;
    const parts = { bus, clock, services, cancel, notifySteps, isReplaced: () => this.rule !== next };
    if (next.role === undefined) return buildForEvents(next, { ...parts, scheduler: gate?.scheduler }, monitor);
    const alarmMessages = next.plan.alarm && new AlarmMessages(() => this.keyed);
    return buildForOutputs(next, { ...parts, alarmMessages, scheduler: gate?.outputScheduler }, monitor);
  }

  /** It awaits nothing before its last line, so each event meets the old version or the new one. */
  async #switchTo(
    next: CompiledRule,
    runActions: RunActions,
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
    // Active alarms go on only in the same state, and in a version with an alarm. Reading the others needs the old joins.
    const alarmState = next.plan.alarm && this.keyed;
    const clearing = alarmEnds.run(alarmState === oldState ? undefined : oldState, old.removed, alarmState);
    this.#closeJoins(joins);
    const judge = createJudge(next, joins, tenancy.kind === 'operator' ? tenancy.queue.use(next) : undefined);
    this.#version = { rule: next, judge, runActions, joins, removed: new RemovedDevices(next) };
    this.#stateless.switchTo(this.#version);
    this.#switchFacts(old.rule, next);
    monitor.forgetFailures();
    monitor.note = undefined;
    if (oldState !== undefined && (!keepsState || old.rule.plan.shape !== next.plan.shape)) monitor.reset(0);
    this.#switchInputs(oldProcessor, cluster);
    await Promise.all([clearing, keepsState ? oldState?.state.reload(next.plan) : oldState?.erase()]);
  }

  #switchFacts(old: CompiledRule, next: CompiledRule): void {
    if (this.#facts === undefined && next.facts.names.length > 0) {
      const quota = findQuota(this.#parts);
      const lease = must(ruleHostOf(this.#parts).openFacts?.(quota), 'a host that knows devices');
      this.#facts = new RuleFacts({ ...this.#parts.deps, monitor: this.monitor, quota, lease, isFull: this.#isFull });
    }
    this.#facts?.use(next, hasSameTopics(old, next));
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

  /** The next version may go on with the latest values. */
  #closeJoins(next: RuleJoins | undefined): void {
    const { joins } = this.#version;
    joins?.close();
    if (joins?.latest !== next?.latest) joins?.latest?.release();
  }

  /** Keeps each subscription that the new version needs too, so that no event falls between two versions. */
  #updateSubscriptions(): void {
    const { deps, options: limits, monitor } = this.#parts;
    const { bus } = deps;
    const { name, from, placement, joins, plan } = this.rule;
    const options: SubscribeOptions = {
      id: `rule ${name}`,
      concurrencyMax: limits.concurrencyMax,
      queueMax: limits.queueMax,
      overflow: 'drop-oldest',
      onDropped: (count) => monitor.lost(count, 'its queue was full'),
      onGap: ({ node, from: first, to: last }) =>
        last === undefined
          ? monitor.mayHaveLost(node)
          : monitor.lost(last - first + 1, 'another node could not deliver them'),
    };
    const group = { name: groupOf(name), strategy: placement === 'one' ? 'oldest' : 'by-key' } as const;
    const latest = joins.filter(({ kind }) => kind === 'latest').map(({ source }) => source);
    const wanted = new Map<string, () => Pick<BusSubscription, 'stop'>>();
    if (latest.length > 0) {
      wanted.set(['latest', ...latest].join('\n'), () =>
        bus.subscribe(latest, (event) => this.#onLatest(event), { id: `rule ${name} latest` }),
      );
    }
    if (from.length > 0) {
      wanted.set([placement, ...from].join('\n'), () =>
        bus.subscribe(from, (event) => this.#receive(event), { ...options, group }),
      );
    }
    if (plan.alarm !== undefined) wanted.set('alarm', () => answerAlarmRequests(name, deps, () => this.keyed));
    const { topics } = this.#version.removed;
    const follow = () => followRemovals(name, deps, monitor, this.#removalTarget);
    if (topics.length > 0) wanted.set(['removals', ...topics].join('\n'), follow);
    for (const [id, subscription] of this.#subscriptions) {
      if (wanted.delete(id)) continue;
      subscription.stop();
      this.#subscriptions.delete(id);
    }
    for (const [id, subscribe] of wanted) this.#subscriptions.set(id, subscribe());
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

/** A version may take over the waiting events of another only if both have the same `from`. */
function hasSameTopics(left: CompiledRule, right: CompiledRule): boolean {
  return left.from.join('\n') === right.from.join('\n');
}
