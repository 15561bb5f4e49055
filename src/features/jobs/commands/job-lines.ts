import pc from 'picocolors';
import { timeToText } from '../../../base/date-text.ts';
import { errorToLine, errorToLines } from '../../../base/error-record.ts';
import { escapeControls } from '../../../base/log-text.ts';
import { toJson } from '../../../base/plain-json.ts';
import type { JobInfo, JobSummary } from '../api.ts';
import { listStates, resultErrorTexts, toListState } from '../job-states.ts';
import type { AddedRun, PauseState, StartedRun } from '../wires.ts';

/** Formats a job with its nodes and the counts of its runs. */
export function jobToLine({ name, nodes, runs, error, isPaused }: JobSummary): string {
  const counts = listStates.filter((state) => runs[state] > 0).map((state) => `${runs[state]} ${state}`);
  const nodesText = nodes.length === 0 ? pc.yellow('on no node') : `on ${escapeControls(nodes.join(', '))}`;
  const content = error === undefined ? counts.join(', ') || 'no runs' : pc.yellow(escapeControls(error));
  return `${pc.cyan(escapeControls(name))} ${nodesText}${isPaused === true ? pc.yellow(', paused') : ''}: ${content}`;
}

/** Formats a run without its input and result. */
export function runToLine(run: JobInfo): string {
  const { id, attempt, node, dueAtMs, endedAtMs, isCancelled, priority } = run;
  const parts = [
    toListState(run),
    dueAtMs !== undefined && ` until ${timeToText(dueAtMs)}`,
    endedAtMs !== undefined && ` at ${timeToText(endedAtMs)}`,
    priority !== undefined && `, priority ${priority}`,
    attempt > 0 && `, attempt ${attempt}`,
    isCancelled !== true && node !== undefined && ` on ${node}`,
    isCancelled !== true && describeError(run),
    run.isJobPaused === true && '; the job is paused',
    run.hasNoNode === true && '; no running node defines the job',
  ];
  return `${pc.cyan(escapeControls(id))} ${escapeControls(parts.filter(Boolean).join(''))}`;
}

function describeError({ state, error, lastError, resultError }: JobInfo): string {
  if (resultError !== undefined) return `: ${resultErrorTexts[resultError]}`;
  const message = error ?? (state === 'waiting' ? lastError?.message : undefined);
  if (message === undefined) return '';
  return `: ${message}${lastError?.cause === undefined ? '' : `, caused by ${errorToLine(lastError.cause)}`}`;
}

/** Formats a run with its times, input, progress and result, and the stack trace of its last error. */
export function runToLines(run: JobInfo): readonly string[] {
  const values = Object.entries({ input: run.input, progress: run.progress, result: run.result }).filter(
    ([, value]) => value !== undefined,
  );
  const times = Object.entries({ created: run.createdAtMs, started: run.startedAtMs });
  const trace = run.lastError === undefined ? [] : errorToLines(run.lastError);
  return [
    runToLine(run),
    ...times.flatMap(([name, atMs]) => (atMs === undefined ? [] : `${name} ${timeToText(atMs)}`)),
    ...values.map(([name, value]) => `${name.padEnd(7)} ${escapeControls(toJson(value))}`),
    ...trace.map(
      (line, index) => `${(index === 0 ? 'error' : '').padEnd(7)} ${escapeControls(line.replaceAll('\t', '    '))}`,
    ),
  ];
}

/** Quotes a cursor for a shell, if necessary. A cursor ends with the id of a run, which can contain any character. */
export function quoteCursor(cursor: string): string {
  return /^[\w%.:@-]+$/.test(cursor) ? cursor : `'${escapeControls(cursor).replaceAll("'", String.raw`'\''`)}'`;
}

/** Formats the result of `job start`. */
export function startToLine({ isNew, hasNoNode }: StartedRun): string {
  if (!isNew) return 'the job knows this id already, so nothing has started';
  return withNodeHint('the run is stored', hasNoNode);
}

/** Formats the result of `job add`. */
export function addToLine({ id, hasNoNode }: AddedRun): string {
  return withNodeHint(`the run ${id} is stored`, hasNoNode);
}

/** Formats the result of `job pause` and `job resume`. */
export function pauseToLine({ isPaused, hasNoNode }: PauseState): string {
  return withNodeHint(isPaused ? 'the job is paused' : 'the job is resumed', hasNoNode);
}

function withNodeHint(line: string, hasNoNode: true | undefined): string {
  return hasNoNode === true
    ? `${line}, but no running node defines this job: check its name with scalebus job ls`
    : line;
}
