/**
 * The Jobs page of the web console. A job is background work that a program defines, and a run is one execution of it
 * on one of the nodes.
 */
import type { VNode } from 'preact';
import { errorToLines } from '../../src/base/error-record.ts';
import type { JobInfo, JobSummary } from '../../src/features/jobs/api.ts';
import {
  type BulkAction,
  bulkStates,
  listStates,
  resultErrorTexts,
  toListState,
} from '../../src/features/jobs/job-states.ts';
import { address } from '../data/addresses.ts';
import { post, useApi } from '../data/api.ts';
import type { ViewProps } from '../data/cluster.ts';
import { readValue, timeToText } from '../data/format.ts';
import { linkTo, parameter } from '../data/routing.ts';
import { Badge, Card, Code, Link, NextStep, Show, Text, Value } from '../ui/basics.tsx';
import { Action, Filter, type FormValues } from '../ui/forms.tsx';
import { Pages, Table } from '../ui/table.tsx';

/**
 * Poll interval of the list of runs. It is longer than the default, because one page may read all of the job's runs
 * from the registry.
 */
const refreshMs = 15_000;

/** Shows all jobs, or the runs of one job. */
export function Jobs({ session }: ViewProps): VNode {
  const name = parameter('job');
  const mayChange = session.manage.includes('registry');
  return name === '' ? <JobList mayChange={mayChange} /> : <Runs name={name} mayChange={mayChange} />;
}

function countOf(state: keyof JobSummary['runs']): (job: JobSummary) => number | string {
  return ({ runs, error }) => (error === undefined ? runs[state] : '?');
}

function JobList({ mayChange }: { mayChange: boolean }): VNode {
  // Do not poll, because counting reads all runs from the registry. With `partial`, a job whose runs cannot be counted
  // is returned with an `error`, instead of failing the request.
  const loaded = useApi(address('jobs', { partial: true }), 0);
  return (
    <Card title="All jobs" note="Counted when this page opened. Ended runs count for as long as they are kept.">
      <Show of={loaded}>
        {(jobs) =>
          jobs.length === 0 ? (
            <NextStep
              text="There is no job. A program defines one, and each of its runs goes to one node."
              command="await node.jobs.define('report', { at: '0 2 * * *' }, handler)"
            />
          ) : (
            <Table
              name="Jobs"
              rows={jobs}
              keyOf={({ name }) => name}
              columns={[
                ['Job', ({ name }) => <Link of={name} href={linkTo('jobs', { job: name })} />],
                [
                  'Nodes',
                  ({ nodes }) => (nodes.length === 0 ? <Badge of="missing" /> : <Text of={nodes.join(', ')} />),
                ],
                jobs.some(({ isPaused }) => isPaused) && ['State', ({ isPaused }) => isPaused && <Badge of="paused" />],
                ['Delayed', countOf('delayed'), 'right'],
                ['Waiting', countOf('waiting'), 'right'],
                ['Running', countOf('running'), 'right'],
                ['Done', countOf('done'), 'right'],
                ['Failed', countOf('failed'), 'right'],
                ['Cancelled', countOf('cancelled'), 'right'],
                jobs.some(({ error }) => error !== undefined) && [
                  'Not counted',
                  ({ error = '' }) => <Text of={error} />,
                  'wide',
                ],
                mayChange && ['Actions', (job) => <Pause job={job} />, 'right'],
              ]}
            />
          )
        }
      </Show>
    </Card>
  );
}

function Runs({ name, mayChange }: { name: string; mayChange: boolean }): VNode {
  const loaded = useApi(
    address('jobs/runs', { name, state: parameter('state'), after: parameter('after') }),
    refreshMs,
  );
  const tools = (
    <>
      <a class="button" href={linkTo('jobs')}>
        All jobs
      </a>
      {mayChange && <Start name={name} />}
      {mayChange && bulkActions.map((action) => <ChangeAll key={action} name={name} action={action} />)}
    </>
  );
  return (
    <Card title={`Runs of ${name}`} note="Open runs come first, then the newest that have ended." tools={tools}>
      <Filter button="Show" fields={[{ name: 'state', label: 'State', hint: 'all', choices: ['', ...listStates] }]} />
      <Show of={loaded}>
        {({ runs, next }) => (
          <>
            <Table
              name="Runs"
              empty="No run matches."
              rows={runs}
              keyOf={({ id }) => id}
              columns={[
                ['Id', ({ id }) => <Code of={id} />],
                ['State', (run) => <Badge of={toListState(run)} />],
                ['Priority', ({ priority }) => priority ?? '', 'right'],
                ['Attempt', ({ attempt }) => attempt, 'right'],
                ['Node', ({ node = '' }) => <Text of={node} />],
                ['Created', ({ createdAtMs }) => timeToText(createdAtMs)],
                ['Started', ({ startedAtMs }) => timeToText(startedAtMs)],
                ['Due or ended', ({ dueAtMs, endedAtMs }) => timeToText(dueAtMs ?? endedAtMs)],
                ['Input', ({ input }) => <Value of={input} />],
                ['Progress, result or error', (run) => <Outcome run={run} />, 'wide'],
                mayChange && [
                  'Actions',
                  ({ id, state }) => state !== 'done' && <Change name={name} id={id} hasFailed={state === 'failed'} />,
                  'right',
                ],
              ]}
            />
            <Pages next={next} />
          </>
        )}
      </Show>
    </Card>
  );
}

