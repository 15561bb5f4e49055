import { alarmSeverities } from '../api/rule-state.js';
import type { AlarmPlan } from '../machine/rule-plan.js';
import { alarmFields } from '../options.js';
import type { FileField } from './file-field.js';

/** Reads `alarm`. */
export function readAlarm(field: FileField): AlarmPlan {
  const fields = field.open(alarmFields);
  const { raise, clear, for: forMs, times, within, silent, repeat, severity } = fields.all();
  if (silent === undefined) fields.require(['raise']);
  else fields.refuse(['raise', 'for', 'times', 'within'], 'a rule of its own for silent', 'beside silent');
  if ((times ?? within) !== undefined) {
    fields.optional('for')?.refuse('either for, or times with within', 'both');
    fields.require(['times', 'within']);
  }
  return {
    raise,
    clear,
    forMs,
    times: times === undefined || within === undefined ? undefined : { count: times, withinMs: within },
    silentMs: silent,
    repeatMs: repeat,
    // They are read with the actions.
    escalateMs: [],
    severity:
      typeof severity === 'string'
        ? () => severity
        : (message) => alarmSeverities.find((name) => severity[name]?.(message) === true) ?? 'warning',
  };
}
