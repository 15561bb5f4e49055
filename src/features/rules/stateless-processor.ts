import { must } from '../../base/assert.ts';
import { LiveList } from '../../base/collections/live-list.ts';
import { ClusterError } from '../../base/errors.ts';
import { Pending } from '../../base/pending.ts';
import { setVariables } from './event-evaluator.ts';
import type { RunActions } from './flow/flow-runner.ts';
import type { OutputTracker, OpenStep } from './output-tracker.ts';
import type { RuleEvent } from './machine/rule-effects.ts';
import { stuckAfterMs } from './quota/stuck-work.ts';
import { findFillMax } from './rule-hops.ts';
import { partsToKeyedDeps, type RuleParts, type RuleVersion } from './rule-parts.ts';
import type { CompiledRule } from './rule-reader.ts';
import type { KeyedRule } from './state/keyed-rule.ts';
import type { RuleCluster } from './state/rule-host.ts';
import { StoredEvents } from './state/stored-events.ts';

/**
 * The part of `RunningRule` that runs the actions for the events that have passed `where` in a stateless rule.
 *
 * A plain event comes from the bus and nobody waits for it, so its actions simply run. An acknowledged event has a
 * sender, such as a device, that waits for the result and retries. The acknowledgement may be sent:
 *
 * - if all actions send synchronously (`to`, `stream`, `bridge`): when their targets have stored the outputs. The rule
 *   stores nothing, because the sender retries if this node dies first.
 * - if an action can wait (`http`, `delay`): when the replicas have the event itself (see `StoredEvents`). The actions
 *   run afterwards, because they may take longer than a device waits.
 *
 * A rule has this processor for its whole lifetime. Running actions and stored events still need it after a change to a
 * stateful version.
 */
export class StatelessProcessor {
  readonly kind = 'stateless';
  readonly #parts: RuleParts;
  /** The most recent stateless version. Stored events run with it, even while the current version is stateful. */
  #lastStateless: RuleVersion | undefined;
  #storedEvents: StoredEvents | undefined;
  /**
   * Counts the events of the current version whose actions are running, and those whose outputs are not stored yet. The
   * limits apply to these counts.
   */
  #load = { running: 0, storing: 0 };
  /** The `stream` and `bridge` actions that are holding up acknowledgements, oldest first. */
  readonly #openSteps = new LiveList<OpenStep>();
  #runningInAllVersions = 0;
  #idle: Pending | undefined;

  constructor(parts: RuleParts) {
    this.#parts = parts;
  }

  /** The replicated store that holds the stored events. It exists once any version has needed it. */
  get storedRole(): KeyedRule | undefined {
    return this.#storedEvents?.keyed;
  }

  /** Number of events of the current version whose actions are running. */
  get runningCount(): number {
    return this.#load.running;
  }

  /** True if `runningCount` has reached `concurrency`. */
  get isFull(): boolean {
    return this.#load.running >= this.#parts.options.concurrency;
  }

  /**
   * True if this version stores an acknowledged event before it runs the actions. A version without `role` is
   * stateless.
   */
  storesEvents({ role, mayWait }: CompiledRule): boolean {
    const { durability } = this.#parts;
    return durability.kind === 'durable' && role === undefined && mayWait && durability.hasData();
  }

