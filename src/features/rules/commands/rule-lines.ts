import pc from 'picocolors';
import { toJson } from '../../../base/plain-json.ts';
import type { FlowBox, RuleActivity } from '../rule-view.ts';
import { timeToText } from '../../../base/date-text.ts';
import type { RuleInfo, RuleReplay, RuleRow } from '../cluster/rule-results.ts';
import { valueToText } from '../cluster/value-text.ts';
import type { RuleKeyInfo } from '../api/rule-state.ts';
import { escapeControls } from '../../../base/log-text.ts';

/** The counters for what became of an event. Together they add up to the counter `in`. */
const outcomes = ['filtered', 'throttled', 'held', 'late', 'failed', 'out'];

/** Formats counters: first the sum, as `in 5 = held 3 + out 2`, and then the other counters that are not 0. */
export function countersToText(counters: RuleRow['counters']): string {
  const show = (names: readonly string[]): string[] =>
    names.filter((name) => (counters[name] ?? 0) > 0).map((name) => [name, counters[name]].join(' '));
  const sum = [`in ${counters['in'] ?? 0}`, show(outcomes).join(' + ')].filter(Boolean).join(' = ');
  const others = show(Object.keys(counters).filter((name) => !['in', 'matched', ...outcomes].includes(name)));
  return [sum, others.join(', ')].filter(Boolean).join('; ');
}

/** Formats a rule for `rule ls`. */
export function rowToLines({ name, nodes, pausedOn, counters, lastError, hint }: RuleRow): string[] {
  const paused = pausedOn.length === 0 ? '' : pc.yellow(` (paused on ${pausedOn.join(', ')})`);
  const lines = [`${pc.cyan(name)} on ${nodes.join(', ')}${paused}: ${countersToText(counters)}`];
  if (lastError !== undefined) {
    lines.push(
      `  last failure at ${timeToText(lastError.timeMs)} on ${lastError.node}: ${escapeControls(lastError.message)}`,
    );
  }
  if (lastError?.event !== undefined) lines.push(`  its event: ${escapeControls(lastError.event)}`);
  return hint === undefined ? lines : [...lines, pc.yellow(`  hint: ${hint}`)];
}

/** Formats a rule for `rule info`. Its flow is a tree of boxes: the stages that an event passes, and the actions. */
export function infoToLines(info: RuleInfo): string[] {
  const { stages, actions, onFailure } = info.flow;
  return [
    ...rowToLines(info),
    `file ${info.file}`,
    ...[...stages, ...actions].flatMap((box) => boxToLines(box)),
    ...listToLines('onFailure', onFailure),
  ];
}

/** Formats the result of `rule replay`. */
export function replayToLines({ replayed, failed, skipped, left }: RuleReplay): string[] {
  return [
    `dead letters replayed: ${replayed}`,
    ...(failed > 0 ? [`failed again: ${failed}`] : []),
    ...(skipped > 0 ? [`skipped, because they send a command: ${skipped}; replay them with --commands`] : []),
    ...(left > 0 ? [`still being replayed: ${left}`] : []),
  ];
}

/** Formats the state that a rule has for one key, such as one device. */
export function stateToLines({ timers, windows, alarm, previous, published, pending }: RuleKeyInfo): string[] {
  const values = Object.entries({ alarm, previous, published }).filter(([, value]) => (value ?? null) !== null);
  return [
    ...timers.map(({ kind, remainingMs }) => `${kind}: ${Math.ceil(remainingMs / 1000)} s to go`),
    ...windows.map((window) => `window: ${toJson(window)}`),
    ...values.map(([name, value]) => `${name}: ${valueToText(value)}`),
    `outputs that wait: ${pending}`,
  ].map((line) => escapeControls(line));
}

/** Formats one entry of a dry run or a tap (the live trace of a running rule). */
export function activityToLine(activity: RuleActivity): string {
  // The slice is the time of day, with milliseconds.
  const head = [timeToText(activity.atMs).slice(11, 23), activity.node].filter(Boolean).join(' ');
  const why = 'why' in activity ? ` (${activity.why})` : '';
  return `${pc.dim(head)} ${escapeControls(describe(activity) + why)}`;
}

function describe(activity: RuleActivity): string {
  if (activity.kind === 'omitted') return `${activity.count} entries omitted`;
  if (activity.kind === 'output') return `  ${activity.action} ${activity.target} ${valueToText(activity.value)}`;
  if (activity.kind === 'step') {
    return `  ${activity.step} ${activity.outcome}${'result' in activity ? ` ${valueToText(activity.result)}` : ''}`;
  }
  const { rule, outcome, topic, value } = activity;
  return outcome === 'fired' ? `${rule} fired` : `${topic} ${valueToText(value)} -> ${`${rule} ${outcome}`.trim()}`;
}

function boxToLines(box: FlowBox): string[] {
  const notes = (['name', 'after', 'forEach', 'if', 'retry'] as const).flatMap((name) =>
    box[name] === undefined ? [] : [`[${name} ${box[name]}]`],
  );
  const inner = [
    ...(box.steps ?? []).flatMap((step) => boxToLines(step)),
    ...listToLines('else', box.else),
    ...listToLines('onFailure', box.onFailure),
  ];
  return [[box.kind, box.text, ...notes].filter(Boolean).join(' '), ...inner.map((line) => `  ${line}`)];
}

function listToLines(kind: string, steps: readonly FlowBox[] = []): string[] {
  return steps.length === 0 ? [] : boxToLines({ id: kind, kind, text: '', line: 0, steps });
}
