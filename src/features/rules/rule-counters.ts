import type { RuleCounters } from './api.ts';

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
    filtered: 0,
    held: 0,
    late: 0,
    out: 0,
    fired: 0,
    actionsFailed: 0,
    future: 0,
    behind: 0,
    truncated: 0,
    forgotten: 0,
    reset: 0,
    paused: 0,
  };
}
