/** The terminal output of the resource commands: `apply`, `diff`, `get`, `history` and `status`. */
import pc from 'picocolors';
import { timeToText } from '../../../base/date-text.ts';
import { escapeControls } from '../../../base/log-text.ts';
import type {
  NodeReport,
  ResourceChange,
  ResourceCommit,
  ResourceDifference,
  ResourceInfo,
  ResourceRevision,
} from '../api.ts';
import { type Concern, listNames, mergeWeakPoints } from '../../../host/node-health.ts';
import { mergeLags } from '../../../host/lag.ts';
import { describeLosses } from '../api/describe-losses.ts';
import type { Cause } from './fold-warnings.ts';

/** If more resources, warnings or lags than this have the same message, they share one line. */
const repeatsMax = 3;

/** Formats the changes and warnings of a commit. */
export function commitToLines({ revision, changes, warnings = [], dryRun }: ResourceCommit): readonly string[] {
  return [
    ...changes.flatMap((change) => changeToLines(change)),
    ...warnings.map(({ id, message }) => pc.yellow(escapeControls(`warning: ${id}: ${message}`))),
    dryRun === true
      ? 'dry run, nothing changed'
      : `revision ${revision}${changes.length === 0 ? ', nothing changed' : ''}`,
  ];
}

/** Formats one row of `get`. */
export function resourceToLine({ id, revision, nodes }: ResourceInfo, width: number): string {
  const selection =
    'names' in nodes
      ? nodes.names.join(', ') || 'no node'
      : Object.entries(nodes.tags)
          .map((tag) => tag.join('='))
          .join(' ') || 'all nodes';
  return `${pc.cyan(id.padEnd(width))}  revision ${revision}  on ${selection}`;
}

/** Formats one row of `history`. */
export function revisionToLine({ revision, atMs, note, changes }: ResourceRevision): string {
  const shown = changes.slice(0, 5).map((change) => changeToText(change));
  const more = changes.length > shown.length ? ` and ${changes.length - shown.length} more` : '';
  return `${revision}  ${pc.dim(timeToText(atMs))}  ${note}: ${shown.join(', ')}${more}`;
}

/** Formats a node's state, and below it everything that is starting, has failed or has a note. */
export function reportToLines(report: NodeReport): readonly string[] {
  const { node, state, revision, parts, resources, concerns = [] } = report;
  if (state === 'unused') {
    return [`${node}: runs no resources, because it has no registry`, ...warningsToLines(concerns)];
  }
  const head =
    state === 'unreachable'
      ? pc.red(state)
      : `${(state === 'ready' ? pc.green : pc.yellow)(state)} at revision ${revision}`;
  const details = [...parts, ...resources]
    .filter(
      (one) =>
        one.state === 'starting' || one.state === 'failed' || (one.state === 'ready' && one.reason !== undefined),
    )
    .map((one) => {
      // `running` marks a resource that has started, but is kept from working by an external problem.
      const stateLabel = 'running' in one ? pc.red('not ready') : one.state;
      const reason = 'running' in one ? escapeControls(one.reason ?? '') : one.reason;
      return {
        name: 'id' in one ? one.id : one.name,
        lines: [` ${stateLabel}${reason === undefined ? '' : `: ${reason}`}`],
      };
    });
  return [`${node}: ${head}`, ...findingsToLines(details), ...warningsToLines(concerns)];
}

/** Formats a cause with its remedy, and below it each consequence once for all nodes, without a remedy. */
export function causeToLines({ warnings, consequences }: Cause): readonly string[] {
  const consequenceLines = findingsToLines(
    consequences.map(({ kind, subject, message, nodes }) => ({
      name: subject,
      lines: [` ${kind}: ${message} ${pc.dim(`(on ${listNames(nodes)})`)}`],
    })),
  );
  return [
    ...warnings.map(({ kind, subject, message }) => `${subject} ${colorKind(kind)}: ${message}`),
    ...Array.from(new Set(warnings.map(({ remedy }) => remedy)), (remedy) => `  ${remedy}`),
    ...(consequences.length === 0 ? [] : ['  Probable consequences:', ...consequenceLines.map((line) => `  ${line}`)]),
  ];
}

function colorKind(kind: Concern['kind']): string {
  return (kind === 'at-risk' ? pc.yellow : pc.red)(kind);
}

