/**
 * The kinds of fields with which `options.ts` declares a rule file, in addition to the plain ones such as `text` and
 * `duration`. Reading such a field compiles its expressions, and returns a function of the message. `expected`
 * describes a valid value for error messages.
 */
import type { Field, Given } from '../../../config/field.ts';
import { data, duration, lateSecret, text } from '../../../config/kinds.ts';
import { findDurationMs, type TemporalDuration } from '../../../config/units.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { RuleValue } from '../api.ts';
import type { AlarmWait } from '../machine/rule-plan.ts';
import type { Compiled, FileField } from './file-field.ts';
import { readSecret, type SecretText } from './read-secret.ts';
import { textOf } from './yaml-nodes.ts';

type Kind<In, Out> = Field<In, Out, 'optional'>;

/** Structured data in a rule. Each string in it is an expression. */
export type RuleData = string | number | boolean | null | readonly RuleData[] | { readonly [name: string]: RuleData };

/**
 * Defines a field kind that the rule reader compiles. `syntax` describes the syntax that editors accept for the field.
 */
function compiled<In, Out>(
  syntax: Field,
  expected: string,
  compile: (field: FileField, what: string) => Out,
): Kind<In, Out> {
  const form: Field['form'] & Compiled = { ...syntax.form, compile };
  return { form, traits: { expected } };
}

/** Field kind for a boolean expression. */
export function condition(expected: string): Kind<string | boolean, RuleValue<boolean>> {
  return compiled(data(), expected, (field, what) => field.condition(what));
}

/** Field kind for an expression of any type. */
export function expression(expected: string): Kind<string | number | boolean, RuleValue> {
  return compiled(data(), expected, (field, what) => field.expression(what));
}

/** Field kind for a duration, or for an expression that returns a duration as a string. */
export function wait(expected: string): Kind<string | TemporalDuration, AlarmWait> {
  return compiled(text(), expected, (field, what): AlarmWait => {
    // A duration begins with a digit. Treat the text as an expression only if it begins with a name or a parenthesis,
    // and has a member access, a call or a conditional.
    if (!/^[a-z_(].*[.([?]/is.test(textOf(field.node))) return field.read(duration({ expected, bare: 'refused' }));
    const timeOf = field.expression(what);
    return (message) => {
      const result = timeOf(message);
      const timeMs = typeof result === 'string' ? findDurationMs(result) : undefined;
      if (timeMs !== undefined) return timeMs;
      throw new ClusterError('handler-failed', `${field.name} needs a time with its unit as a string, such as "30s"`);
    };
  });
}

/** Field kind for a string that may contain `{expressions}`. */
export function template(expected: string): Kind<string, RuleValue<string>> {
  return compiled(text(), expected, (field, what) => field.text(what));
}

/** Field kind for a topic to publish on. Each `{expression}` becomes one segment. */
export function topic(expected: string): Kind<string, RuleValue<string>> {
  return compiled(text(), expected, (field, what) => field.topic(what));
}

/** Field kind for structured data: maps, lists, numbers, booleans and null. Each string in it is an expression. */
export function value(): Kind<RuleData, RuleValue> {
  return compiled(data(), 'a value with expressions', (field) => field.value());
}

/**
 * Field kind for a string that may be a secret or contain secrets. With `escape` it may also contain `{expressions}`,
 * whose results are passed through that function.
 */
export function secret(
  expected: string,
  escape?: (text: string) => string,
): Kind<Given<ReturnType<typeof lateSecret>>, SecretText> {
  return compiled(lateSecret(), expected, (field, what) => readSecret(field, what, escape));
}

/** Marks a field as required. */
export function required<In, Out>(field: Field<In, Out>): Field<In, Out, 'required'> {
  return { form: field.form, traits: { ...field.traits, required: true } };
}
