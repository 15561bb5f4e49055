import type { RuleStep } from './api.ts';

/**
 * Returns the step unchanged. It lets TypeScript infer the type of the settings in `compile` from the result of `read`.
 */
export function defineRuleStep<Settings>(step: RuleStep<Settings>): RuleStep<Settings> {
  return step;
}
