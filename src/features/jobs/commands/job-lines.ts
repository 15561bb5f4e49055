import pc from 'picocolors';
import { timeToText } from '../../../base/date-text.js';
import { escapeControls } from '../../../base/log-text.js';
import { toJson } from '../../../base/plain-json.js';
import type { JobInfo, JobSummary } from '../api.js';
import { listStates, toListState } from '../job-states.js';
import type { StartedRun } from '../wires.js';

/** Formats a job with its nodes and the counts of its runs. */
export function jobToLine({ name, nodes, runs, error }: JobSummary): string {
  const counts = listStates.filter((state) => runs[state] > 0).map((state) => `${runs[state]} ${state}`);
  const nodesText = nodes.length === 0 ? pc.yellow('on no node') : `on ${escapeControls(nodes.join(', '))}`;
  const content = error === undefined ? counts.join(', ') || 'no runs' : pc.yellow(escapeControls(error));
  return `${pc.cyan(escapeControls(name))} ${nodesText}: ${content}`;
}

/** Formats a run without its input and result. */
export function runToLine(run: JobInfo): string {
  const { id, attempt, node, dueAtMs, endedAtMs, error, isCancelled, priority } = run;
  const parts = [
    toListState(run),
    dueAtMs !== undefined && ` until ${timeToText(dueAtMs)}`,
    endedAtMs !== undefined && ` at ${timeToText(endedAtMs)}`,
    priority !== undefined && `, priority ${priority}`,
    attempt > 0 && `, attempt ${attempt}`,
    isCancelled !== true && node !== undefined && ` on ${node}`,
    isCancelled !== true && error !== undefined && `: ${error}`,
  ];
  return `${pc.cyan(escapeControls(id))} ${escapeControls(parts.filter(Boolean).join(''))}`;
}

/** Formats a run with its input, progress and result. */
export function runToLines(run: JobInfo): readonly string[] {
  const values = Object.entries({ input: run.input, progress: run.progress, result: run.result }).filter(
    ([, value]) => value !== undefined,
  );
  return [runToLine(run), ...values.map(([name, value]) => `${name.padEnd(7)} ${escapeControls(toJson(value))}`)];
}

/** Quotes a cursor for a shell, if necessary. A cursor ends with the id of a run, which can contain any character. */
export function quoteCursor(cursor: string): string {
  return /^[\w%.:@-]+$/.test(cursor) ? cursor : `'${escapeControls(cursor).replaceAll("'", String.raw`'\''`)}'`;
}

/** Formats the result of `job start`. */
export function startToLine({ isNew, hasNoNode }: StartedRun): string {
  if (!isNew) return 'the job knows this id already, so nothing has started';
  if (hasNoNode !== true) return 'the run is stored';
  return 'the run is stored, but no running node defines this job: check its name with scalebus job ls';
}
