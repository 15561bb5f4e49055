import { must } from '../../base/assert.js';
import { LiveList } from '../../base/collections/live-list.js';
import { ClusterError } from '../../base/errors.js';
import { Pending } from '../../base/pending.js';
import { setVariables } from './event-judge.js';
import type { RunActions } from './flow/flow-runner.js';
import type { KeptOutputs, OpenStep } from './kept-outputs.js';
import type { RuleEvent } from './machine/rule-effects.js';
import { stuckAfterMs } from './quota/stuck-work.js';
import { findFillMax } from './rule-hops.js';
import { partsToKeyedDeps, type RuleParts, type RuleVersion } from './rule-parts.js';
import type { CompiledRule } from './rule-reader.js';
import type { KeyedRule } from './state/keyed-rule.js';
import type { RuleCluster } from './state/rule-host.js';
import { StoredEvents } from './state/stored-events.js';

/**
 * Runs the actions for the events that have passed `where` in a stateless rule. `RunningRule` explains the terms.
 *
 * A plain event simply runs them. For an acknowledged event, the question is when the device may forget it:
 *
 * - Without replication: as soon as the actions have begun.
 * - With replication, if all actions send at once (`to`, `stream`, `bridge`): when their targets have stored the outputs. The rule stores
 *   nothing, because the sender repeats the event if this node dies before.
 * - With replication, if an action can wait (`http`, `delay`): when the replicas have the event itself, see `StoredEvents`. The actions run
 *   afterwards, because they may take longer than a device waits.
 *
 * A rule keeps this processor for life. Running actions and stored events still need it after a change to a stateful version.
 */
export class StatelessProcessor {
  readonly kind = 'stateless';
  readonly #parts: RuleParts;
  /** Stored events run with it, also while a stateful version is the current one. */
  #lastStateless: RuleVersion | undefined;
  #storedEvents: StoredEvents | undefined;
  /** The events of the current version whose actions run, and those whose outputs are not stored yet. The limits apply to these. */
  #load = { running: 0, storing: 0 };
  /** The `stream` and `bridge` actions for which acknowledgements wait, oldest first. */
  readonly #openSteps = new LiveList<OpenStep>();
  #runningInAllVersions = 0;
  #idle: Pending | undefined;

  constructor(parts: RuleParts) {
    this.#parts = parts;
  }

  /** The role in placement that has the stored events, from the first version on that stores any. */
  get storedRole(): KeyedRule | undefined {
    return this.#storedEvents?.keyed;
  }

  /** The events of the current version whose actions run. */
  get runningCount(): number {
    return this.#load.running;
  }

  /** True at `concurrencyMax`. */
  get isFull(): boolean {
    return this.#load.running >= this.#parts.options.concurrencyMax;
  }

  /** True if this version stores an acknowledged event before it runs the actions. */
  storesEvents({ role, mayWait }: CompiledRule): boolean {
    return this.#parts.replication.kind === 'replicated' && role === undefined && mayWait;
  }

