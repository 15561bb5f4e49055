import type { RuleStep } from '../api.ts';
import type { FileField } from '../fields/file-field.ts';
import { stepFields } from '../options.ts';
import { createAction, wait } from './step-parts.ts';

/**
 * `delay`: waits before the next step. Meanwhile the message still counts against the concurrency limit of the rule.
 */
export const delay: RuleStep<number> = {
  read: (field: FileField) => field.read(stepFields.shape.delay),
  compile: (delayMs, context) => createAction('delay', () => wait(context, delayMs)),
};
