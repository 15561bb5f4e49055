import { must } from '../../base/assert.js';
import { CancelSource } from '../../base/cancel.js';
import { after } from '../../base/clock.js';
import { LiveList } from '../../base/collections/live-list.js';
import { ClusterError } from '../../base/errors.js';
import { Pending } from '../../base/pending.js';
import type { RuleEvent } from './machine/rule-effects.js';
import type { BusEvent, BusSubscription, SubscribeOptions } from '../../cluster/bus/api.js';
import { findOrder } from '../../base/report-order.js';
import type { FoundLag } from '../../host/lags.js';
import type { RuleMessage } from './api.js';
import { createJudge, findKey, type JudgeEvent, setVariables, type Verdict } from './event-judge.js';
import { findTopicDevice } from './facts/fact-names.js';
import { RuleFacts } from './facts/rule-facts.js';
import type { RunActions } from './flow/flow-runner.js';
import { KeptOutputs, type OpenStep } from './kept-outputs.js';
import { EventGate, type EventGateDeps } from './scheduling/event-gate.js';
import { RuleMessages } from './receivers/rule-messages.js';
import { findFillMax } from './rule-hops.js';
import { RuleMonitor } from './rule-monitor.js';
import { buildForEvents, buildForOutputs } from './rule-program.js';
import type { CompiledRule } from './rule-reader.js';
import { groupOf, RuleSink } from './rule-sink.js';
import type { RuleRunnerDeps, RuleStats, RunnerSettings } from './runner-options.js';
import { TenantQueue } from './scheduling/tenant-queue.js';
import { messageToHeapBytes } from './quota/heap-bytes.js';
import { OpenEvents } from './quota/open-events.js';
import { stuckAfterMs } from './quota/stuck-work.js';
import { TenantQuota } from './quota/tenant-quota.js';
import { tenantRequestsOf } from './quota/tenant-requests.js';
import { answerAlarmRequests } from './state/answer-alarm-requests.js';
import { stateKeyOf } from './state/alarm-topic.js';
import { AlarmEnds } from './state/end-alarms.js';
import { followRemovals, forgetRemoved } from './state/follow-removals.js';
import { isAlarm, noteAlarm } from './state/note-alarm.js';
import { KeyedRule, type KeyedRuleDeps } from './state/keyed-rule.js';
import { LatestValues } from './state/latest-values.js';
import { PresentState } from './state/present-state.js';
import { createFinders, RemovedDevices } from './state/removed-devices.js';
import type { PresentEvent, RuleCluster, RuleHost } from './state/rule-host.js';
import { RuleJoins } from './state/rule-joins.js';
import { heapToCapacity } from './state/state-capacity.js';
import { StoredEvents } from './state/stored-events.js';
import { AlarmMessages, findDelay } from './steps/alarm-messages.js';
import { NotifySteps } from './steps/notify-steps.js';
import { LiveTotal } from './totals/live-total.js';

/** An event as it came and as the rule sees it. */
type TakenEvent = Readonly<{ given: BusEvent; event: RuleEvent; id: string | undefined; isOwn: boolean | undefined }>;

type Take = EventGateDeps['take'];

