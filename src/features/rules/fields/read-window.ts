import { type Aggregate, aggregateKinds } from '../machine/aggregates.js';
import { type WindowPlan, windowsMax } from '../machine/rule-plan.js';
import { dayMs, WindowCalendar } from '../machine/window-calendar.js';
import type { RuleField, RuleFieldMap } from '../api.js';
import { checkName } from './read-joins.js';
import { readTimeZone, zoneToOffsets } from './read-times.js';

/** When the windows of a rule end. `meaning` is equal for equal windows, however they are written. */
export type WindowEnds = Omit<WindowPlan, 'aggregates' | 'having'> & { readonly meaning: readonly unknown[] };

const windowWhat = 'a window: 5m, { size: 1h, every: 5m }, { count: 20 } or { idle: 30s, max: 10m }';
/** Without it the last events of a device that stops would never be reported. */
const countIdleMs = 3_600_000;
const aggregatesMax = 64;

/** Reads `window`. `zone` is the field `timeZone` of the rule. */
export function readWindow(field: RuleField, zone: RuleField | undefined): WindowEnds {
  if (!field.isMap) return readRoundWindow(field, undefined, zone);
  const fields = field.fields(windowWhat, ['size', 'every', 'timeZone', 'count', 'idle', 'max']);
  const size = fields.optional('size');
  for (const name of size === undefined ? ['every', 'timeZone'] : ['count', 'idle', 'max']) {
    fields.optional(name)?.refuse(windowWhat, `${name} ${size === undefined ? 'without' : 'with'} size`);
  }
  if (size !== undefined) return readRoundWindow(size, fields.optional('every'), fields.optional('timeZone') ?? zone);
  return readOpenWindow(field, fields);
}

function readOpenWindow(field: RuleField, fields: RuleFieldMap): WindowEnds {
  const count = fields.optional('count')?.count('a number of events, such as 20') ?? Infinity;
  const maxMs = fields.optional('max')?.duration('the longest time of a window, such as 10m') ?? Infinity;
  const idle = fields.optional('idle');
  const idleMs =
    idle?.duration('the pause that ends a window, such as 30s') ?? (maxMs < Infinity ? maxMs : countIdleMs);
  if (idle === undefined && Math.min(count, maxMs) === Infinity) field.refuse(windowWhat, 'a window that never ends');
  return { calendar: undefined, count, idleMs, maxMs, meaning: [count, idleMs, maxMs] };
}

function readRoundWindow(size: RuleField, every: RuleField | undefined, zone: RuleField | undefined): WindowEnds {
  const sizeMs = size.duration(windowWhat);
  const everyMs = every?.duration('the time between the ends of two windows, such as 5m') ?? sizeMs;
  const timeZone = readTimeZone(zone);
  const step = every ?? size;
  if (dayMs % everyMs !== 0 && everyMs % dayMs !== 0) {
    step.refuse('a time that divides a day, or whole days, such as 5m, 8h or 7d', step.literal(windowWhat));
  } else if (sizeMs % everyMs !== 0 || sizeMs / everyMs > windowsMax) {
    step.refuse(`a time that divides size into at most ${windowsMax} parts`, step.literal(windowWhat));
  }
  const calendar = new WindowCalendar(sizeMs, everyMs, zoneToOffsets(timeZone));
  return { calendar, count: Infinity, idleMs: Infinity, maxMs: Infinity, meaning: [sizeMs, everyMs, timeZone] };
}

/** Reads `aggregate`. `text` is the expression as it is written. */
export function readAggregates(field: RuleField | undefined): (Aggregate & { readonly text: string })[] {
  if (field === undefined) return [countAll('count')];
  const what = `count, or one of ${aggregateKinds.join(', ')} with an expression, such as { avg: value.properties.temperature }`;
  const entries = field.entries('names with their aggregates, such as power: { max: value.properties.power }');
  if (entries.length > aggregatesMax) field.refuse(`at most ${aggregatesMax} aggregates`, String(entries.length));
  return entries.flatMap(([name, one]) => {
    if (!checkName(name, one.withVariables(['windowStartMs', 'windowEndMs', 'alarm']))) return [];
    if (!one.isMap) {
      const word = one.literal(what);
      if (word !== '' && word.toLowerCase() !== 'count') one.refuse(what, JSON.stringify(word));
      return countAll(name);
    }
    const fields = one.fields(what, aggregateKinds);
    const kind = aggregateKinds.find((known) => fields.optional(known) !== undefined);
    if (one.entries(what).length !== 1) one.refuse(what, 'none or several');
    if (kind === undefined) return countAll(name);
    const input = fields.required(kind);
    const text = input.literal(what);
    return text === '' ? countAll(name) : { name, kind, of: input.expression(what), text };
  });
}

function countAll(name: string): Aggregate & { readonly text: string } {
  return { name, kind: 'count', of: () => true, text: '' };
}
