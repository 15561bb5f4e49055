import { zoneToOffsets } from '../../../base/time/zone-offsets.ts';
import { type Aggregate, aggregateKinds } from '../machine/aggregates.ts';
import { type WindowPlan, windowsMax } from '../machine/rule-plan.ts';
import { dayMs, WindowCalendar } from '../machine/window-calendar.ts';
import { aggregateFields, aggregateExpected, windowFields, windowExpected } from '../options.ts';
import type { FileField } from './file-field.ts';
import { checkName } from './read-joins.ts';
import { readTimeZone } from './read-times.ts';

/**
 * The settings that decide when the windows of a rule close. `meaning` is their normalized form: it is equal for
 * equivalent windows, however they are written.
 */
export type WindowBounds = Omit<WindowPlan, 'aggregates' | 'having'> & { readonly meaning: readonly unknown[] };

/**
 * Default idle timeout of a window that only has `count`. Without a timeout, the last events of a device that stops
 * sending would never be reported.
 */
const countIdleMs = 3_600_000;
const aggregatesMax = 64;

/** Reads `window`. `zone` is the `timeZone` field of the rule. */
export function readWindow(field: FileField, zone: FileField | undefined): WindowBounds {
  if (!field.isMap) return readCalendarWindow(field, undefined, zone);
  const fields = field.open(windowFields);
  const size = fields.optional('size');
  if (size !== undefined) {
    fields.refuse(['count', 'idle', 'max'], windowExpected, 'with size');
    return readCalendarWindow(size, fields.optional('every'), fields.optional('timeZone') ?? zone);
  }
  fields.refuse(['every', 'timeZone'], windowExpected, 'without size');
  const [count = Infinity, maxMs = Infinity, idle] = [fields.get('count'), fields.get('max'), fields.get('idle')];
  const idleMs = idle ?? (maxMs < Infinity ? maxMs : countIdleMs);
  if (idle === undefined && Math.min(count, maxMs) === Infinity) {
    field.refuse(windowExpected, 'a window that never ends');
  }
  return { calendar: undefined, count, idleMs, maxMs, meaning: [count, idleMs, maxMs] };
}

/** Reads a calendar-aligned window of length `size`. A new one starts at each multiple of `every`. */
function readCalendarWindow(size: FileField, every: FileField | undefined, zone: FileField | undefined): WindowBounds {
  const sizeMs = size.read(windowFields.shape.size);
  const everyMs = every?.read(windowFields.shape.every) ?? sizeMs;
  const timeZone = readTimeZone(zone);
  const stepField = every ?? size;
  if (dayMs % everyMs !== 0 && everyMs % dayMs !== 0) {
    stepField.refuse(
      'a time that divides a day, or whole days, such as 5m, 8h or 7d',
      stepField.literal(windowExpected),
    );
  } else if (sizeMs % everyMs !== 0 || sizeMs / everyMs > windowsMax) {
    stepField.refuse(`a time that divides size into at most ${windowsMax} parts`, stepField.literal(windowExpected));
  }
  const calendar = new WindowCalendar(sizeMs, everyMs, zoneToOffsets(timeZone));
  return { calendar, count: Infinity, idleMs: Infinity, maxMs: Infinity, meaning: [sizeMs, everyMs, timeZone] };
}

/** Reads `aggregate`. In each result, `text` is the source of the expression. */
export function readAggregates(field: FileField | undefined): (Aggregate & { readonly text: string })[] {
  if (field === undefined) return [countAll('count')];
  const what = aggregateExpected;
  const entries = field.entries('names with their aggregates, such as power: { max: value.properties.power }');
  if (entries.length > aggregatesMax) field.refuse(`at most ${aggregatesMax} aggregates`, String(entries.length));
  return entries.slice(0, aggregatesMax).flatMap(([name, one]) => {
    if (!checkName(name, one.withVariables(['windowStartMs', 'windowEndMs', 'alarm']))) return [];
    if (!one.isMap) {
      const word = one.literal(what);
      if (word !== '' && word.toLowerCase() !== 'count') one.refuse(what, JSON.stringify(word));
      return countAll(name);
    }
    const fields = one.open(aggregateFields);
    const kind = aggregateKinds.find((candidate) => fields.optional(candidate) !== undefined);
    if (one.entries(what).length !== 1) one.refuse(what, 'none or several');
    if (kind === undefined) return countAll(name);
    const input = fields.required(kind);
    const text = input.literal(what);
    return text === '' ? countAll(name) : { name, kind, of: input.expression(what), text };
  });
}

/**
 * An aggregate that counts all events. It also stands in for an invalid aggregate after its error has been reported.
 */
function countAll(name: string): Aggregate & { readonly text: string } {
  return { name, kind: 'count', of: () => true, text: '' };
}
