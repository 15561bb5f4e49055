import { boolean, choice, count, data, duration, fields, list } from '../../config/kinds.ts';
import { findTimeMs } from '../../config/units.ts';
import { textToTime } from '../../base/date-text.ts';
import { ClusterError } from '../../base/errors.ts';
import { optionError } from '../../base/option-checks.ts';
import { defineCommand, defineGroup, type GuestCommandRuntime } from '../../host/commands/command.ts';
import { positiveInteger, flag, instant, optional, required, toggle } from '../../host/operations/inputs.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import type { OperationRequest } from '../../host/operations/operation-request.ts';
import { eachPage, page } from '../../host/operations/paging.ts';
import { checkSameInput } from '../../host/operations/request-key.ts';
import { keyRefusal } from '../../cluster/rpc/idempotency-key.ts';
import { defineWire, type Wire } from '../../host/operations/wire.ts';
import type { JobInfo, JobPage } from './api.ts';
import { checkCounted } from './check-counted.ts';
import {
  addToLine,
  quoteCursor,
  jobToLine,
  pauseToLine,
  runToLine,
  runToLines,
  startToLine,
} from './commands/job-lines.ts';
import { type BulkAction, bulkStates, listStates } from './job-states.ts';
import { priorityMax } from './options.ts';
import { type BulkRequest, jobsContract, type RunTime } from './wires.ts';

const service = {
  name: 'scalebus.jobs',
  version: jobsContract.version,
  absent: { code: 'unavailable', text: 'no node offers jobs: start one with --registry' },
} as const;
const { methods } = jobsContract;
/** The service methods that the operations call. Each "wire" names one method of `jobsContract`. */
const wires = {
  jobs: defineWire(service, 'jobs', methods.jobs),
  runs: defineWire(service, 'runs', methods.runs),
  info: defineWire(service, 'info', methods.info),
  start: defineWire(service, 'start', methods.start),
  startMany: defineWire(service, 'startMany', methods.startMany),
  cancel: defineWire(service, 'cancel', methods.cancel),
  retry: defineWire(service, 'retry', methods.retry),
  add: defineWire(service, 'add', methods.add),
  pause: defineWire(service, 'pause', methods.pause),
  resume: defineWire(service, 'resume', methods.resume),
  retryAll: defineWire(service, 'retryAll', methods.retryAll),
  cancelAll: defineWire(service, 'cancelAll', methods.cancelAll),
  removeAll: defineWire(service, 'removeAll', methods.removeAll),
};

const name = required('the name of the job');
const run = { name, id: required('the id of the run') };
const state = flag('--state <STATE>', 'only runs in this state', choice(listStates));
const time = {
  delayMs: flag('--delay <TIME>', 'begin after this time, such as 10m', duration({ min: 0 })),
  at: flag('--at <DATE>', 'begin at this time, such as 2030-01-31T08:00:00Z', instant),
};
const priority = flag(
  '--priority <N>',
  'runs with a higher one begin first; 0 by default',
  count({ min: -priorityMax, max: priorityMax }),
);
const reuseId = flag('--reuse-id', 'replace a finished run with this id', toggle);
const content = { input: optional('the input of the run', data()), ...time, priority };
const newRun = { id: run.id, ...content, reuseId };
/** Maximum number of runs in one request, which must finish within the deadline of a call even with a slow registry. */
const startedRunsMax = 10_000;
// Runs may be stored as registry keys, so the registry permissions already allow reading and changing them.
const view = { right: ['view', 'registry'], hasStrictQuery: true } as const;
const change = { right: ['manage', 'registry'], hasStrictQuery: true, audit: ['name', 'id'] } as const;
const changeJob = { ...change, audit: ['name'] } as const;
const nextPage = optional('next of the response before; repeat the request until there is none');
const stateOf = (action: BulkAction) =>
  flag('--state <STATE>', 'the state of the runs', choice(bulkStates[action], { required: true }));

/**
 * The operations on jobs, for the command line and the HTTP API. A run is one piece of work of a job.
 *
 * `right` is the permission that an operation needs. `namedRight: ['start', 'name']` is an alternative to it: a caller
 * is also admitted if it has the permission `start` for the job that the input field `name` names. `send` converts the
 * input to the RPC request. A command gets its connection to a node and its terminal in `work`.
 */
