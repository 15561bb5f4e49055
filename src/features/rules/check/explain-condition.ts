import { type ASTNode, serialize } from '@marcbachmann/cel-js';
import { isScalar, type ParsedNode } from 'yaml';
import { toJson } from '../../../base/plain-json.ts';
import type { RuleMessage, RuleValue } from '../api.ts';
import type { ExpressionCompiler } from '../../../expression/expression-compiler.ts';

/**
 * Returns the part of a condition that is false for a message, with its values: `29 > 30`. Returns `undefined` if the
 * condition is not false.
 */
export type ExplainCondition = (message: RuleMessage) => string | undefined;

/**
 * Creates the function that shows the author of a rule why `where` has filtered an event. The parts of the condition
 * are compiled lazily, on the first call.
 */
export function explainCondition(field: ParsedNode | undefined, expressions: ExpressionCompiler): ExplainCondition {
  const text = isScalar(field) ? String(field.value) : 'true';
  let explain: ExplainCondition | undefined;
  return (message) => (explain ??= explainNode(expressions.parse(text), expressions))(message);
}

function explainNode(node: ASTNode, expressions: ExpressionCompiler): ExplainCondition {
  const whole = compilePart(node, expressions);
  const show = showFalse(node, expressions);
  return (message) => (whole(message) === false ? show(message) : undefined);
}

function showFalse(node: ASTNode, expressions: ExpressionCompiler): ExplainCondition {
  const { op, args } = node;
  if (op === '&&' || op === '||') {
    const [left, right] = [explainNode(args[0], expressions), explainNode(args[1], expressions)];
    return (message) =>
      op === '&&' ? (left(message) ?? right(message)) : [left(message), right(message)].join(' || ');
  }
  if (op === '<' || op === '<=' || op === '>' || op === '>=' || op === '==' || op === '!=' || op === 'in') {
    const sides = args.map((side) => compilePart(side, expressions));
    return (message) => {
      const values = sides.map((side) => side(message));
      // Show the source instead of the values, because `null != null` would not say what is missing.
      return values[0] === null ? serialize(node) : values.map((value) => toJson(value).slice(0, 80)).join(` ${op} `);
    };
  }
  return () => serialize(node);
}

function compilePart(node: ASTNode, expressions: ExpressionCompiler): RuleValue {
  const run = expressions.compile({ text: serialize(node), place: () => ({ line: 1, column: 1 }) });
  return (message) => {
    try {
      return run?.(message);
    } catch {
      // One side of && may fail while the other is false. That other side is the explanation.
      return undefined;
    }
  };
}
