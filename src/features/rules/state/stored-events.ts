import type { RuleEvent } from '../machine/rule-effects.ts';
import { type RulePlan, singleKey } from '../machine/rule-plan.ts';
import { KeyedRule, type KeyedRuleDeps } from './keyed-rule.ts';
import { RuleJoins } from './rule-joins.ts';

/**
 * Lets a stateless rule acknowledge an event before its actions have run, without losing it in a crash. The event
 * is stored until its steps have completed, on the data nodes if this node has no data directory.
 *
 * The storage is that of stateful rules, `KeyedRule`, which spreads keys over *slots* that each have one owner node. An
 * event goes into a slot of the node that received it, so its steps run where the rule's `placement` says. After a
 * failover, the next owner of that slot runs them again.
 */
export class StoredEvents {
  readonly keyed: KeyedRule;
  /** One key for each slot, with which an event can be addressed to that slot. */
  readonly #keys: readonly string[];
  /**
   * The key under which events are added. It changes only when this node stops serving its slot, so that events stay in
   * order.
   */
  #key = singleKey;

  constructor(deps: Omit<KeyedRuleDeps, 'joins'>, plan: RulePlan) {
    const joins = new RuleJoins(undefined);
    // The sides of a partition only add events, so merging them loses nothing.
    const role = {
      name: `rule-steps/${plan.name}`,
      storesEvents: true,
      isLossless: true,
      onDataNodes: 'joined',
    } as const;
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
