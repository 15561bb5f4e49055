import { assert } from '../core/assert.js';
import { CancelSource } from '../core/cancel.js';
import { after, type Clock } from '../core/clock.js';
import type { ClusterError } from '../core/errors.js';
import type { Logger } from '../core/logger.js';
import { segmentToText } from '../core/topic.js';
import type { BusApi, BusEvent, BusSubscription, Gap } from '../spi/bus.js';
import type { Startable } from '../spi/life-cycle.js';
import type { RuleServices } from '../spi/rule-services.js';
import type { RuleCounters, RuleMessage } from '../spi/rule.js';
import { createRuleCounters } from './rule-counters.js';
import { type RuleBranch, runBranch } from './rule-graph.js';
import type { CompiledRule } from './rule-reader.js';

/** What running rules needs. */
export interface RuleRunnerDeps {
  readonly bus: BusApi;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly services?: RuleServices;
}

/** How rules run. */
export interface RuleRunnerOptions {
  /** Events of one rule that are handled at the same time. Only steps that wait, such as commands, reach this number. @defaultValue 256 */
  readonly concurrencyMax?: number;
  /** Events of one rule that can wait. Beyond it the oldest ones are dropped and counted as lost. @defaultValue 4096 */
  readonly queueMax?: number;
  /** Longest time that `stop` waits for running commands, in milliseconds. @defaultValue 2000 */
  readonly drainMs?: number;
}

/** The state of one rule at this node. */
export interface RuleStats {
  readonly name: string;
  readonly file: string;
  readonly counters: Readonly<RuleCounters>;
  /** The last failure, with its wall-clock time. */
  readonly lastError: { readonly timeMs: number; readonly message: string } | undefined;
}

/**
 * Runs rules at this node, together with the other nodes that loaded the same rules. Every node subscribes with the rule's name as its group,
 * so each event goes to one of them. Its publisher chooses: the oldest node (`one`), or the node that the event's key decides (`spread`).
 * When that node is suspect, leaves or dies, the next event goes to another one. There is no election, so nothing waits for one.
 *
 * These things can be lost with a node: events on their way to it or in its queue, commands that it waits for, and the memory of `everyMs`, so
 * that a key passes once more. While publishers disagree about which nodes are suspect, two nodes can each get some events of a rule, but
 * never the same event.
 */
export class RuleRunner implements Startable {
  readonly partName = 'rules';
  readonly #deps: RuleRunnerDeps;
  readonly #options: RuleRunnerOptions;
  readonly #rules: readonly RunningRule[];
  readonly #cancel = new CancelSource();
  #started = false;
  #stopping: Promise<void> | undefined;

  constructor(deps: RuleRunnerDeps, rules: readonly CompiledRule[], options: RuleRunnerOptions = {}) {
    this.#deps = deps;
    this.#options = options;
    this.#rules = rules.map((rule) => new RunningRule(deps, rule, this.#cancel));
  }

  /** Resolves when this node has subscribed. The bus informs the other nodes. */
  async start(): Promise<void> {
    assert(!this.#started, 'rules that were not started before');
    this.#started = true;
    for (const rule of this.#rules) rule.start(this.#options);
  }

  /** Runs a new version of a rule. With the same `from` and `placement` the subscription stays, so each event meets one of the versions. */
  replace(next: CompiledRule): void {
    this.#rules.find((rule) => rule.stats().name === next.name)?.replace(next, this.#options);
  }

  /** The state of each rule at this node. */
  stats(): readonly RuleStats[] {
    return this.#rules.map((rule) => rule.stats());
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    for (const rule of this.#rules) rule.stop();
    const { clock } = this.#deps;
    const { drainMs = 2000 } = this.#options;
    const giveUp = clock.setTimer(after(clock.now(), drainMs), () => this.#cancel.cancel());
    // This ends, because the bus rejects whatever still waits after the cancellation.
    await Promise.all(this.#rules.map((rule) => rule.settled()));
    giveUp();
  }
}

class RunningRule {
  readonly #deps: RuleRunnerDeps;
  readonly #build: (rule: CompiledRule) => RuleBranch;
  readonly #counters = createRuleCounters();
  readonly #running = new Set<Promise<void>>();
  readonly #fail = (error: ClusterError): void => this.#onFailure(error);
  #rule: CompiledRule;
  #graph: RuleBranch;
  #subscription: BusSubscription | undefined;
  #lastError: RuleStats['lastError'];

  constructor(deps: RuleRunnerDeps, rule: CompiledRule, cancel: CancelSource) {
    this.#deps = deps;
    this.#rule = rule;
    const { bus, clock, services } = deps;
    this.#build = (version) => version.build({ bus, clock, counters: this.#counters, cancel, services }, this.#fail);
    this.#graph = this.#build(rule);
  }

  replace(next: CompiledRule, options: RuleRunnerOptions): void {
    const { from, placement } = this.#rule;
    this.#graph = this.#build(next);
    this.#rule = next;
    this.#lastError = undefined;
    if (this.#subscription !== undefined && placement === next.placement && from.join('\n') === next.from.join('\n')) {
      return;
    }
    this.stop();
    this.start(options);
  }

  start({ concurrencyMax = 256, queueMax = 4096 }: RuleRunnerOptions): void {
    const { name, from, placement } = this.#rule;
    this.#subscription = this.#deps.bus.subscribe(from, (event) => this.#onEvent(event), {
      id: `rule ${name}`,
      group: { name: `rule/${name}`, strategy: placement === 'one' ? 'oldest' : 'by-key' },
      concurrencyMax,
      queueMax,
      overflow: 'drop-oldest',
      onDropped: (count) => this.#onLost(count),
      onGap: (gap) => this.#onLost(gapSize(gap)),
    });
  }

  stop(): void {
    this.#subscription?.stop();
    this.#subscription = undefined;
  }

  async settled(): Promise<void> {
    await Promise.all(this.#running);
  }

  stats(): RuleStats {
    const { name, file } = this.#rule;
    return { name, file, counters: { ...this.#counters }, lastError: this.#lastError };
  }

  #onEvent(event: BusEvent): void | Promise<void> {
    this.#counters.in += 1;
    const wait = runBranch(this.#graph, toMessage(event), this.#fail);
    if (wait === undefined) return undefined;
    // The bus waits for it too, which limits their number.
    this.#running.add(wait);
    return wait.finally(() => this.#running.delete(wait));
  }

  #onFailure(error: ClusterError): void {
    this.#counters.failed += 1;
    // Only the first failure is logged: a wrong rule fails for every message, and the counter says how often.
    if (this.#lastError === undefined) {
      this.#deps.logger.error('a rule failed', { rule: this.#rule.name, error: error.message });
    }
    this.#lastError = { timeMs: this.#deps.clock.wallMs(), message: error.message };
  }

  #onLost(count: number): void {
    this.#counters.lost += count;
  }
}

/** Captures are escaped segments on the bus. A rule gets them unescaped. */
function toMessage(event: BusEvent): RuleMessage {
  const { topic, value, headers, source } = event;
  const captures = Object.fromEntries(
    Object.entries(event.captures).map(([name, segment]) => [name, segmentToText(segment)]),
  );
  return { topic, value, headers, source, captures };
}

/** A gap without an end counts as one event, because its size is unknown. */
function gapSize(gap: Gap): number {
  return gap.to === undefined ? 1 : gap.to - gap.from + 1;
}