/** Formats each warning with its remedy, indented. */
function warningsToLines(warnings: readonly Concern[]): readonly string[] {
  return findingsToLines(
    warnings.map(({ kind, subject, message, remedy }) => ({
      name: subject,
      lines: [` ${colorKind(kind)}: ${message}`, `    ${remedy}`],
    })),
  );
}

/**
 * Prefixes each finding with its name, and groups identical ones, so that many rules with one cause do not hide the
 * other findings.
 */
function findingsToLines(findings: readonly { name: string; lines: readonly string[] }[]): readonly string[] {
  const namesByText = new Map<string, string[]>();
  const grouped = findings.map(({ name, lines }) => {
    const names = namesByText.get(lines.join('\n')) ?? [];
    namesByText.set(lines.join('\n'), names);
    return { name, lines, names, isFirst: names.push(name) === 1 };
  });
  return grouped
    .filter(({ names, isFirst }) => isFirst || names.length <= repeatsMax)
    .flatMap(({ name, lines, names }) =>
      lines.with(0, `  ${names.length <= repeatsMax ? name : listNames(names)}${lines[0]}`),
    );
}

/** Formats the single points of failure of all nodes, without duplicates. */
export function weakPointsToLines(reports: readonly NodeReport[]): readonly string[] {
  const lines = mergeWeakPoints(reports.map(({ weakPoints }) => weakPoints)).flatMap(({ subject, message, remedy }) => [
    `  ${subject}: ${message}`,
    `    ${remedy}`,
  ]);
  return lines.length === 0 ? [] : [pc.yellow('What one failure can lose:'), ...lines];
}

/**
 * Formats the notices of all nodes. Each line names its node, because different nodes may have files of the same name.
 */
export function noticesToLines(reports: readonly NodeReport[]): readonly string[] {
  const lines = findingsToLines(
    reports.flatMap(({ node, notices = [] }) =>
      notices.map(({ subject, message, remedy }) => ({
        name: escapeControls(`${node}: ${subject}`),
        lines: [`: ${message}`, `    ${remedy}`],
      })),
    ),
  );
  return lines.length === 0 ? [] : [pc.yellow('What needs attention soon:'), ...lines];
}

/**
 * Formats the lags of a second or more, merged over all nodes. A lag is the number of events that wait for a rule,
 * bridge, history or consumer, with the age of the oldest.
 */
export function lagsToLines(reports: readonly NodeReport[]): readonly string[] {
  const lags = mergeLags(reports.flatMap((report) => report.lags ?? [])).filter(({ oldestMs }) => oldestMs >= 1000);
  const lines = findingsToLines(
    lags.map(({ kind, name, waiting, oldestMs }) => ({
      name: `${kind} ${name}`,
      lines: [`: ${waiting} waiting, oldest ${Math.round(oldestMs / 1000)} s`],
    })),
  );
  return lines.length === 0 ? [] : [pc.yellow('What is behind:'), ...lines];
}

/** Formats a diff of the document, with `-` before removed lines and `+` before added ones. */
export function differenceToLines(difference: ResourceDifference): readonly string[] {
  const head = changeToLines(difference);
  if (difference.before === difference.after) return [...head, '  (a secret or an attached file differs)'];
  const [before, after] = [difference.before.split('\n').slice(0, -1), difference.after.split('\n').slice(0, -1)];
  // A greedy diff: an old line is unchanged if it occurs again at or after `next`, the first new line not printed yet.
  // The new lines before that match are additions.
  const lastIndex = new Map(after.map((line, index) => [line, index]));
  const lines = [...head];
  let next = 0;
  const addUpTo = (end: number): void => {
    for (const line of after.slice(next, end)) lines.push(pc.green(`+ ${line}`));
    next = end + 1;
  };
  for (const line of before) {
    const isUnchanged = (lastIndex.get(line) ?? -1) >= next;
    if (isUnchanged) addUpTo(after.indexOf(line, next));
    lines.push(isUnchanged ? `  ${line}` : pc.red(`- ${line}`));
  }
  addUpTo(after.length);
  return lines;
}

/** Formats a change, with what it breaks and deletes. */
export function changeToLines(change: ResourceChange, isPending = false): readonly string[] {
  const effects = [...(change.breaks ?? []).map((text) => `breaks ${text}`), ...describeLosses(change)];
  return [changeToText(change, isPending), ...effects.map((text) => pc.yellow(`! ${escapeControls(text)}`))];
}

function changeToText({ id, action }: ResourceChange, isPending = false): string {
  return `${pc.cyan(id)} ${isPending ? 'will be ' : ''}${action}`;
}
