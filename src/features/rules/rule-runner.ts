import { read } from '../../config/read.ts';
import { assert } from '../../base/assert.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Startable } from '../../base/lifecycle.ts';
import { findTenant } from '../../base/tenant-names.ts';
import type { PartialLag } from '../../host/lags.ts';
import type { RuleKeyInfo, RuleTrace } from './api/rule-state.ts';
import type { RuleReplay } from './cluster/rule-results.ts';
import type { CompiledRule } from './rule-reader.ts';
import { type RuleRunnerDeps, type RuleRunnerOptions, type RuleStats, runnerFields } from './runner-options.ts';
import { RunningRule } from './running-rule.ts';
import type { KeyedRule } from './state/keyed-rule.ts';

/**
 * Runs rules on this node, together with the other nodes that have loaded the same rules. Every node subscribes with
 * the rule's name as its group, so each event goes to one of them. Depending on the rule's `placement`, the publisher
 * chooses the oldest node (`one`), or a node by the event's key (`spread`). When that node is suspected, leaves or
 * dies, the next event goes to another one. There is no election to wait for.
 *
 * A stateful rule keeps its state per key, such as a device id, and forwards each event to the node that owns its key.
 * Events that are in flight to a node, or in its queue, can be lost if it fails. That does not apply to events that
 * await their acknowledgement: see `RuleSink`.
 */
export class RuleRunner implements Startable {
  readonly partName = 'rules';
  readonly #rules: readonly RunningRule[];
  /** The most recent start or replacement, for which `stop` waits. */
  #changing: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;

  constructor(deps: RuleRunnerDeps, rules: readonly CompiledRule[], options: RuleRunnerOptions = {}) {
    const settings = read(runnerFields, options, { ownerName: 'startRules', allowsUnknown: true });
    this.#rules = rules.map((rule) => new RunningRule(deps, rule, settings));
  }

  /** Resolves when this node has subscribed. The bus informs the other nodes. If the promise rejects, no rule runs. */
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

  /**
   * Runs a new version of a rule. If `from` and `placement` are unchanged, the subscription stays, so one of the two
   * versions handles each event.
   */
  async replace(next: CompiledRule): Promise<void> {
    if (this.#stopping !== undefined) return;
    this.#changing = this.#find(next.name).run(next);
    await this.#changing;
  }

  /** Returns the statistics of each rule on this node. */
  stats(): readonly RuleStats[] {
    return this.#rules.map((rule) => rule.stats());
  }

  /** Returns the number and age of the outputs that are pending on this node. */
  lags(): readonly PartialLag[] {
    return this.#rules.flatMap((rule) => rule.lags());
  }

  /**
   * Returns the error for the resource status of a tenant's rule that keeps failing, or cannot send its notifications.
   * The runner of a resource has exactly one rule.
   */
  findTenantError(): string | undefined {
    const [rule] = this.#rules;
    if (rule === undefined || findTenant(rule.rule.name) === undefined) return undefined;
    return rule.monitor.findTenantError() ?? rule.messages.findSendError() ?? rule.failedActions?.findError();
  }

  /** Returns a hint that names the devices for which a tenant's rule fails. */
  findTenantHint(): string | undefined {
    return this.#rules[0]?.monitor.findTenantHint();
  }

  /** Returns the current version of each rule. */
  compiled(): readonly CompiledRule[] {
    return this.#rules.map(({ rule }) => rule);
  }

  /** The rules with an alarm, by name. */
  alarmRules(): readonly (readonly [string, KeyedRule])[] {
    // `keyed` holds the state of a stateful rule.
    return this.#rules.flatMap(({ rule, keyed }) => (keyed && rule.plan.alarm ? [[rule.name, keyed] as const] : []));
  }

  /**
   * Calls `watcher` for everything that a rule does on this node. If an action fails, a `failed` trace follows its
   * `out` or `fired`.
   */
  watch(name: string, watcher: (trace: RuleTrace) => void): Unlisten {
    return this.#find(name).monitor.watchers.add(watcher);
  }

  /** See `RunningRule.pause`. */
  pause(name: string, isPaused: boolean, isDiscarded?: boolean): void {
    this.#find(name).pause(isPaused, isDiscarded);
  }

  /** Replays the dead letters of a rule. */
  replay(name: string, sendsCommands: boolean): Promise<RuleReplay> {
    return this.#find(name).replay(sendsCommands);
  }

  /** Queries the owner of a key for the state that the rule has for it. */
  async describeKey(name: string, key: string): Promise<RuleKeyInfo | undefined> {
    return this.#find(name).keyed?.describe(key);
  }

  /**
   * Stops the rules and hands their state over. Idempotent. Three values of `reason` are special:
   * - `deleted`: no node runs the rules any more, so their state is deleted.
   * - `removed`: the rules continue on other nodes.
   * - `ended`: the program has stopped the rules.
   */
  stop(reason?: string): Promise<void> {
    this.#stopping ??= this.#stop(reason);
    return this.#stopping;
  }

  async #start(): Promise<void> {
    const starts = this.#rules.map((running) => running.run(running.rule));
    // Wait for all starts before failing, so that the following `stop` finds everything that has started.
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
