import type { RuleEvent } from '../machine/rule-effects.js';
import { type RulePlan, singleKey } from '../machine/rule-plan.js';
import { KeyedRule, type KeyedRuleDeps } from './keyed-rule.js';
import { RuleJoins } from './rule-joins.js';

/**
 * With replication: keeps the acknowledged events of a rule without state until their steps have ended. An event goes into a slot of the
 * node that has taken it, so its steps run where `placement` says. The next owner of that slot runs them again.
 */
export class StoredEvents {
  readonly keyed: KeyedRule;
  readonly #keys: readonly string[];
  /** It changes only with the owner of its slot, so that events keep their order. */
  #key = singleKey;

  constructor(deps: Omit<KeyedRuleDeps, 'joins'>, plan: RulePlan) {
    const joins = new RuleJoins(undefined);
    // The halves of a partition only add events.
    const role = { name: `rule-steps/${plan.name}`, keepsEvents: true, isLossless: true } as const;
    this.keyed = new KeyedRule({ ...deps, joins: () => joins }, plan, role);
    this.#keys = this.keyed.findSlotKeys();
  }

  /** Resolves when the replicas have the event. Throws `invalid-value`. */
  add(event: RuleEvent, id: string): Promise<void> | undefined {
    const { keyed } = this;
    if (!keyed.serves(this.#key)) this.#key = this.#keys.find((key) => keyed.serves(key)) ?? this.#key;
    return keyed.take(this.#key, event, id);
  }
}
