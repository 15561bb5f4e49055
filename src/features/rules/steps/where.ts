import type { RuleStep, RuleValue } from '../api.js';

/** `where`: only messages for which the condition is true go on. */
export const where: RuleStep<RuleValue<boolean>> = {
  role: 'filter',
  default: () => true,
  read: (field) => field.condition('a condition, such as value.properties.temperature > 30'),
  compile: (holds, { counters }) => ({
    kind: 'where',
    handle(message, output) {
      if (!holds(message)) return;
      counters.matched += 1;
      output(message);
    },
  }),
};
