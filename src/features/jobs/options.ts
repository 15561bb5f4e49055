import type { Given } from '../../config/field.ts';
import { boolean, choice, code, count, data, duration, fields, having, text, time } from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';
import { retry } from '../../config/retry-field.ts';
import { bulkStates, listStates } from './job-states.ts';

/** When and how a job runs. */
export const jobFields = methodOptions({
  // The cron library would parse a string with a colon as a date.
  /** A cron expression with five fields, or six with the seconds first. @defaultValue the job runs only by `start` */
  at: text({ pattern: /^[^:]*$/, expected: "a cron expression such as '0 2 * * *'" }),
  /** The time zone of `at`, such as `Europe/Berlin`. */
  timeZone: text({ defaultValue: 'UTC' }),
  /**
   * How late a run scheduled by `at` may be. A run that is overdue by more than this is skipped.
   * @defaultValue no limit: one run makes up for all missed times
   */
  lateMsMax: duration({ min: '1s' }),
  /** Maximum number of concurrent runs of this job on this node. */
  concurrency: count({ defaultValue: 8, max: 1000 }),
  /** Limits the rate at which attempts start, across all nodes. @defaultValue no limit */
  rateLimit: fields({
    /** Maximum number of attempts that may start within a sliding window of length `per`. */
    runs: count({ required: true }),
    /** The length of the window. */
    perMs: duration({ defaultValue: '1s', max: '31d' }),
  }),
  /** The retry policy for a run whose handler throws. @defaultValue no retries */
  retry: fields(retry({ attempts: 3, backoff: '1s', backoffMax: '1h', attemptsMax: 1001 }).shape),
  /**
   * Timeout for one attempt. When it expires, the attempt's `signal` is aborted and the attempt counts as failed.
   * @defaultValue no limit
   */
  timeoutMs: duration({ max: '24d' }),
  /**
   * Maximum number of times that a run is taken over from a lost node before it fails. This protects against input that
   * crashes the process.
   */
  takeoversMax: count({ defaultValue: 10, min: 0 }),
  /**
   * How long the id and result of a finished run are kept. They are deleted earlier if the job reaches its limit of
   * finished runs.
   */
  keepMs: duration({ defaultValue: '7d', min: '1s' }),
  /** Stops this node's worker, like `stop`. */
  signal: signal(),
});

/** When and how a job runs. Each node follows its own options, so they may differ during a deploy. */
export interface JobOptions extends Given<typeof jobFields> {}

/** Maximum absolute value of a priority. */
export const priorityMax = 1_000_000;

/** When a run begins. */
export const timeFields = methodOptions({
  /** The run begins after this time. @defaultValue immediately */
  delayMs: duration({ min: 0, max: '3650d' }),
  /** The run begins at this time. @defaultValue immediately */
  at: time(),
});

/** When a run begins. Give `delay` or `at`. */
export interface JobTime extends Given<typeof timeFields> {}

/** The run to pass to `add`. */
const addFields = methodOptions({
  /** Any value that a call can send, up to 16 KiB as JSON, or 256 KiB if the job's runs can be in a stream. */
  input: data(),
  ...timeFields.shape,
  /** Waiting runs with a higher priority begin first. @defaultValue 0 */
  priority: count({ min: -priorityMax, max: priorityMax }),
});

/** The run to pass to `add`. */
export interface NewJobRun extends Given<typeof addFields> {}

/** The run to pass to `start`. */
export const startFields = methodOptions({
  /** 1 to 128 bytes. */
  id: having(
    code<string>('a string', (value) => typeof value === 'string'),
    { required: true },
  ),
  ...addFields.shape,
  /** Replaces a finished run with this id, so that only an unfinished one prevents the start. @defaultValue false */
  reuseId: boolean(),
});

/** The run to pass to `start`. */
export interface JobStart extends Given<typeof startFields> {}

/** The options of `startMany`, which `start` and `add` take beside the fields of their run. */
export const storeOptions = methodOptions({
  /** Ends the wait with `cancelled`. Unless it was aborted before the call, runs may still be stored. */
  signal: signal(),
});

/** Options of `start`, `add` and `startMany`. */
export type JobStoreOptions = Given<typeof storeOptions>;

export const startOptions = methodOptions({ ...startFields.shape, ...storeOptions.shape });
export const addOptions = methodOptions({ ...addFields.shape, ...storeOptions.shape });

const bulkOptions = fields({
  /** Ends the action with `cancelled`. Some runs may be changed by then. */
  signal: signal(),
});

/** Options of `retryAll`, `cancelAll` and `removeAll`, beside the state. */
export type JobBulkOptions = Given<typeof bulkOptions>;

/** The filter of each action on all runs in a state. */
export const bulkFilters = {
  retry: methodOptions({ state: choice(bulkStates.retry, { required: true }), ...bulkOptions.shape }),
  cancel: methodOptions({ state: choice(bulkStates.cancel, { required: true }), ...bulkOptions.shape }),
  remove: methodOptions({ state: choice(bulkStates.remove, { required: true }), ...bulkOptions.shape }),
};

/** The options of `list`. */
export const listFields = methodOptions({
  /** Only runs in this state. @defaultValue all */
  state: choice(listStates),
  /** The cursor `next` of the previous page. */
  after: text({ min: 0 }),
  /** Maximum number of runs in the page. A page has at most 500, and fewer if they are large. @defaultValue 100 */
  limit: count(),
});

/** Options of `list`. */
export interface JobListOptions extends Given<typeof listFields> {}

/** The options of `wait`. */
export const waitFields = methodOptions({
  /** Ends the wait with `deadline-exceeded` after this time. The run continues. */
  waitMs: duration({ defaultValue: '1m', max: 0x7fff_ffff }),
  /** Ends the wait with `cancelled`. */
  signal: signal(),
});

/** Options of `wait`. */
export interface JobWaitOptions extends Given<typeof waitFields> {}