/** One rule at this node, through all its versions. */
export class RunningRule {
  readonly monitor: RuleMonitor;
  readonly messages: RuleMessages;
  rule: CompiledRule;
  /** Only a rule with state has it. */
  keyed: KeyedRule | undefined = undefined;
  readonly #deps: RuleRunnerDeps;
  readonly #options: RunnerSettings;
  readonly #cancel = new CancelSource();
  /** The events of all versions whose actions run. */
  #runningCount = 0;
  /** Set while `stop` waits for their end. */
  #idle: Pending | undefined;
  /** By a text that changes when the subscription must change. */
  readonly #subscriptions = new Map<string, Pick<BusSubscription, 'stop'>>();
  readonly #sink: RuleSink | undefined;
  /** Only with replication. */
  readonly #createOutputs: ((openSteps?: LiveList<OpenStep>) => KeptOutputs) | undefined;
  /** Those for which acknowledgements wait. */
  readonly #openSteps = new LiveList<OpenStep>();
  /** Both only for the rule of a tenant. Its events wait here, where their bytes are counted, and not in the bus. */
  readonly #quota: TenantQuota | undefined;
  readonly #backlog: TenantQueue<BusEvent> | undefined;
  /** Only for a rule of the operator. */
  readonly #gate: EventGate | undefined;
  readonly #alarmEnds: AlarmEnds;
  #judge: JudgeEvent = () => false;
  #unlisted: Promise<unknown> | undefined;
  /**
   * The events of this version whose actions run, and the acknowledged ones of a rule without state whose outputs are not kept yet. Those of an earlier
   * version may be stuck for good.
   */
  #counts = { running: 0, keeping: 0 };
  /** Only for the rule of a tenant. */
  readonly #openEvents: OpenEvents | undefined;
  #run: RunActions = () => undefined;
  /** Once it is made it stays through all versions, because it may hold events. These run the last version without state. */
  #waiting: StoredEvents | undefined;
  #runWaiting: RunActions = () => undefined;
  #joins: RuleJoins | undefined;
  /** From the first version on that reads the device of an event. */
  #facts: RuleFacts | undefined;
  #removed: RemovedDevices;
  #present: PresentState | undefined;
  #total: LiveTotal | undefined;
  /** Resolves when the stored latest values are here. */
  #fetched: Promise<unknown> | undefined;
  /** By a person, or by the suspension of its tenant. */
  #isPaused = false;
  #isPausedByPerson = false;
  readonly #isFull = (): boolean => this.keyed === undefined && this.#counts.running >= this.#options.concurrencyMax;
  readonly #current = () => ({ keyed: this.keyed, removed: this.#removed });

