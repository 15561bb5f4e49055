import type { RuleStep, RuleValue } from '../api.ts';
import type { FileField } from '../fields/file-field.ts';
import { actionFields } from '../options.ts';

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
