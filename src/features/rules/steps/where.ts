import type { RuleStep, RuleValue } from '../api.js';
import type { FileField } from '../fields/file-field.js';
import { actionFields } from '../options.js';

/** The `where` step: passes on only the messages for which the condition is true. */
export const where: RuleStep<RuleValue<boolean>> = {
  role: 'filter',
  default: () => true,
  read: (field: FileField) => field.read(actionFields.where),
  compile: (condition, { counters }) => ({
    kind: 'where',
    handle(message, output) {
      if (!condition(message)) return;
      counters.matched += 1;
      output(message);
    },
  }),
};
