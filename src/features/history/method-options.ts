/**
 * The options of the methods of `node.history`. The node that runs a query reads it with the same fields, and only then
 * resolves its times, in `query/query-fields.ts`.
 */
import type { Field } from '../../config/field.ts';
import type { Duration, TemporalDuration, Time } from '../../config/units.ts';
import { boolean, choice, count, data, fields, having, list, map, text } from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';
import type { DeviceName } from '../devices/api.ts';
import { toSentTime } from './api/sent-times.ts';
import { pathLengthMax } from './api/history-data.ts';

export const aggregateNames = [
  'min',
  'max',
  'sum',
  'mean',
  'count',
  'first',
  'last',
  'increase',
  'timeMean',
  'integral',
  'hoursInState',
  'sumOfLast',
  'median',
  'p90',
  'p95',
  'p99',
] as const;

export const entryKinds = ['event', 'command', 'connection', 'alarm'] as const;

/** The ways to fill a period that has no readings. */
export const fills = ['empty', 'previous', 'linear', 'zero'] as const;

/**
 * A point in time, or a duration before now such as `2h`. A date and time without an offset is one of the option
 * `zone`.
 */
type HistoryTime = Time | TemporalDuration;

/** Gives a field a narrower type than its kind has. */
function typed<Value>(field: Field): Field<Value, Value, 'optional'>;
function typed(field: Field): Field {
  return field;
}

export const nameField = text({ max: 1100 });
const sentTime = data({ prepare: toSentTime });
const moment = typed<HistoryTime>(sentTime);
const deviceName = having(typed<DeviceName>(data()), { required: true });

export const rangeFields = fields({
  /** Only devices of this product. */
  product: nameField,
  /** Only devices that have all these labels. */
  labels: map(text({ min: 0 }), { max: 100 }),
  /** Names, as `product/id`. */
  devices: list(nameField, { max: 1000 }),
  /** Only devices that have this parent. */
  parent: nameField,
  /** Reads this history, such as the one that a product had before. @defaultValue the one that records each product now */
  history: nameField,
  /** The start of the range of time. @defaultValue one hour before `to` */
  from: moment,
  /** The end of the range of time, which is not included. @defaultValue now */
  to: moment,
  /** The time zone of days, weeks and months, and of dates that name none, such as `Europe/Berlin`. */
  zone: text({ defaultValue: 'UTC', max: 100 }),
  /** Cancels the query. */
  signal: signal(),
});

export const readOptions = methodOptions({
  ...rangeFields.shape,
  /** Paths such as `motor.speed`. The path of an object selects all that is in it. @defaultValue all */
  properties: list(nameField, { min: 1, max: 1000 }),
});

export const pagingFields = fields({
  /** The maximum number of items, from 1 to 10,000. */
  limit: count({ defaultValue: 1000, max: 10_000 }),
  /** The `next` of the previous page. */
  after: text({ min: 0, max: 10_000 }),
});

export const pointsOptions = methodOptions({ ...readOptions.shape, ...pagingFields.shape });

export const entryFields = fields({
  ...rangeFields.shape,
  /** Only entries of these kinds. */
  kinds: list(choice(entryKinds), { defaultValue: entryKinds, max: 100 }),
  /** Only entries with this name. @defaultValue all */
  name: nameField,
});

export const entriesOptions = methodOptions({ ...entryFields.shape, ...pagingFields.shape });

export const queryOptions = methodOptions({
  ...readOptions.shape,
  /** A fixed length such as `5m`, or a period of the calendar. Weeks begin on Monday. @defaultValue one period for the whole range */
  every: typed<Duration | 'day' | 'week' | 'month'>(sentTime),
  /** What is computed for each period. */
  aggregates: list(choice(aggregateNames), { defaultValue: ['mean'], min: 1, max: 100 }),
  /** One series for each `device`, for `all` together, or for each value of a label, as in `label:site`. */
  by: having(
    typed<'device' | 'all' | `label:${string}`>(
      text({ pattern: /^(?:device|all|label:.+)$/s, expected: 'device, all or label:NAME' }),
    ),
    { defaultValue: 'device' },
  ),
  /** What a period without readings gets. `empty` is `null`. */
  fill: choice(fills, { defaultValue: 'empty' }),
  /**
   * The value whose time `hoursInState` counts. It is compared as a string. By default, `true` and all numbers but 0
   * count.
   */
  state: typed<string | number | boolean>(data()),
});

const correctionShape = {
  /** The device whose history is changed. */
  device: deviceName,
  /** Changes this history, such as the one that a product had before. @defaultValue the one that records the product now */
  history: nameField,
  /** Only counts the readings, and changes nothing. */
  dryRun: boolean({ defaultValue: false }),
  /** Cancels the correction, which may then be done in part. */
  signal: signal(),
};

export const removeRangeOptions = methodOptions({
  ...correctionShape,
  /** The start of the range of time. */
  from: moment,
  /** The end of the range of time, which is not included. */
  to: moment,
  /** The time of one reading, to the millisecond. */
  time: moment,
  /** The time zone of dates that name none, such as `Europe/Berlin`. */
  zone: rangeFields.shape.zone,
  /** Paths such as `motor.speed`. The path of an object selects all that is in it. @defaultValue all */
  properties: readOptions.shape.properties,
});

export const moveOptions = methodOptions({
  ...correctionShape,
  /** The device that receives the history. It keeps its own readings. One history must record both devices. */
  target: deviceName,
  /** Properties whose meter was replaced. `increase` does not count the step from the one device to the other. */
  meters: list(text({ max: pathLengthMax }), { defaultValue: [], max: 1000 }),
  /** Allows the readings of the two devices to overlap in time. */
  merge: boolean({ defaultValue: false }),
});

export const compactOptions = methodOptions({
  /** Ends the wait with `cancelled`. The work continues. */
  signal: signal(),
});
