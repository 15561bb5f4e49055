import pc from 'picocolors';
import { durationToText } from '../../../config/units.ts';
import { timeToText } from '../../../base/date-text.ts';
import { ClusterError } from '../../../base/errors.ts';
import { escapeControls } from '../../../base/log-text.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import type { GuestCommandRuntime } from '../../../host/commands/command.ts';
import { CommandFailure, exitCodes } from '../../../host/commands/exit-code.ts';
import { combineRuleFileErrors } from '../rule-file-error.ts';
import type { AlarmSpan, PastAlarm, PastRun, PastVersion } from '../dry-run/past-results.ts';
import { type fillWire, toTimeout, type tryPastWire } from '../dry-run/past-wires.ts';
import { readText } from './try-rules.ts';
import { countersToText } from './rule-lines.ts';

/** The arguments of `rule try --from` and `rule fill`. */
export interface PastInput {
  readonly file: string;
  readonly from: string;
  readonly to?: string;
  readonly zone?: string;
  readonly only?: readonly string[];
  readonly rule?: string;
}

/**
 * The longest deadline that a node allows. It is the default when the command talks to a node directly. With a login,
 * the request may pass an HTTP proxy that would time out, so the node's shorter default applies.
 */
const commandDeadlineMs = 600_000;

/**
 * Implements `rule try --from` and `rule fill`: a node replays the stored readings of devices through a rule file, and
 * this prints the result. `wire` is the service method to call. `rule try` only compares the alarms of the file
 * (`edited`) with those of the running rule (`stored`). `rule fill` stores the readings that the rule derives.
 *
 * Exits with code 1 if an event or an action failed, and throws if the run did not reach its end.
 */
export async function runPast(
  runtime: GuestCommandRuntime,
  wire: typeof tryPastWire | typeof fillWire,
  input: PastInput,
): Promise<void> {
  const { file, from, to, zone, only = [], rule } = input;
  // Use the value of `--timeout` only if the user has passed that flag.
  const hasTimeoutFlag = runtime.typed.some(({ flag }) => flag === 'timeout');
  const deadlineMs = hasTimeoutFlag ? runtime.timeoutMs : runtime.usesLogin() ? undefined : commandDeadlineMs;
  const optionalFields = withoutUndefined({
    to,
    zone,
    rule,
    deadlineMs,
    devices: only.length === 0 ? undefined : only,
  });
  const request = { text: await readText(file), from, ...optionalFields };
  const { faults, run } = await runtime.call(wire, request, toTimeout(request));
  if (run === undefined) throw combineRuleFileErrors(Array.from(faults, (error) => ({ ...error, file })));
  runtime.print(run, runToLines(run, wire.name === 'fill'));
  if (run.reachedMs < run.toMs) {
    const advice = 'give a longer --timeout, or run the rest with a later --from';
    throw new ClusterError('deadline-exceeded', `the run has reached only ${timeToText(run.reachedMs)}: ${advice}`);
  }
  const { failed = 0, actionsFailed = 0 } = run.edited.counters;
  if (failed + actionsFailed > 0) throw new CommandFailure(exitCodes.failed);
}

/** Formats the alarms that differ, followed by the totals. */
function runToLines(run: PastRun, isFill: boolean): string[] {
  const { rule, fromMs, reachedMs, events, edited, stored, counts, points, notes } = run;
  const differing = run.alarms.filter(({ difference }) => difference !== 'same');
  const omitted = counts.added + counts.removed + counts.changed - differing.length;
  const sums = `${counts.added} added, ${counts.removed} removed, ${counts.changed} changed, ${counts.same} the same`;
  return [
    ...differing.map((alarm) => alarmToLine(alarm)),
    ...(omitted > 0 ? [`and ${omitted} more`] : []),
    `${pc.cyan(rule)} from ${timeToText(fromMs)} to ${timeToText(reachedMs)}: ${events} events`,
    ...versionToLines('edited', edited),
    ...(stored === undefined ? [] : versionToLines('stored', stored)),
    ...(isFill ? [] : [`alarms: ${stored === undefined ? `${counts.added}; no stored rule is compared` : sums}`]),
    ...(isFill || points > 0
      ? [`points for the history: ${points}, ${isFill ? 'stored' : 'which rule fill would store'}`]
      : []),
    ...notes.map((note) => pc.yellow(`note: ${escapeControls(note)}`)),
  ];
}

function versionToLines(name: string, { counters, lastError, hint }: PastVersion): string[] {
  return [
    `${name}: ${countersToText(counters)}`,
    ...(lastError ? [`  last failure at ${timeToText(lastError.timeMs)}: ${escapeControls(lastError.message)}`] : []),
    ...(hint === undefined ? [] : [pc.yellow(`  hint: ${hint}`)]),
  ];
}

function alarmToLine(alarm: PastAlarm): string {
  const { difference, key, stored, reason } = alarm;
  const line = escapeControls([key, spanToText(alarm), reason].filter(Boolean).join('  '));
  if (stored !== undefined) return `~ ${line}  (stored: ${spanToText(stored)})`;
  return difference === 'added' ? pc.green(`+ ${line}`) : pc.red(`- ${line}`);
}

function spanToText({ severity, raisedMs, clearedMs }: AlarmSpan): string {
  const seconds = clearedMs === undefined ? undefined : Math.round((clearedMs - raisedMs) / 1000);
  const end = seconds === undefined ? 'until the end' : `for ${seconds === 0 ? '0s' : durationToText(1000 * seconds)}`;
  return `${severity} at ${timeToText(raisedMs)} ${end}`;
}
