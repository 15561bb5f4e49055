/**
 * The request bodies of the HTTP API for workers, which are programs that handle jobs, stream records, calls or events.
 * A worker requests tasks with `take`. With `settle` it completes or fails them, or renews their *lease*, the time for
 * which it may hold a task.
 */
import type { Resolved } from '../../config/field.ts';
import { boolean, choice, count, data, duration, fields, list, number, text } from '../../config/kinds.ts';
import { groupStrategies } from '../../cluster/bus/api.ts';
import { names, optional, required, unchecked, uncheckedFields } from '../../host/operations/inputs.ts';

/** Maximum number of tasks of one worker, and therefore of the entries in one renewal. */
const tasksMax = 1000;

const busyCount = count({ min: 0, max: tasksMax });

/** The body of `take`. */
export const takeFields = fields({
  job: optional('run this job'),
  stream: optional('consume this stream; needs consumer'),
  consumer: optional('the name of the consumer'),
  options: optional('the options of the job or consumer, as in a program', uncheckedFields<object>('retry')),
  service: optional('serve this service; needs version and methods'),
  version: optional('the version of the service, such as 1.0.0'),
  methods: optional('its methods that answer', names),
  oneWay: optional('its one-way methods', names),
  group: optional('join this group; needs topics'),
  topics: optional('the patterns that the group subscribes to', names),
  strategy: optional('the strategy of the group; random by default', choice(groupStrategies)),
  concurrency: optional('maximum number of unsettled tasks; limit or 1 by default', count({ max: tasksMax })),
  leaseMs: optional('the time to settle or renew a task', duration({ defaultValue: '30s', min: '1s', max: '12h' })),
  limit: optional('end the response after this many tasks', count({ max: tasksMax })),
  waitMs: optional('end the response after the first tasks, or after this time', duration({ min: '1s', max: '1h' })),
  resume: optional('resume after the event with this id; empty in the first request', text({ min: 0, max: 1024 })),
  busy: optional('the number of tasks that the worker still has from earlier responses', busyCount),
});

/** A worker's request for work. */
export type Take = Resolved<typeof takeFields>;

const entryFields = fields({
  id: required('the id of a task, or for stop and busy that of the event ready', text({ max: 1024 })),
  result: optional('the result of the task', data()),
  resultError: optional('completes a run whose result cannot be sent', choice(['too-large', 'invalid-value'])),
  error: optional('fails the attempt with this message'),
  code: optional('the code of the error', choice(['invalid-value', 'unauthorized', 'not-found', 'conflict'])),
  details: optional('the details of the error', unchecked<unknown>()),
  exception: optional('the name, code, stack and cause of the error', uncheckedFields<object>('stack')),
  retry: optional('false fails a run even if it has attempts left', boolean()),
  retryDelayMs: optional('repeats a run after this time, and uses no attempt', duration({ min: 0, max: '3650d' })),
  retryAtMs: optional('the same with a time, in milliseconds since 1970', number({ min: 0, max: 8.64e15 })),
  working: optional('renews the lease', boolean()),
  progress: optional('renews the lease, and stores the progress of a run', data()),
  stop: optional('ends the response of take', boolean()),
  busy: optional('lowers the busy of take', busyCount),
});

/** A worker's report on one task. */
export type SettleEntry = Resolved<typeof entryFields>;

/** The body of `settle`. */
export const settleFields = fields({
  tasks: required('an entry with only an id completes its task', list(entryFields, { max: tasksMax })),
});
