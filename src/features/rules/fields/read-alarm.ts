import type { ASTNode } from '@marcbachmann/cel-js';
import { hasFields } from '../../../base/value-paths.ts';
import {
  tryEvaluate,
  type PartialCondition,
  testsPresence,
  type UnknownIf,
} from '../../../expression/missing-fields.ts';
import { alarmSeverities } from '../api/rule-state.ts';
import type { RuleValue } from '../api.ts';
import type { AlarmPlan } from '../machine/rule-plan.ts';
import { alarmFields } from '../options.ts';
import { type AlarmSources, createExplanation } from './alarm-reason.ts';
import type { FileField } from './file-field.ts';
import { findChild, textOf } from './yaml-nodes.ts';

/**
 * The subtopics of a device on which nodes publish. A `silent` alarm is raised when a device sends nothing for some
 * time. These events do not come from the device, so they must not restart that timer.
 */
const nodeSubtopics = ['offline', 'registered', 'command-result'];
const deviceSubtopic = /\/device\/[^/]+\/[^/]+\/[^/]+$/;

/**
 * Compiles the `alarm` field of a rule into the plan that `AlarmMachine` runs. `where` is the source of the rule's
 * `where` condition.
 *
 * Devices often report only some of their properties, so the conditions are compiled to be *partial*: they return
 * `undefined` (unknown) for an event that is missing a field, and the alarm then stays as it is. There are two modes:
 * - `guarded`, the default. A `null` field counts as missing, and `has(x) && x > 80` is unknown without `x`.
 * - `failing`, with `ifMissing: evaluate`. A condition is unknown only if its evaluation fails without the field.
 */
export function readAlarm(field: FileField, sources: AlarmSources, where: string): AlarmPlan {
  const fields = field.open(alarmFields);
  const { raise, clear, for: forMs, clearFor, times, within, silent, repeat, severity, ifMissing } = fields.all();
  if (silent === undefined) fields.require(['raise']);
  else fields.refuse(['raise', 'for', 'clearFor', 'times', 'within'], 'a rule of its own for silent', 'beside silent');
  if ((times ?? within) !== undefined) {
    fields.optional('for')?.refuse('either for, or times with within', 'both');
    fields.require(['times', 'within']);
    if (clear === undefined) {
      fields.optional('clearFor')?.refuse('clearFor together with clear', 'it beside times alone');
    }
  }
  const { expressions, patterns } = field.scope;
  // If a pattern of the rule names such a topic explicitly, its events count like any other.
  const ignoredSuffixes = nodeSubtopics
    .filter((name) => !patterns.some((one) => one.includes(name)))
    .map((name) => `/${name}`);
  const [raiseText = '', clearText = ''] = ['raise', 'clear'].map((name) => textOf(fields.optional(name)?.node));
  const unknownIf: UnknownIf = ifMissing === 'evaluate' ? 'failing' : 'guarded';
  const toPartial = (
    text: string,
    compiled: RuleValue<boolean> | undefined,
    mode = unknownIf,
  ): PartialCondition | undefined =>
    compiled && unknownIfExpiredDiffers(expressions.toThreeValued(text, compiled, sources.roots, mode));
  // Compiles a condition in the mode `failing`, whatever the rule has chosen. With it, the rule can warn its author
  // when the default mode has ignored an event that would otherwise have counted.
  const toFailingMode = (text: string, compiled: RuleValue<boolean> | undefined): PartialCondition | undefined => {
    const condition = toPartial(text, compiled, 'failing');
    return condition && ((message) => tryEvaluate(condition, message));
  };
  const conditions = [raiseText, clearText, where].filter((text) => text !== '');
  // The argument `true` also finds a field that only one branch of `&&`, `||` or `?:` needs.
  const missingFinders = conditions.map((one) => expressions.toMissingFieldFinder(one, true, unknownIf));
  // `severity` is either a fixed severity or a map from severities to their conditions.
  const severityConditions = alarmSeverities.flatMap((name) => {
    if (typeof severity === 'string') return [];
    const holds = toPartial(textOf(findChild(fields.optional('severity')?.node, name)), severity[name]);
    return holds === undefined ? [] : [{ name, holds }];
  });
  const dependsOnAbsence =
    unknownIf === 'failing' ? testsPresence : (node: ASTNode): boolean => readsAbsence(node, false);
  let isAbsenceRead: boolean | undefined;
  const timesWithin = times === undefined || within === undefined ? undefined : { count: times, withinMs: within };
  return {
    raise: toPartial(raiseText, raise),
    clear: toPartial(clearText, clear),
    evaluatesMissing: unknownIf === 'failing',
    warnsOfIgnored: ifMissing === undefined,
    evaluated: { raise: toFailingMode(raiseText, raise), clear: toFailingMode(clearText, clear) },
    findMissing: (message) =>
      missingFinders.reduce<string | undefined>((found, one) => found ?? one(message), undefined),
    findMissingForClear: clear && expressions.toMissingFieldFinder(clearText, false, 'failing'),
    // Whether a report has a property that the conditions read from the variable `previous`.
    servesAsPrevious: expressions.toPreviousPropertyTest(conditions),
    // Whether the absence of a field has a meaning for the alarm, as in `!has(value.properties.heartbeat)`.
    readsAbsence: () =>
      (isAbsenceRead ??=
        [raiseText, clearText].some((text) => text !== '' && dependsOnAbsence(expressions.parse(text))) ||
        (where !== '' && readsAbsence(expressions.parse(where), true))),
    forMs,
    clearForMs: clearFor,
    times: timesWithin,
    ...createExplanation({ ...sources, raise: raiseText, where, times: timesWithin, patterns, expressions }),
    silentMs: silent,
    isSignOfLife: (topic) => !ignoredSuffixes.some((end) => topic.endsWith(end) && deviceSubtopic.test(topic)),
    repeatMs: repeat,
    // `escalate` is read later, with the actions.
    escalateMs: [],
    severity: (message, currentSeverity) => {
      if (typeof severity === 'string') return severity;
      // Choose the first severity whose condition holds. A condition that is unknown counts as true only for the
      // current severity, so that a report without the field does not lower it.
      return (
        severityConditions.find(({ name, holds }) => holds(message) ?? name === currentSeverity)?.name ?? 'warning'
      );
    },
  };
}