  /** Opens the replicated store, if the next version is the first that stores events. */
  prepare(next: CompiledRule, cluster: RuleCluster | undefined): void {
    if (this.#storedEvents !== undefined || !this.storesEvents(next)) return;
    const run: RunActions = (event) => {
      const attributes = this.#parts.attributes();
      return attributes === undefined ? this.#runStored(event) : attributes.runStored(event, this.#runStored);
    };
    const deps = partsToKeyedDeps(this.#parts, cluster);
    // Stored and plain events run the same actions, so both use the event scheduler to yield.
    this.#storedEvents = new StoredEvents({ ...deps, outputScheduler: deps.scheduler, run }, next.plan);
  }

  /**
   * Call it for each new version. The load counts restart from zero, because the new version may be the fix for an
   * action that is stuck forever.
   */
  switchTo(version: RuleVersion): void {
    const { tenancy } = this.#parts;
    if (version.rule.role === undefined) this.#lastStateless = version;
    this.#openSteps.clear();
    this.#load = { running: 0, storing: 0 };
    if (tenancy.kind === 'tenant') tenancy.openEvents.forgetAges();
    this.storedRole?.state.outbox.detachRunning();
  }

  /**
   * Runs the actions, and returns a promise if they are asynchronous. The bus awaits it, which enforces
   * `concurrency`.
   */
  runPlain(event: RuleEvent, version: RuleVersion = this.#parts.version()): Promise<void> | undefined {
    this.#parts.monitor.counters.matched += 1;
    const running = version.runActions(event);
    return running === undefined ? undefined : this.#trackRunning(running);
  }

  /**
   * Completes when the event may be acknowledged. After an error, such as `overloaded`, the sender still has the event.
   */
  runAcknowledged(event: RuleEvent, id: string): Promise<void> | undefined {
    const { durability } = this.#parts;
    const { rule } = this.#parts.version();
    if (durability.kind === 'durable' && rule.mayWait) {
      if (this.#storedEvents === undefined) throw new ClusterError('unavailable', 'the rule cannot store events yet');
      return this.#storedEvents.add(event, `${rule.name}/${id}`);
    }
    this.#checkCapacity(event);
    if (durability.kind === 'standalone') return void this.runPlain(event);
    return this.#runAndAwaitOutputs({ ...event, id: `${rule.name}/${id}` }, durability.createOutputs(this.#openSteps));
  }

  /**
   * Resolves when no action of any version is running. Returns `undefined` if that is already so. Used when the rule
   * stops.
   */
  whenIdle(): Promise<void> | undefined {
    return this.#runningInAllVersions === 0 ? undefined : (this.#idle = new Pending()).promise;
  }

  /**
   * Throws `overloaded` while the rule is busy. Acknowledged events bypass the limits of the bus, so they need this
   * check.
   */
  #checkCapacity({ headers }: RuleEvent): void {
    const { deps, options, tenancy } = this.#parts;
    const { oldest } = this.#openSteps;
    // If the oldest `stream` or `bridge` action is stuck although its target is not full, refuse new events regardless
    // of the limits.
    if (oldest?.isFull === false && deps.clock.now() - oldest.sinceMs >= stuckAfterMs) {
      throw new ClusterError('overloaded', `its step waits for ${oldest.target.kind} ${oldest.target.name}`);
    }
    // The limits are multiplied by a factor from 1 to 2, which grows with each rule that the event has passed. If rules
    // feed each other and all are full, an event further along the chain then still fits, so they cannot deadlock.
    const fillMax = findFillMax(headers);
    const areTargetsBehind =
      this.#load.storing >= options.queueMax * fillMax ||
      (tenancy.kind === 'tenant' && tenancy.openEvents.isFull(fillMax));
    if (!this.isFull && !areTargetsBehind) return;
    // Normally, the reports for a rule that keeps rejecting them are diverted to a stream, its backlog, and
    // acknowledged. `isBackpressure` prevents that if the real cause is a slow or full stream or bridge, which must
    // slow down the devices instead.
    const details = { isBackpressure: !this.isFull || oldest?.isFull === true };
    throw new ClusterError('overloaded', 'too many events wait for the actions of the rule', { details });
  }

  async #runAndAwaitOutputs(event: RuleEvent, outputs: OutputTracker): Promise<void> {
    const { tenancy, cancel, monitor } = this.#parts;
    monitor.counters.matched += 1;
    const { runActions } = this.#parts.version();
    const running = runActions(outputs.attach(event));
    if (running !== undefined) void this.#trackRunning(running);
    const load = this.#load;
    load.storing += 1;
    const closeOpenEvent = tenancy.kind === 'tenant' ? tenancy.openEvents.add(findFillMax(event.headers)) : undefined;
    // `outputs` tracks only what was sent so far. An action that has yielded in a long expression has not sent anything
    // yet, so wait for it first, or the event would be acknowledged too early.
    const hasPaused = tenancy.kind === 'operator' && tenancy.queue.scheduler.isPausing;
    if (hasPaused) await running;
    const isStored = !(hasPaused && cancel.cancelled) && (await outputs.whenStored());
    load.storing -= 1;
    closeOpenEvent?.();
    if (!isStored) throw new ClusterError('stopped', 'the rule has stopped before its outputs were kept');
  }

  /** Runs a stored event. Another version or node may have stored it, so its key and joins are evaluated again. */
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

  #trackRunning(running: Promise<void>): Promise<void> {
    const load = this.#load;
    load.running += 1;
    this.#runningInAllVersions += 1;
    return running.finally(() => {
      load.running -= 1;
      this.#runningInAllVersions -= 1;
      if (this.#runningInAllVersions === 0) this.#idle?.resolve();
      const { tenancy } = this.#parts;
      // A tenant's queue polls, so it needs no wake-up.
      if (tenancy.kind === 'operator') tenancy.queue.wake();
    });
  }
}