  constructor(deps: RuleRunnerDeps, rule: CompiledRule, options: RunnerSettings) {
    this.#deps = deps;
    this.#options = options;
    this.rule = rule;
    this.#removed = new RemovedDevices(rule);
    const { sinks, clock } = deps;
    this.#quota = rule.budget && TenantQuota.of(rule.budget);
    this.monitor = new RuleMonitor(rule.name, deps, this.#quota);
    this.pause(false);
    if (this.#quota) this.#cancel.listen(this.#quota.suspension.changes.add(() => this.pause(this.#isPausedByPerson)));
    this.messages = new RuleMessages(rule.name, deps, this.monitor);
    this.#alarmEnds = new AlarmEnds(deps, this.monitor, (alarms) => void this.messages.announce(alarms));
    this.#backlog = this.#quota && this.#createBacklog(this.#quota);
    this.#openEvents = this.#quota && new OpenEvents(clock, this.#quota);
    const gate = { clock, cancel: this.#cancel, monitor: this.monitor, isFull: this.#isFull, take: this.#complete };
    this.#gate = rule.meter && new EventGate(gate, rule.meter);
    if (sinks === undefined) return;
    const refused = (error: ClusterError): void => this.monitor.outputFailed(error);
    this.#sink = new RuleSink(sinks, rule.name, this.#admit, this.#quota?.idTables.create(clock));
    if (deps.isPlain === true) return;
    const parts = { sinks, clock, cancel: this.#cancel, tenant: rule.budget?.tenant, refused };
    this.#createOutputs = (openSteps) => new KeptOutputs(parts, openSteps);
  }

  /** Runs a version of the rule. Each event meets one of the versions. If it rejects, the version before goes on. */
  async run(next: CompiledRule): Promise<void> {
    const { logger } = this.#deps;
    for (const doubt of next.findDoubts()) logger.warn('a rule is doubtful', { file: next.file, doubt });
    const notifySteps = new NotifySteps(this.messages);
    const run = this.#build(next, notifySteps);
    if (notifySteps.senders.size > 0) await this.messages.open(notifySteps);
    const keepsEvents = this.#keepsEvents(next);
    const cluster = next.role === undefined && !keepsEvents ? undefined : await this.#host().cluster?.();
    const joins = next.role === undefined && next.joins.length === 0 ? undefined : await this.#openJoins(next);
    if (this.#mustDrainFor(next)) await this.#gate?.drain(this.#options.drainMs);
    await this.#switchTo(next, run, joins, cluster);
    await this.messages.use(notifySteps);
    const roles = this.#createOutputs === undefined ? [] : [this.keyed ?? [], this.#waiting?.keyed ?? []].flat();
    await this.#sink?.use(
      next,
      roles.map(({ role }) => role),
    );
  }

  #build(next: CompiledRule, notifySteps: NotifySteps): RunActions {
    const { bus, clock, services } = this.#deps;
    const parts = { bus, clock, services, cancel: this.#cancel, notifySteps, isReplaced: () => this.rule !== next };
    if (next.role === undefined) {
      return buildForEvents(next, { ...parts, scheduler: this.#gate?.scheduler }, this.monitor);
    }
    const alarmMessages = next.plan.alarm && new AlarmMessages(() => this.keyed);
    return buildForOutputs(next, { ...parts, alarmMessages, scheduler: this.#gate?.outputScheduler }, this.monitor);
  }

  #mustDrainFor(next: CompiledRule): boolean {
    return this.#gate?.isBusy === true && !hasSameTopics(this.rule, next);
  }

  async #switchTo(
    next: CompiledRule,
    run: RunActions,
    joins: RuleJoins | undefined,
    cluster: RuleCluster | undefined,
  ): Promise<void> {
    const { keyed: before, rule: old } = this;
    const stays = before !== undefined && old.role?.name === next.role?.name;
    try {
      this.#openWaiting(next, cluster);
      if (!stays) this.keyed = this.#createKeyed(next, cluster);
    } catch (error) {
      joins?.close();
      throw error;
    }
    const withAlarms = next.plan.alarm && this.keyed;
    const clearing = this.#alarmEnds.run(withAlarms === before ? undefined : before, this.#removed, withAlarms);
    this.#closeJoins(joins);
    [this.rule, this.#run, this.#joins, this.#removed] = [next, run, joins, new RemovedDevices(next)];
    this.#judge = createJudge(next, joins, this.#gate?.use(next));
    this.#useForWaiting(next, joins, run);
    this.#useFacts(old, next);
    this.#forgetTroubles();
    if (before !== undefined && (!stays || old.plan.shape !== next.plan.shape)) this.monitor.reset(0);
    this.#fetchLatest(before, cluster);
    this.#subscribe();
    this.#readPresent();
    this.#useTotal();
    await Promise.all([clearing, stays ? before.state.reload(next.plan) : before?.erase()]);
  }

  /** A new version may lack the step that is stuck or fails. */
  #forgetTroubles(): void {
    this.#openSteps.clear();
    this.#counts = { running: 0, keeping: 0 };
    this.#openEvents?.forgetAges();
    this.#waiting?.keyed.state.outbox.overtakeBegun();
    this.monitor.forgetFailures();
    this.monitor.note = undefined;
  }

  pause(isAsked: boolean): void {
    this.#isPausedByPerson = isAsked;
    const isPaused = isAsked || this.#quota?.suspension.isOn === true;
    if (isPaused !== this.#isPaused) this.keyed?.state.pause(isPaused);
    this.#isPaused = isPaused;
  }

  unsubscribe(reason: string | undefined): void {
    this.#present?.stop();
    this.#total?.stop();
    this.#unlisted = this.#sink && Promise.all([this.#unlisted, this.#sink.stop(reason)]);
    for (const subscription of this.#subscriptions.values()) subscription.stop();
  }

  /** See `RuleRunner.stop`. */
  async stop(reason: string | undefined): Promise<void> {
    const isDeleted = reason === 'deleted';
    const { clock } = this.#deps;
    const { drainMs } = this.#options;
    this.unsubscribe(reason);
    this.monitor.stop();
    if (this.#facts !== undefined) await this.#facts.drain(isDeleted ? 0 : drainMs);
    await (this.#backlog ?? this.#gate)?.drain(isDeleted ? 0 : drainMs);
    if (isDeleted) await this.messages.stop(true);
    const clearing = isDeleted ? this.#alarmEnds.run(this.keyed, this.#removed) : undefined;
    const roles = [this.keyed ?? [], this.#waiting?.keyed ?? []].flat();
    const ends = roles.map((role) => (isDeleted ? role.erase() : role.leave(drainMs, reason === 'removed')));
    await Promise.all([clearing, ...ends]);
    const giveUp = clock.setTimer(after(clock.now(), drainMs), () => this.#cancel.cancel());
    // This ends, because the bus rejects whatever still waits after the cancellation.
    if (this.#runningCount > 0) await (this.#idle ??= new Pending()).promise;
    this.#idle = undefined;
    giveUp();
    this.#cancel.cancel();
    this.#closeJoins(undefined);
    this.#facts?.close();
    await this.messages.stop(false);
    await this.#unlisted;
  }

  stats(): RuleStats {
    const { counters, lastError, note, missingField, lacksFields } = this.monitor;
    const keyed = this.keyed ?? this.#waiting?.keyed;
    const { name, file } = this.rule;
    const state = keyed && { keys: keyed.state.store.size, alarms: keyed.alarmCount, pending: keyed.state.outbox.size };
    const stats = { name, file, counters: { ...counters }, lastError, paused: this.#isPaused, state, note };
    return { ...stats, ...(missingField !== undefined && { missingField }), ...(lacksFields && { lacksFields }) };
  }

  lags(): readonly FoundLag[] {
    return [this.keyed, this.#waiting?.keyed].flatMap((keyed): FoundLag[] => {
      const waiting = keyed?.state.outbox.size ?? 0;
      if (keyed === undefined || waiting === 0) return [];
      return [{ kind: 'rule', name: this.rule.name, waiting, findOldestMs: () => keyed.state.findOldestMs() }];
    });
  }

  #host(): RuleHost {
    return must(this.#deps.host, 'a host for a rule with state');
  }

  #useFacts(old: CompiledRule, next: CompiledRule): void {
    if (next.facts.names.length > 0) this.#facts ??= this.#createFacts();
    this.#facts?.use(next, hasSameTopics(old, next));
  }

  #createFacts(): RuleFacts {
    const lease = must(this.#host().openFacts?.(this.#quota), 'a host that knows devices');
    return new RuleFacts({ ...this.#deps, monitor: this.monitor, quota: this.#quota, lease, isFull: this.#isFull });
  }

  async #openJoins({ joins: plans, file }: CompiledRule): Promise<RuleJoins> {
    const host = this.#host();
    const hasLatest = plans.some(({ kind }) => kind === 'latest');
    const joins = new RuleJoins(
      hasLatest
        ? (this.#joins?.latest ?? new LatestValues(host.codec, this.#quota?.keys, host.heapLimitBytes))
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
    this.#joins?.close();
    if (this.#joins?.latest !== next?.latest) this.#joins?.latest?.release();
  }

  #createKeyed({ plan, role }: CompiledRule, cluster: RuleCluster | undefined): KeyedRule | undefined {
    if (role === undefined) return undefined;
    const joins = (): RuleJoins => must(this.#joins, 'the joins of a rule with state');
    const strict = role.strict ?? this.#deps.isStrict === true;
    const finders = createFinders(plan.name, cluster, () => this.#removed);
    const holdsTaken = (): boolean => this.#facts?.holdsTaken === true;
    const deps = {
      ...this.#toParts(cluster),
      joins,
      ...finders,
      findModel: this.#host().findModel,
      holdsTaken,
      // A rule that is not strict goes on without the registry.
      hasBacklog: () => this.#sink !== undefined && (this.#sink.hasBacklog ?? (strict && this.rule.from.length > 0)),
      openUptime: this.#host().openUptime,
      findTimeMs: (id: string) => this.#sink?.findTimeMs(id),
      outputScheduler: this.#gate?.outputScheduler,
    };
    const readReports = this.#host().readReports && ((topic: string) => this.#readReports(topic));
    const run: KeyedRuleDeps['run'] = (message) => {
      const { notes } = this.#host();
      const alarm = this.rule.plan.alarm !== undefined && isAlarm(message.output) ? message.output : undefined;
      const isDelayed = findDelay(message) !== undefined;
      if (isDelayed && alarm === undefined) return undefined;
      if (notes !== undefined && alarm !== undefined && !isDelayed) noteAlarm(notes, this.#removed, alarm, message);
      if (alarm?.muted !== undefined) return undefined;
      // The record of the output stays until the receivers have the change.
      const announced = alarm === undefined || isDelayed ? undefined : this.messages.announce([alarm]);
      const running = this.#runOutput(message);
      return announced === undefined ? running : announced.then(() => running);
    };
    const complete: KeyedRuleDeps['complete'] = (taken) =>
      this.#facts === undefined ? taken.event : this.#facts.completeForwarded(taken, keyed);
    const isHeld = this.#alarmEnds.isRunning;
    const isOfKey: KeyedRuleDeps['isOfKey'] = (event, key) => findKey(this.rule, event) === key;
    const keyed: KeyedRule = new KeyedRule({ ...deps, run, complete, isHeld, readReports, isOfKey }, plan, {
      name: role.name,
      strict,
    });
    if (this.#isPaused) keyed.state.pause(true);
    return keyed;
  }

  async #readReports(topic: string): Promise<readonly PresentEvent[] | undefined> {
    const { name } = this.rule;
    const device = findTopicDevice(name, topic);
    try {
      return device === undefined ? [] : await this.#host().readReports?.(device);
    } catch (error) {
      this.#deps.logger.debug('a rule judges a report without the latest values', { rule: name, device, error });
      return undefined;
    }
  }

  #runOutput(message: RuleMessage): Promise<void> | undefined {
    if (this.#facts === undefined) return this.#run(message);
    return this.#facts.runOutput(message, this.#run, () => this.#removed.findName({ key: stateKeyOf(message) }));
  }

  /** This node may answer its own question at once, so the joins must be in place. */
  #fetchLatest(before: KeyedRule | undefined, cluster: RuleCluster | undefined): void {
    if (this.keyed === before || cluster === undefined || this.#joins?.latest === undefined) return;
    this.#fetched = this.keyed?.fetchLatest();
  }

  /** The rule has subscribed, so it misses nothing between what it reads and its first event. */
  #readPresent(): void {
    const { keyed, rule, monitor } = this;
    const { clock, logger, host } = this.#deps;
    this.#present?.stop();
    if (keyed === undefined || host?.eachPresent === undefined) return;
    const parts = { keyed, rule, monitor, clock, logger, eachPresent: host.eachPresent, readReports: host.readReports };
    const { alarm, isOfDevices } = rule.plan;
    const uptime = alarm !== undefined && isOfDevices ? host.openUptime?.() : undefined;
    if ((alarm?.forMs ?? alarm?.silentMs) !== undefined) uptime?.persist();
    this.#present = new PresentState(
      { ...parts, uptime, latest: this.#joins?.latest, facts: this.#facts },
      this.#fetched,
    );
  }

  #useTotal(): void {
    const { rule, keyed, monitor } = this;
    const version = rule.total && keyed && { rule, total: rule.total, keyed };
    if (version !== undefined && this.#total?.goOnWith(version) === true) return;
    this.#total?.stop();
    const parts = {
      ...this.#deps,
      monitor,
      account: this.#quota?.keys,
      heapLimitBytes: this.#deps.host?.heapLimitBytes,
    };
    this.#total =
      version && new LiveTotal({ ...parts, devices: must(this.#host().devices, 'a host that knows devices') }, version);
  }

  #keepsEvents({ role, mayWait }: CompiledRule): boolean {
    return this.#createOutputs !== undefined && role === undefined && mayWait;
  }

  #openWaiting(next: CompiledRule, cluster: RuleCluster | undefined): void {
    if (this.#waiting !== undefined || !this.#keepsEvents(next)) return;
    const run: RunActions = (event) =>
      this.#facts === undefined ? this.#runWaiting(event) : this.#facts.runKept(event, (one) => this.#runWaiting(one));
    this.#waiting = new StoredEvents(
      { ...this.#toParts(cluster), outputScheduler: this.#gate?.scheduler, run },
      next.plan,
    );
  }

  #toParts(cluster: RuleCluster | undefined): Omit<KeyedRuleDeps, 'joins' | 'run'> {
    const [{ codec, heapLimitBytes }, { monitor }] = [this.#host(), this];
    const parts = {
      ...this.#options,
      clock: this.#deps.clock,
      codec,
      monitor,
      capacity: heapToCapacity(heapLimitBytes),
    };
    return {
      ...parts,
      cluster,
      quota: this.#quota,
      hasWaitingRequest: () => tenantRequestsOf(this.#deps.clock).hasWaiting(this.#cancel),
      scheduler: this.#gate?.scheduler,
      createOutputs: this.#createOutputs,
    };
  }

  #useForWaiting(rule: CompiledRule, joins: RuleJoins | undefined, run: RunActions): void {
    if (rule.role !== undefined) return;
    this.#runWaiting = (kept) => {
      const event = { ...kept, variables: undefined };
      try {
        setVariables(rule, joins, event);
      } catch (error) {
        this.monitor.failed(error, event);
        return undefined;
      }
      this.monitor.counters.matched += 1;
      const wait = run(event);
      return wait === undefined ? undefined : this.#track(wait);
    };
  }

  #subscribe(): void {
    const { bus } = this.#deps;
    const { name, from, placement, joins, plan } = this.rule;
    const { monitor } = this;
    const options: SubscribeOptions = {
      id: `rule ${name}`,
      concurrencyMax: this.#options.concurrencyMax,
      queueMax: this.#options.queueMax,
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
        bus.subscribe(from, (event) => this.#admit(event), { ...options, group }),
      );
    }
    if (plan.alarm !== undefined) wanted.set('alarm', () => answerAlarmRequests(name, this.#deps, () => this.keyed));
    const { topics } = this.#removed;
    const follow = () => followRemovals(name, this.#deps, this.monitor, this.#current);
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
      this.keyed?.takeLatest(topic, value, findOrder(event, this.#deps.clock.wallMs()));
    } catch (error) {
      this.monitor.latestFailed(error, topic);
    }
  }

  /** The bus does not limit events with an id, so their sender waits while the rule is busy. */
  #checkCapacity({ headers }: RuleEvent): void {
    const { concurrencyMax, queueMax } = this.#options;
    const { oldest } = this.#openSteps;
    if (oldest?.isFull === false && this.#deps.clock.now() - oldest.sinceMs >= stuckAfterMs) {
      throw new ClusterError('overloaded', `its step waits for ${oldest.target.kind} ${oldest.target.name}`);
    }
    const isBusy = this.#counts.running >= concurrencyMax;
    const fillMax = findFillMax(headers);
    if (!isBusy && this.#counts.keeping < queueMax * fillMax && this.#openEvents?.isFull(fillMax) !== true) return;
    // A queue that refuses must hold the devices back, and no backlog may hide that.
    const details = { isBackpressure: !isBusy || oldest?.isFull === true };
    throw new ClusterError('overloaded', 'too many events wait for the actions of the rule', { details });
  }

  /** For a rule whose actions send all at once. The acknowledgement waits until that is kept. */
  async #runKept(event: RuleEvent, outputs: KeptOutputs): Promise<void> {
    const wait = this.#run(outputs.attach(event));
    if (wait !== undefined) void this.#track(wait);
    const counts = this.#counts;
    counts.keeping += 1;
    const close = this.#openEvents?.add(findFillMax(event.headers));
    // Steps that pause have not sent all yet.
    const hasPaused = this.#gate?.scheduler.isPausing === true;
    if (hasPaused) await wait;
    const isKept = !(hasPaused && this.#cancel.cancelled) && (await outputs.kept());
    counts.keeping -= 1;
    close?.();
    if (!isKept) throw new ClusterError('stopped', 'the rule has stopped before its outputs were kept');
  }

  #createBacklog(quota: TenantQuota): TenantQueue<BusEvent> {
    const isBusy = (): boolean =>
      this.#counts.running >= this.#options.concurrencyMax || quota.hasBusySteps(this.#counts.running);
    // The outputs of a rule with state wait in its outbox.
    const mayRun = (): boolean => !quota.budget.isLowFor('event') && (this.keyed !== undefined || !isBusy());
    const { monitor } = this;
    return new TenantQueue({
      clock: this.#deps.clock,
      quota,
      monitor,
      mayRun,
      run: (event) => void this.#complete(event),
    });
  }

  /** An event waits for the facts of its device first, and then for its turn. */
  readonly #admit: Take = (event, id, isOwn) =>
    this.#facts && !this.#isPaused ? this.#facts.admit(this.#enter, event, id, isOwn) : this.#enter(event, id, isOwn);

  readonly #enter: Take = (event, id, isOwn) => {
    if (this.#backlog === undefined) return this.#gate?.take(event, id, isOwn);
    if (id !== undefined) return this.#complete(event, id, isOwn);
    return this.#backlog.isBusy ? this.#backlog.add(event, messageToHeapBytes(event)) : void this.#complete(event);
  };

  readonly #complete: Take = (event, id, isOwn) =>
    this.#facts && !this.#isPaused
      ? this.#facts.complete(this.#onEvent, event, id, isOwn)
      : this.#onEvent(event, id, isOwn);

  readonly #onEvent: Take = (given, id, isOwn) => {
    if (id !== undefined && !this.#isPaused) this.rule.budget?.checkCapacity('event');
    const taken = this.#take(given, id, isOwn);
    if (this.#removed.isSelected(given.topic)) forgetRemoved(this.#current(), given.topic, this.monitor);
    return taken;
  };

  #take(given: BusEvent, id: string | undefined, isOwn?: boolean): void | Promise<void> {
    const { monitor, rule } = this;
    if (this.#isPaused) return this.#dropPaused(id);
    let event: RuleEvent | undefined;
    let verdict: Verdict | Promise<Verdict>;
    try {
      // Most events fail `where`, and then cost no message of their own.
      if (!rule.isWhereFirst || monitor.watchers.size > 0) event = this.#toEvent(given);
      verdict = this.#judge(given, event);
      if (verdict === false) return monitor.ended('filtered', event ?? given);
      event ??= this.#toEvent(given);
    } catch (error) {
      return monitor.failed(error, event ?? given);
    }
    if (typeof verdict !== 'object') return this.#follow(verdict, event, id, isOwn);
    return this.#followLater(verdict, { given, event, id, isOwn });
  }

  /** Who pauses a rule expects to miss the next events, but perhaps not those that were acknowledged before. */
  #dropPaused(id: string | undefined): void {
    if (id === undefined || this.#sink?.findTimeMs(id) === undefined) this.monitor.counters.paused += 1;
    else this.monitor.lost(1, 'it was paused while they waited in its backlog');
  }

  #followLater(verdict: Promise<Verdict>, { given, event, id, isOwn }: TakenEvent): Promise<void> {
    const { rule } = this;
    return verdict.then(
      (known) => {
        if (this.rule === rule) return this.#follow(known, event, id, isOwn);
        if (hasSameTopics(this.rule, rule)) return this.#complete(given, id, isOwn);
        if (id !== undefined) throw new ClusterError('stopped', 'the rule has changed before it took the event');
        return this.monitor.lost(1, 'the rule has changed before it took them');
      },
      (error: unknown) => {
        if (id !== undefined && this.#cancel.cancelled) throw new ClusterError('stopped', 'the rule has stopped');
        this.monitor.failed(error, event);
      },
    );
  }

  #follow(verdict: Verdict, event: RuleEvent, id: string | undefined, isOwn?: boolean): void | Promise<void> {
    if (typeof verdict === 'boolean') return verdict ? this.#act(event, id) : this.monitor.ended('filtered', event);
    try {
      return this.keyed?.take(verdict, event, id, isOwn);
    } catch (error) {
      return this.monitor.failed(error, event);
    }
  }

  #act(event: RuleEvent, id: string | undefined): void | Promise<void> {
    if (id !== undefined && this.#keepsEvents(this.rule)) return this.#waiting?.add(event, `${this.rule.name}/${id}`);
    if (id !== undefined) this.#checkCapacity(event);
    this.monitor.counters.matched += 1;
    const outputs = id === undefined ? undefined : this.#createOutputs?.(this.#openSteps);
    if (outputs !== undefined) return this.#runKept({ ...event, id: `${this.rule.name}/${id}` }, outputs);
    const wait = this.#run(event);
    const tracked = wait === undefined ? undefined : this.#track(wait);
    // Steps may take longer than a device waits for its acknowledgement.
    return id === undefined ? tracked : undefined;
  }

  #toEvent(given: BusEvent & Pick<RuleEvent, 'facts'>): RuleEvent {
    const { topic, value, headers, source, facts } = given;
    const captures = this.rule.capturesOf(given);
    if (facts === undefined) return { topic, value, headers, source, captures, variables: undefined };
    return { topic, value, headers, source, captures, variables: undefined, facts };
  }

  /** The bus waits for it too, which limits their number. */
  #track(wait: Promise<void>): Promise<void> {
    const counts = this.#counts;
    counts.running += 1;
    this.#runningCount += 1;
    return wait.finally(() => {
      counts.running -= 1;
      this.#runningCount -= 1;
      if (this.#runningCount === 0) this.#idle?.resolve();
      this.#gate?.wake();
    });
  }
}

/** Otherwise one version must not get the events that wait for the other one. */
function hasSameTopics(left: CompiledRule, right: CompiledRule): boolean {
  return left.from.join('\n') === right.from.join('\n');
}
