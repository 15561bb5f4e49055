import type { RuleCounters } from '../spi/rule.js';

/** All counters at 0. */
export function createRuleCounters(): RuleCounters {
  return {
    in: 0,
    matched: 0,
    throttled: 0,
    published: 0,
    unheard: 0,
    commands: 0,
    answered: 0,
    retried: 0,
    suppressed: 0,
    failed: 0,
    lost: 0,
  };
}
