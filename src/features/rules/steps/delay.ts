import type { RuleStep } from '../api.js';
import { createAction, wait } from './step-parts.js';

/** `delay`: waits before the next step. The message keeps its place among those that the rule handles at the same time. */
export const delay: RuleStep<number> = {
  read: (field) => {
    const delayMs = field.duration('a time, such as 5s');
    if (delayMs > 3_600_000) field.refuse('at most 1h; an alarm with "for" or "silent" can wait longer', 'more');
    return delayMs;
  },
  compile: (delayMs, context) => createAction('delay', () => wait(context, delayMs)),
};
