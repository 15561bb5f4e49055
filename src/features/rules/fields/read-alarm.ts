import type { AlarmPlan } from '../machine/rule-plan.js';
import { alarmSeverities } from '../api/rule-state.js';
import type { RuleField, RuleFieldMap } from '../api.js';

const repeatMsMin = 60_000;
const timesMax = 1000;

/** Reads `alarm`. */
export function readAlarm(field: RuleField): AlarmPlan {
  const what = 'an alarm, such as { raise: value.properties.temperature > 80, for: 30s } or { silent: 10m }';
  const fields = field.fields(what, ['raise', 'clear', 'for', 'times', 'within', 'silent', 'repeat', 'severity']);
  const silentMs = fields.optional('silent')?.duration('the time without an event, such as 10m');
  for (const name of silentMs === undefined ? [] : ['raise', 'for', 'times', 'within']) {
    fields.optional(name)?.refuse('a rule of its own for silent', `${name} beside silent`);
  }
  const repeat = fields.optional('repeat');
  const repeatMs = repeat?.duration('the time between two reminders, such as 15m');
  if ((repeatMs ?? repeatMsMin) < repeatMsMin) repeat?.refuse('1m or more', `${repeatMs} ms`);
  const raise = silentMs === undefined ? fields.required('raise') : undefined;
  return {
    raise: raise?.condition('a condition, such as value.properties.temperature > 80'),
    clear: fields.optional('clear')?.condition('a condition, such as value.properties.temperature < 75'),
    forMs: fields.optional('for')?.duration('the time for which raise must hold, such as 30s'),
    times: readTimes(fields),
    silentMs,
    repeatMs,
    severity: readSeverity(fields.optional('severity')),
  };
}

function readTimes(fields: RuleFieldMap): AlarmPlan['times'] {
  if ((fields.optional('times') ?? fields.optional('within')) === undefined) return undefined;
  fields.optional('for')?.refuse('either for, or times with within', 'both');
  const count = fields.required('times').count('how often raise must be true, such as 3');
  if (count > timesMax) fields.required('times').refuse(`at most ${timesMax}; count more in a window`, String(count));
  return { count, withinMs: fields.required('within').duration('the time in which times are counted, such as 10m') };
}

function readSeverity(field: RuleField | undefined): AlarmPlan['severity'] {
  if (field?.isMap !== true) {
    const severity = field?.choice(alarmSeverities) ?? 'warning';
    return () => severity;
  }
  const fields = field.fields('severities with their conditions', alarmSeverities);
  const levels = alarmSeverities.map((severity) => ({
    severity,
    holds: fields.optional(severity)?.condition('a condition, such as value.properties.temperature > 95'),
  }));
  return (message) => levels.find(({ holds }) => holds?.(message) === true)?.severity ?? 'warning';
}