function Outcome({ run }: { run: JobInfo }): VNode {
  const { state, progress, result, resultError, error, lastError, isCancelled } = run;
  if (resultError !== undefined) return <Value of={resultErrorTexts[resultError]} isText />;
  const awaitsRetry = state === 'waiting' && lastError !== undefined;
  if (error === undefined && !awaitsRetry) return <Value of={progress ?? result} />;
  return <Value of={lastError === undefined || isCancelled ? error : errorToLines(lastError).join('\n')} isText />;
}

function Pause({ job: { name, isPaused } }: { job: JobSummary }): VNode {
  return isPaused ? (
    <Action
      label="Resume"
      question={`This lets runs of ${name} begin again.`}
      run={() => post('jobs/resume', { name })}
    />
  ) : (
    <Action
      label="Pause"
      question={`This lets no worker begin a run of ${name}. Running handlers finish.`}
      run={() => post('jobs/pause', { name })}
    />
  );
}

const bulkActions = ['retry', 'cancel', 'remove'] as const;
const bulkTexts = {
  retry: ['Retry all', 'starts again'],
  cancel: ['Cancel all', 'cancels'],
  remove: ['Remove all', 'permanently deletes'],
} as const;

/** Offers an action on all runs in the state that the page shows, if the action applies to that state. */
function ChangeAll({ name, action }: { name: string; action: BulkAction }): VNode | false {
  const state = bulkStates[action].find((one) => one === parameter('state'));
  if (state === undefined) return false;
  const [label, verb] = bulkTexts[action];
  const changeAll = async (): Promise<void> => {
    for (let after: string | undefined = ''; after !== undefined;) {
      ({ next: after } = await post(`jobs/${action}-all`, { name, state, after }));
    }
  };
  return (
    <Action
      label={label}
      isDangerous={action !== 'retry'}
      question={`This ${verb} all ${state} runs of ${name}.`}
      run={changeAll}
    />
  );
}

function Start({ name }: { name: string }): VNode {
  const start = async ({ id = '', input = '', at = '', finished = '' }: FormValues): Promise<void> => {
    const optionalFields = { ...(input !== '' && { input: readValue(input) }), ...(at !== '' && { at }) };
    if (id === '') {
      await post('jobs/add', { name, ...optionalFields });
      return;
    }
    const { isNew } = await post('jobs/start', {
      name,
      id,
      ...optionalFields,
      ...(finished !== '' && { reuseId: true }),
    });
    if (!isNew) throw new Error('The job knows this id already, so nothing has started.');
  };
  return (
    <Action
      label="Start a run"
      question={`This starts a run of ${name}.`}
      fields={[
        { name: 'id', label: 'Id', hint: 'generated' },
        { name: 'finished', label: 'A finished run with this id', hint: 'keep', choices: ['', 'replace'] },
        { name: 'input', label: 'Input', hint: 'JSON' },
        { name: 'at', label: 'Not before', hint: '2030-01-31T08:00:00Z' },
      ]}
      run={start}
    />
  );
}

function Change({ name, id, hasFailed }: { name: string; id: string; hasFailed: boolean }): VNode {
  return hasFailed ? (
    <Action
      label="Retry"
      question={`This starts ${id} again, with the same input.`}
      run={() => post('jobs/retry', { name, id })}
    />
  ) : (
    <Action
      label="Cancel run"
      isDangerous
      question={`This ends ${id}. If its handler is running, it is told to stop.`}
      run={() => post('jobs/cancel', { name, id })}
    />
  );
}