/**
 * Wraps a condition for a rule with `total`, which aggregates across devices and omits values older than its `maxAge`.
 * A sum can thus fall only because some devices have stopped reporting, and that must not clear an alarm. Such an event
 * has the field `withExpired`, which holds the totals including the old values. The condition is evaluated for both
 * sets of totals, and is unknown if the results differ. Any other event is evaluated as usual.
 */
function unknownIfExpiredDiffers(condition: PartialCondition): PartialCondition {
  return (message) => {
    const { value } = message;
    const holds = condition(message);
    if (!hasFields(value) || !hasFields(value['withExpired']) || !hasFields(value['properties'])) return holds;
    const properties = { ...value['properties'], ...value['withExpired'] };
    return condition({ ...message, value: { ...value, properties } }) === holds ? holds : undefined;
  };
}

/**
 * True if a missing field can make the condition true, as in `!has(t)`. That is not so if each presence test is only a
 * guard, as in `has(t) && t > 80`. `mayGuard` is true where a presence test can be such a guard: inside `&&`, or in
 * `where`.
 */
function readsAbsence(node: ASTNode, mayGuard: boolean): boolean {
  const { op, args } = node;
  if (op === '&&' || op === '||') return args.some((side) => readsAbsence(side, mayGuard || op === '&&'));
  if (op === '<' || op === '<=' || op === '>' || op === '>=') {
    // `testsPresence` is also true for the function `valueAt`, but in a comparison that function only reads the field.
    return args.some((side) => !isCall(side, 'valueAt') && testsPresence(side));
  }
  if (!mayGuard) return testsPresence(node);
  // `'t' in x`, `t != null` and `has(t)` are guards here, so only a presence test inside their operands counts.
  if (op === 'in' || (op === '!=' && args[1].op === 'value' && args[1].args === null)) return args.some(testsPresence);
  return !isCall(node, 'has') && testsPresence(node);
}

function isCall({ op, args }: ASTNode, name: string): boolean {
  return op === 'call' && args[0] === name;
}
