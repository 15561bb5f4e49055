/**
 * Parses the CEL expressions of rules, bridges and device profiles with cel-js, and adapts its behaviour. Calls of
 * `matches`, `timestamp` and the time zone methods are redirected to our own implementations. An evaluation that fails
 * on a string operand is retried, in case the string is an integer above 2^53.
 */
import type { ASTNode, Environment, ParseResult } from '@marcbachmann/cel-js';
import { errorText } from '../base/errors.ts';
import { ownTimestamp } from './built-in-functions.ts';
import { withLongIntegers } from './long-integers.ts';
import { isNode } from './metered-expression.ts';
import { toPattern } from './patterns.ts';
import { findOwnTimeMethod } from './zone-functions.ts';

/**
 * Internal name to which calls of `matches` are rewritten, because cel-js does not allow its own `matches` to be
 * replaced.
 */
const matchesAlias = 'matchesPattern';

/** The function that `parseExpression` needs in its environment. */
export const matchesFunction = [
  `string.${matchesAlias}(string): bool`,
  (text: string, pattern: string): boolean => toPattern(pattern).test(text),
] as const;

export interface ParsedExpression {
  (context: Record<string, unknown>): unknown;
  readonly ast: ASTNode;
}

/** Instruments a parsed expression so that its work is counted. */
export type Instrument = (root: ASTNode) => void;

/**
 * Parses an expression that has passed its type check. `warn` is called for each regular expression that is invalid or
 * may run for an unbounded time.
 */
export function parseExpression(
  environment: Environment,
  text: string,
  warn?: (warning: string) => void,
  instrument?: Instrument,
): ParsedExpression {
  const strict = parseWith(environment, text, warn, instrument);
  let lenient: ParseResult | undefined;
  const run = (context: Record<string, unknown>): unknown => {
    try {
      return strict(context);
    } catch (error) {
      if (!mayNeedLongIntegers(error)) throw error;
      try {
        return (lenient ??= parseWith(withLongIntegers(environment), text, undefined, instrument))(context);
      } catch {
        // The string was not a long integer. Throw the first error, which names the operand types.
        throw error;
      }
    }
  };
  return Object.assign(run, { ast: strict.ast });
}

/** True if the error may come from arithmetic on an integer above 2^53, which messages carry as a string. */
export function mayNeedLongIntegers(error: unknown): boolean {
  return /^no such overload: .*string/.test(errorText(error));
}

/** Like `parseExpression`, but without the retry for long integers. */
export function parseWith(
  environment: Environment,
  text: string,
  warn?: (warning: string) => void,
  instrument?: Instrument,
): ParseResult {
  const run = environment.parse(text);
  // Renames the calls in place. A method call (`rcall`) has the `args` `[name, receiver, arguments]`, and a function
  // `call` has `[name, arguments]`.
  const visit = (node: unknown): void => {
    if (Array.isArray(node)) {
      node.forEach(visit);
      return;
    }
    if (!isNode(node)) return;
    if (node.op === 'rcall' && node.args[0] === 'matches') {
      node.args[0] = matchesAlias;
      const warning = warn && findPatternWarning(node.args[2][0]);
      if (warning !== undefined) warn?.(`${text}: ${warning}`);
    }
    if (node.op === 'rcall') node.args[0] = findOwnTimeMethod(node.args[0], node.args[2].length) ?? node.args[0];
    if (node.op === 'call' && node.args[0] === 'timestamp' && node.args[1].length === 1) node.args[0] = ownTimestamp;
    visit(node.args);
  };
  visit(run.ast);
  instrument?.(run.ast);
  return run;
}

function findPatternWarning(pattern: ASTNode | undefined): string | undefined {
  if (pattern?.op !== 'value' || typeof pattern.args !== 'string') {
    return 'the pattern of matches() is computed, and one that RE2 cannot run can hold up the node';
  }
  try {
    const { whySlow } = toPattern(pattern.args);
    return whySlow && `this pattern can hold up the node: it runs in the engine of JavaScript, because ${whySlow}`;
  } catch (error) {
    // Only a warning, so that a stored rule still starts. Only the messages that reach the pattern fail.
    return errorText(error);
  }
}
