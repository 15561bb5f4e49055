import { read } from '../../config/read.js';
import { assert } from '../../base/assert.js';
import { ClusterError } from '../../base/errors.js';
import type { Unlisten } from '../../base/listeners.js';
import type { Startable } from '../../base/life-cycle.js';
import { findTenant } from '../../base/tenant-names.js';
import type { FoundLag } from '../../host/lags.js';
import type { RuleKeyInfo, RuleTrace } from './api/rule-state.js';
import type { CompiledRule } from './rule-reader.js';
import { type RuleRunnerDeps, type RuleRunnerOptions, type RuleStats, runnerFields } from './runner-options.js';
import { RunningRule } from './running-rule.js';
import type { KeyedRule } from './state/keyed-rule.js';

/**
 * Runs rules at this node, together with the other nodes that loaded the same rules. Every node subscribes with the rule's name as its group,
 * so each event goes to one of them. Its publisher chooses: the oldest node (`one`), or the node that the event's key decides (`spread`).
 * When that node is suspect, leaves or dies, the next event goes to another one. There is no election, so nothing waits for one.
 *
 * A rule with state passes each event on to the owner of its key. Events on their way to a node, or in its queue, can be lost with it.
 * That does not hold for events that wait for their acknowledgement: see `RuleSink`.
 */
export class RuleRunner implements Startable {
  readonly partName = 'rules';
  readonly #rules: readonly RunningRule[];
  /** The last start or replacement. */
  #changing: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;

  constructor(deps: RuleRunnerDeps, rules: readonly CompiledRule[], options: RuleRunnerOptions = {}) {
    const settings = read(runnerFields, options, { of: 'startRules', allowsUnknown: true });
    this.#rules = rules.map((rule) => new RunningRule(deps, rule, settings));
  }

  /** Resolves when this node has subscribed. The bus informs the other nodes. If it rejects, no rule runs. */
  async start(): Promise<void> {
    assert(this.#changing === undefined, 'rules that were not started before');
    this.#changing = this.#start();
    try {
      await this.#changing;
    } catch (error) {
      await this.stop();
      throw error;
    }
  }

  /** Runs a new version of a rule. With the same `from` and `placement` the subscription stays, so each event meets one of the versions. */
  async replace(next: CompiledRule): Promise<void> {
    if (this.#stopping !== undefined) return;
    this.#changing = this.#find(next.name).run(next);
    await this.#changing;
  }

  /** The state of each rule at this node. */
  stats(): readonly RuleStats[] {
    return this.#rules.map((rule) => rule.stats());
  }

  /** The outputs that wait at this node. */
  lags(): readonly FoundLag[] {
    return this.#rules.flatMap((rule) => rule.lags());
  }

  /** See `RuleMonitor.findTenantTrouble`. A resource has one rule. */
  findTenantTrouble(): string | undefined {
    const [rule] = this.#rules;
    if (rule === undefined || findTenant(rule.rule.name) === undefined) return undefined;
    return rule.monitor.findTenantTrouble() ?? rule.messages.findTrouble();
  }

  /** See `RuleMonitor.findTenantHint`. */
  findTenantHint(): string | undefined {
    return this.#rules[0]?.monitor.findTenantHint();
  }

  /** The versions that run. */
  compiled(): readonly CompiledRule[] {
    return this.#rules.map(({ rule }) => rule);
  }

  /** The rules with an alarm, by name. */
  alarmRules(): readonly (readonly [string, KeyedRule])[] {
    return this.#rules.flatMap(({ rule, keyed }) => (keyed && rule.plan.alarm ? [[rule.name, keyed] as const] : []));
  }

  /** Tells what a rule does at this node. An action that fails follows its `out` or `fired` as `failed`. */
  watch(name: string, watcher: (trace: RuleTrace) => void): Unlisten {
    return this.#find(name).monitor.watchers.add(watcher);
  }

  /** A paused rule drops the events that this node gets, and its timers stand still. */
  pause(name: string, isPaused: boolean): void {
    this.#find(name).pause(isPaused);
  }

  /** Asks the owner of a key what the rule remembers. */
  async describeKey(name: string, key: string): Promise<RuleKeyInfo | undefined> {
    return this.#find(name).keyed?.describe(key);
  }

  /** Hands the state over. The reason `deleted` says that no node runs the rules any more, so their state is deleted. `removed`: they go on, on other nodes. `ended`: the program wants them no more. Idempotent. */
  stop(reason?: string): Promise<void> {
    this.#stopping ??= this.#stop(reason);
    return this.#stopping;
  }

  async #start(): Promise<void> {
    const starts = this.#rules.map((running) => running.run(running.rule));
    // The stop after a failure must find all that has started.
    await Promise.allSettled(starts);
    await Promise.all(starts);
  }

  async #stop(reason: string | undefined): Promise<void> {
    for (const rule of this.#rules) rule.unsubscribe(reason);
    await Promise.allSettled([this.#changing]);
    await Promise.all(this.#rules.map((rule) => rule.stop(reason)));
  }

  #find(name: string): RunningRule {
    const found = this.#rules.find(({ rule }) => rule.name === name);
    if (found === undefined) throw new ClusterError('not-found', `there is no rule ${name}`);
    return found;
  }
}