  /** Joins placement if the next version is the first that stores events. */
  prepare(next: CompiledRule, cluster: RuleCluster | undefined): void {
    if (this.#storedEvents !== undefined || !this.storesEvents(next)) return;
    const run: RunActions = (event) => {
      const facts = this.#parts.facts();
      return facts === undefined ? this.#runStored(event) : facts.runStored(event, this.#runStored);
    };
    const deps = partsToKeyedDeps(this.#parts, cluster);
    // Stored and plain events run the same actions, which pause in the scheduler of events.
    this.#storedEvents = new StoredEvents({ ...deps, outputScheduler: deps.scheduler, run }, next.plan);
  }

  /** Call it for each new version. Its limits count from zero, because it may be the fix for an action that is stuck for good. */
  switchTo(version: RuleVersion): void {
    const { tenancy } = this.#parts;
    if (version.rule.role === undefined) this.#lastStateless = version;
    this.#openSteps.clear();
    this.#load = { running: 0, storing: 0 };
    if (tenancy.kind === 'tenant') tenancy.openEvents.forgetAges();
    this.storedRole?.state.outbox.overtakeBegun();
  }

  /** Returns a promise while actions run. The bus waits for it, and so applies `concurrencyMax`. */
  runPlain(event: RuleEvent, version: RuleVersion = this.#parts.version()): Promise<void> | undefined {
    this.#parts.monitor.counters.matched += 1;
    const running = version.runActions(event);
    return running === undefined ? undefined : this.#countWhile(running);
  }

  /** Ends when the event may be acknowledged. After an error, such as `overloaded`, its sender still has it. */
  runAcknowledged(event: RuleEvent, id: string): Promise<void> | undefined {
    const { replication } = this.#parts;
    const { rule } = this.#parts.version();
    if (this.storesEvents(rule)) return this.#storedEvents?.add(event, `${rule.name}/${id}`);
    this.#checkCapacity(event);
    if (replication.kind !== 'replicated') return void this.runPlain(event);
    return this.#runAndAwaitOutputs({ ...event, id: `${rule.name}/${id}` }, replication.createOutputs(this.#openSteps));
  }

  /** For the stop of the rule. Resolves when no action of any version runs; `undefined` if none does. */
  whenIdle(): Promise<void> | undefined {
    return this.#runningInAllVersions === 0 ? undefined : (this.#idle = new Pending()).promise;
  }

  /** Acknowledged events do not pass the limits of the bus, so the rule refuses them while it is busy. */
  #checkCapacity({ headers }: RuleEvent): void {
    const { deps, options, tenancy } = this.#parts;
    const { oldest } = this.#openSteps;
    if (oldest?.isFull === false && deps.clock.now() - oldest.sinceMs >= stuckAfterMs) {
      throw new ClusterError('overloaded', `its step waits for ${oldest.target.kind} ${oldest.target.name}`);
    }
    const fillMax = findFillMax(headers);
    const areTargetsBehind =
      this.#load.storing >= options.queueMax * fillMax ||
      (tenancy.kind === 'tenant' && tenancy.openEvents.isFull(fillMax));
    if (!this.isFull && !areTargetsBehind) return;
    // A rule that keeps refusing gets a backlog, which is a stream that takes its reports. A slow or full target must slow the devices down instead.
    const details = { isBackpressure: !this.isFull || oldest?.isFull === true };
    throw new ClusterError('overloaded', 'too many events wait for the actions of the rule', { details });
  }

  async #runAndAwaitOutputs(event: RuleEvent, outputs: KeptOutputs): Promise<void> {
    const { tenancy, cancel, monitor } = this.#parts;
    monitor.counters.matched += 1;
    const running = this.#parts.version().runActions(outputs.attach(event));
    if (running !== undefined) void this.#countWhile(running);
    const load = this.#load;
    load.storing += 1;
    const close = tenancy.kind === 'tenant' ? tenancy.openEvents.add(findFillMax(event.headers)) : undefined;
    // `outputs` knows only what was sent so far, and an action that has paused in a long expression has not sent yet.
    const hasPaused = tenancy.kind === 'operator' && tenancy.queue.scheduler.isPausing;
    if (hasPaused) await running;
    const isStored = !(hasPaused && cancel.cancelled) && (await outputs.kept());
    load.storing -= 1;
    close?.();
    if (!isStored) throw new ClusterError('stopped', 'the rule has stopped before its outputs were kept');
  }

  /** Another version or node may have stored the event, so its key and joins are evaluated again. */
  readonly #runStored: RunActions = (stored) => {
    const version = must(this.#lastStateless, 'a version for stored events');
    const event = { ...stored, variables: undefined };
    try {
      setVariables(version.rule, version.joins, event);
    } catch (error) {
      this.#parts.monitor.failed(error, event);
      return undefined;
    }
    return this.runPlain(event, version);
  };

  #countWhile(running: Promise<void>): Promise<void> {
    const load = this.#load;
    load.running += 1;
    this.#runningInAllVersions += 1;
    return running.finally(() => {
      load.running -= 1;
      this.#runningInAllVersions -= 1;
      if (this.#runningInAllVersions === 0) this.#idle?.resolve();
      const { tenancy } = this.#parts;
      // The queue of a tenant polls instead.
      if (tenancy.kind === 'operator') tenancy.queue.wake();
    });
  }
}