export const operations = [
  defineGroup('job', 'list and pause jobs, and start, cancel, retry and remove their runs'),
  defineOperation({
    ...view,
    summary: 'list the jobs, with their nodes and the numbers of their runs',
    input: fields({ partial: optional('mark a job that cannot be counted with error, instead of failing', boolean()) }),
    wire: wires.jobs,
    http: 'GET /api/jobs',
    commands: ['job ls'],
  }),
  defineOperation({
    ...view,
    summary: 'list the runs of a job: unfinished ones first, then finished ones, newest first',
    input: fields({ name, state, ...page, after: optional('next of the page before') }),
    wire: wires.runs,
    http: 'GET /api/jobs/runs',
    commands: ['job ls'],
  }),
  defineCommand({
    usage: 'job ls [name]',
    summary: 'list the jobs, or the runs of one job',
    flags: fields({
      state,
      limit: flag('--limit <N>', 'maximum number of runs; 100 by default', positiveInteger),
      after: flag('--after <CURSOR>', 'continue where an earlier list ended'),
    }),
    run: async (runtime, { name: job, limit = 100, after: firstCursor = '', ...filter }) => {
      if (job === undefined) {
        if (filter.state !== undefined) throw new ClusterError('invalid-options', '--state needs the name of a job');
        const jobs = await runtime.call(wires.jobs, { partial: true });
        for (const one of jobs) {
          runtime.print(one.error === undefined ? one : { ...one, runs: undefined }, jobToLine(one));
        }
        checkCounted(jobs);
        return jobs.length === 0 ? runtime.hint('there is no job; see node.jobs.define') : undefined;
      }
      let remaining = limit;
      let after: string | undefined = firstCursor;
      while (after !== undefined && remaining > 0) {
        const found: JobPage = await runtime.call(wires.runs, { name: job, ...filter, after, limit: remaining });
        for (const one of found.runs) runtime.print(one, runToLine(one));
        remaining -= found.runs.length;
        after = found.next;
      }
      if (after !== undefined) {
        runtime.terminal.note(`there are more runs: raise --limit, or add --after ${quoteCursor(after)}`);
      }
      return remaining === limit ? runtime.hint('no run matches') : undefined;
    },
  }),
  defineOperation({
    ...view,
    summary: 'show a run with its input or result',
    input: fields(run),
    namedRight: ['start', 'name'],
    wire: wires.info,
    http: 'GET /api/jobs/info',
    handleHttp: async (input, request) => toVisibleRun(input.name, await request.invoke(wires.info, input), request),
    relay: async (input, request) => toVisibleRun(input.name, await request.call(input), request),
    cli: { usage: 'job info <name> <id>', lines: runToLines },
  }),
  defineOperation({
    ...change,
    summary: 'start a run, unless one with its id exists',
    input: fields({ name, ...newRun }),
    namedRight: ['start', 'name'],
    wire: wires.start,
    toMethodInput: withTime,
    http: 'POST /api/jobs/start',
    takesKey: true,
    handleHttp: (input, request) => request.invoke(wires.start, withTime(checkRepeatable(input, request))),
    recorded: { isFrequent: true },
    cli: {
      usage: 'job start <name> <id> [input]',
      flags: fields({ ...time, priority, reuseId }),
      send: ({ input, ...rest }, work) => withTime({ ...rest, input: work.toValue(input) }),
      lines: startToLine,
    },
  }),
  defineOperation({
    ...changeJob,
    summary: 'start a run with a generated id',
    input: fields({ name, ...content }),
    namedRight: ['start', 'name'],
    wire: wires.add,
    toMethodInput: withTime,
    http: 'POST /api/jobs/add',
    takesKey: true,
    handleHttp: async (input, { invoke, key }) => {
      if (key === undefined) return invoke(wires.add, withTime(input));
      const { isNew, ...started } = await invoke(wires.start, withTime({ ...input, id: key.id }));
      const first = isNew ? undefined : await invoke(wires.info, { name: input.name, id: key.id });
      // A run that is done no longer has its input.
      if (first?.input !== undefined) checkSameInput(first.input, input.input);
      return { ...started, id: key.id };
    },
    recorded: { isFrequent: true },
    cli: {
      usage: 'job add <name> [input]',
      flags: fields({ ...time, priority }),
      send: ({ input, ...rest }, work) => withTime({ ...rest, input: work.toValue(input) }),
      lines: addToLine,
    },
  }),
  defineOperation({
    ...changeJob,
    summary: 'start many runs, and skip those whose ids already exist',
    input: fields({
      name,
      runs: required('the runs, each as for a single start', list(fields(newRun), { max: startedRunsMax })),
    }),
    namedRight: ['start', 'name'],
    wire: wires.startMany,
    toMethodInput: (input) => ({ name: input.name, runs: input.runs.map(withTime) }),
    http: 'POST /api/jobs/start-many',
    takesKey: true,
    handleHttp: ({ name: job, runs }, request) =>
      request.invoke(wires.startMany, { name: job, runs: runs.map((one) => withTime(checkRepeatable(one, request))) }),
    recorded: { isFrequent: true },
  }),
  defineOperation({
    ...change,
    summary: 'cancel a run that has not ended; the signal of its handler aborts',
    input: fields(run),
    wire: wires.cancel,
    http: 'POST /api/jobs/cancel',
    cli: { usage: 'job cancel <name> <id>', lines: runToLine },
  }),
  defineOperation({
    ...change,
    summary: 'start a failed or cancelled run again, with the same input',
    input: fields({ ...run, ...time }),
    wire: wires.retry,
    toMethodInput: withTime,
    http: 'POST /api/jobs/retry',
    cli: { usage: 'job retry <name> <id>', lines: runToLine },
  }),
  defineOperation({
    ...changeJob,
    summary: 'let no worker begin a run of a job; running handlers finish',
    input: fields({ name }),
    wire: wires.pause,
    http: 'POST /api/jobs/pause',
    cli: { usage: 'job pause <name>', lines: pauseToLine },
  }),
  defineOperation({
    ...changeJob,
    summary: 'end the pause of a job',
    input: fields({ name }),
    wire: wires.resume,
    http: 'POST /api/jobs/resume',
    cli: { usage: 'job resume <name>', lines: pauseToLine },
  }),
  defineOperation({
    ...changeJob,
    audit: ['name', 'state'],
    summary: 'retry up to 1,000 of the runs in a state',
    input: fields({ name, state: stateOf('retry'), after: nextPage }),
    wire: wires.retryAll,
    http: 'POST /api/jobs/retry-all',
    recorded: { isPaged: true },
    commands: ['job retry-all'],
  }),
  defineCommand({
    usage: 'job retry-all <name>',
    summary: 'retry all runs in a state',
    flags: fields({ state: stateOf('retry') }),
    run: (runtime, request) => changeAll(runtime, wires.retryAll, request, 'retried'),
  }),
  defineOperation({
    ...changeJob,
    audit: ['name', 'state'],
    summary: 'cancel up to 1,000 of the runs in a state',
    input: fields({ name, state: stateOf('cancel'), after: nextPage }),
    wire: wires.cancelAll,
    http: 'POST /api/jobs/cancel-all',
    recorded: { isPaged: true },
    commands: ['job cancel-all'],
  }),
  defineCommand({
    usage: 'job cancel-all <name>',
    summary: 'cancel all runs in a state',
    flags: fields({ state: stateOf('cancel') }),
    run: (runtime, request) => changeAll(runtime, wires.cancelAll, request, 'cancelled'),
  }),
  defineOperation({
    ...changeJob,
    audit: ['name', 'state'],
    summary: 'remove up to 1,000 of the runs in a state',
    input: fields({ name, state: stateOf('remove'), after: nextPage }),
    wire: wires.removeAll,
    http: 'POST /api/jobs/remove-all',
    recorded: { isPaged: true },
    commands: ['job remove-all'],
  }),
  defineCommand({
    usage: 'job remove-all <name>',
    summary: 'remove all runs in a state',
    flags: fields({ state: stateOf('remove') }),
    run: (runtime, request) => changeAll(runtime, wires.removeAll, request, 'removed'),
  }),
];

