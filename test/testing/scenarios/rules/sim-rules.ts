import { assert, must } from '../../../../src/base/assert.ts';
import type { Clock } from '../../../../src/base/clock.ts';
import { compileRules } from '../../../../src/features/rules/rule-compiler.ts';
import { combineRuleFileErrors } from '../../../../src/features/rules/rule-file-error.ts';
import type { CompiledRule } from '../../../../src/features/rules/rule-reader.ts';
import type { RuleRunner } from '../../../../src/features/rules/rule-runner.ts';
import type { RuleHost } from '../../../../src/features/rules/state/rule-host.ts';
import type { NodeOptions } from '../../../../src/node/options/node-options.ts';
import { nodeRunners, startRunner } from '../../../../src/features/rules/cluster/node-runners.ts';
import type { Placement } from '../../../../src/state/placement/api.ts';
import type { RuleSteps } from '../../../../src/features/rules/api.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { placementOf } from '../../../../src/state/placement/feature.ts';

/** Compiles rules from YAML. Throws if they are invalid. */
export function yamlToRules(text: string, clock: Clock, steps: RuleSteps = {}): readonly CompiledRule[] {
  const compiled = compileRules([{ file: 'rules.yaml', text }], clock, { steps });
  if (compiled.kind === 'faulty') throw combineRuleFileErrors(compiled.faults);
  return compiled.rules;
}

/** The rules and options of each node. */
export interface SimRulesOptions {
  rules(clock: Clock): readonly CompiledRule[];
  readonly node?: NodeOptions;
  readonly host?: Partial<RuleHost>;
  readonly keysMax?: number | undefined;
  /** Called when a node's rules have started, before they own any key. */
  started?(name: string, runner: RuleRunner): void;
}

/**
 * A simulated cluster of complete nodes that run the same rules, for scenarios and tests. A stateful rule keeps state
 * for each key, such as a device. Its keys are hashed into slots, four per rule here, and each slot has an owner node
 * and a follower with its replica.
 */
export class SimRules {
  readonly cluster: SimCluster;
  readonly #options: SimRulesOptions;
  readonly #started = new Map<string, { readonly runner: RuleRunner; readonly placement: Placement }>();

  constructor(seed: number, names: readonly string[], options: SimRulesOptions) {
    this.cluster = new SimCluster(seed, names);
    this.#options = options;
  }

  /** True if every node sees exactly the running nodes. */
  get isAgreed(): boolean {
    const { running } = this.cluster;
    return running.every((name) => {
      const members = this.cluster.node(name).members();
      return members.length === running.length && members.every(({ status }) => status === 'alive');
    });
  }

  runner(name: string): RuleRunner {
    return must(this.#started.get(name), `rules on ${name}`).runner;
  }

  /** Returns the owner of a key of the first rule, or `undefined` for a stateless rule. */
  ownerOf(key: string): string | undefined {
    const { runner, placement } = must(
      this.#started.get(this.cluster.running.find((name) => this.#started.has(name)) ?? ''),
      'a node with rules',
    );
    return placement.explain(runner.compiled()[0]?.role?.name ?? '', key).owner;
  }

  /** Starts nodes, and then the rules on all of them. */
  async start(...names: readonly string[]): Promise<void> {
    const { cluster } = this;
    await cluster.settle(Promise.all(names.map((name) => cluster.start(name, this.#options.node))));
    await cluster.settle(Promise.all(names.map((name) => this.startRules(name))));
  }

  /** Advances simulated time until each slot has one owner and an up-to-date follower. */
  async awaitStable(): Promise<void> {
    for (let step = 0; step === 0 || !this.#isStable(); step += 1) {
      assert(step < 1200, 'rules that are calm within two minutes');
      await this.cluster.pass(100);
    }
  }

  #isStable(): boolean {
    const infos = this.cluster.running.flatMap((name) => this.#started.get(name)?.placement.info() ?? []);
    const ownedOf = (role: string): number =>
      infos.reduce((sum, info) => sum + (info.role === role ? info.owned : 0), 0);
    return (
      this.isAgreed &&
      infos.every(({ role, slots, incomplete, moving }) => ownedOf(role) === slots && incomplete + moving === 0)
    );
  }

  /** Starts or restarts the rules of a running node. */
  async startRules(name: string): Promise<void> {
    const node = this.cluster.node(name);
    const cluster = { ...(await nodeRunners(node).host.cluster()), slots: 4 };
    const host = { ...this.#options.host, cluster: async () => cluster };
    const { runner } = await startRunner(
      node,
      this.#options.rules(node.parts.clock),
      { keysMax: this.#options.keysMax },
      host,
    );
    this.#options.started?.(name, runner);
    this.#started.set(name, { runner, placement: await placementOf(node) });
  }
}
