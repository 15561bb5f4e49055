import type { ASTNode } from '@marcbachmann/cel-js';
import type { ParsedNode } from 'yaml';
import type { TopicPattern } from '../../../base/topic.ts';
import type { ExpressionCompiler } from '../../../expression/expression-compiler.ts';
import { collectNames } from '../../../expression/fast-expression.ts';
import { textToValue } from '../cluster/text-to-value.ts';
import { findProducts } from '../attributes/device-topics.ts';
import { findChild, scalarsOf, textOf } from '../fields/yaml-nodes.ts';
import type { RulePlan } from '../machine/rule-plan.ts';
import { isSatisfiable, type Constraint } from './is-satisfiable.ts';
import type { FindModel } from './model-check.ts';

/** A rule that was parsed without errors. */
export interface ParsedRule {
  readonly node: ParsedNode | undefined;
  readonly patterns: readonly TopicPattern[];
  readonly plan: RulePlan;
  /** True if the rule has state for each key of `each`. */
  readonly hasKeys: boolean;
  readonly expressions: ExpressionCompiler;
  readonly findModel: FindModel | undefined;
}

/** Returns a warning for each part of a rule that is valid, but probably does not do what its author intends. */
export function findRuleWarnings(rule: ParsedRule): string[] {
  return [...findSharedKey(rule), ...findEndlessAlarm(rule), ...findQuotedSettings(rule)].map(
    (text) => `rule ${rule.plan.name}: ${text}`,
  );
}

/** Warns if `each` uses a device id without its product. An id is unique only within its product. */
function findSharedKey(rule: ParsedRule): string[] {
  const each = findChild(rule.node, 'each');
  const sources = rule.patterns.filter(({ text }) => /^\/device(?:\/|$)/.test(text));
  const products = new Set(sources.map(({ segments }) => segments[1]));
  if (each === undefined || !rule.hasKeys || !(products.has('*') || products.has('**'))) return [];
  const names = new Set<string>();
  collectNames(parse(rule, each), names);
  const captureAt = (at: number): string | undefined =>
    sources.flatMap(({ captures }) => captures).find(({ index }) => index === at)?.name;
  // In `/device/{product}/{id}`, these are the segments 1 and 2.
  const [product, device] = [captureAt(1), captureAt(2)];
  const text = textOf(each);
  const hasDevice = names.has(device ?? '') || /\bvalue\.device\b/.test(text);
  const hasProduct = names.has(product ?? '') || names.has('topic') || /\bvalue\.product\b/.test(text);
  if (!hasDevice || hasProduct) return [];
  const suggestion = `${product ?? 'value.product'} + "/" + ${device ?? 'value.device'}`;
  return [`each leaves out the product, so boiler/1 and pump/1 share one key; write each: ${suggestion}`];
}

/** Warns if no event can ever clear the alarm. */
function findEndlessAlarm(rule: ParsedRule): string[] {
  const { alarm: plan, window } = rule.plan;
  if (plan === undefined) return [];
  const alarm = findChild(rule.node, 'alarm');
  const [raise, clear] = [findChild(alarm, 'raise'), findChild(alarm, 'clear')];
  // Without `clear`, an alarm clears when `raise` becomes false, unless it counts occurrences (`times`).
  const clearCondition = clear ?? (plan.times === undefined ? raise : undefined);
  // `clear: false` means that only a user clears the alarm.
  if (clearCondition === undefined || /^false$/i.test(textOf(clear))) return [];
  const clearConstraint: Constraint = [parse(rule, clearCondition), clearCondition === clear];
  const problem = `the alarm can never clear, because ${clearCondition === clear ? 'clear is false' : 'raise is true'} for every event`;
  if (!isSatisfiable([clearConstraint])) return [`${problem}; write clear: false if only a person shall end it`];
  // An alarm on a window also evaluates windows that `where` leaves empty, so `where` cannot stop it from clearing.
  const where = window === undefined ? findChild(rule.node, 'where') : undefined;
  if (where === undefined || isSatisfiable([clearConstraint, [parse(rule, where), true]])) return [];
  return [`${problem} that passes where; let where pass the normal values too`];
}

/**
 * Warns if a setting is compared with a quoted value such as "5". A setting that parses as a number is a number, and
 * equals no string, unless its product declares it as text.
 */
function findQuotedSettings({ node, expressions, patterns, findModel }: ParsedRule): string[] {
  if (node === undefined || !expressions.usedAttributes.includes('settings')) return [];
  const comparisons = scalarsOf(node).flatMap((one) =>
    Array.from(textOf(one).matchAll(/(?<![\w.])settings\.(\w+) *[=!]= *["']([^"']{1,40})["']/g)),
  );
  const models = findProducts(patterns)?.map((product) => findModel?.(product)) ?? [];
  return comparisons
    .filter(([, name = '']) => !models.some((model) => model?.settings?.[name]?.type === 'text'))
    .filter(([, , text = '']) => typeof textToValue(text) !== 'string')
    .map(
      ([, name, text]) =>
        `settings.${name} never equals the text "${text}", unless its product declares it as text; otherwise leave out the quotes`,
    );
}

function parse({ expressions }: ParsedRule, field: ParsedNode): ASTNode {
  return expressions.parse(textOf(field));
}