/** Hides the error of a run from a caller who may only start the job. */
function toVisibleRun(job: string, info: JobInfo, { caller, node }: OperationRequest): JobInfo {
  if (caller.allows(...view.right)) return info;
  const { id, error, isCancelled, lastError } = info;
  // The `error` of a cancelled run does not come from its handler. An old record may have no `lastError`.
  const hasHandlerError = error !== undefined && isCancelled !== true;
  const record = lastError ?? (hasHandlerError ? { name: 'Error', message: error } : undefined);
  if (record === undefined) return info;
  const hidden = node.rpc.outsiderErrors.hideRecord(record, { job, id });
  return { ...info, lastError: hidden, ...(hasHandlerError && { error: hidden.message }) };
}

/** Repeats a bulk action for all pages, and prints the total. */
async function changeAll(
  runtime: GuestCommandRuntime,
  wire: Wire<typeof methods.retryAll>,
  request: BulkRequest,
  participle: string,
): Promise<void> {
  let total = 0;
  for await (const one of eachPage((after) => runtime.call(wire, { ...request, after }))) total += one.count;
  runtime.print({ count: total }, `${request.state} runs ${participle}: ${total}`);
}

/** Converts `at`, a date string or a number, to `atMs`. */
function withTime<Input extends { readonly at?: string | number }>({
  at,
  ...rest
}: Input): Omit<Input, 'at'> & Pick<RunTime, 'atMs'> {
  if (at === undefined) return rest;
  if (typeof at === 'number') return { ...rest, atMs: at };
  // A lenient parser reads "10" as a month of the year 2001, so the run would begin immediately.
  const atMs = /^\d{4}-\d\d-\d\d/.test(at) ? (findTimeMs(at) ?? textToTime(at)) : undefined;
  if (atMs === undefined) throw optionError('at', 'give a date such as 2030-01-31T08:00:00Z', at);
  return { ...rest, atMs };
}

/** The id of a run makes a repeated start harmless, as an idempotency key demands, unless the id may be reused. */
function checkRepeatable<Run extends { readonly reuseId?: boolean }>(start: Run, { key }: OperationRequest): Run {
  if (key === undefined || start.reuseId !== true) return start;
  throw keyRefusal('invalid-options', 'a start with reuseId cannot honour the header Idempotency-Key');
}
