import type { RuleStep } from './api.js';

/** Returns the step unchanged. It gives the settings that `read` returns their type in `compile`. */
export function defineRuleStep<Settings>(step: RuleStep<Settings>): RuleStep<Settings> {
  return step;
}
