import type { ASTNode, Environment, ParseResult } from '@marcbachmann/cel-js';
import { errorText } from '../core/errors.js';
import { ownTimestamp } from './built-in-functions.js';
import type { Budget } from './budget.js';
import { withLongIntegers } from './long-integers.js';
import { isNode, meterExpression } from './metered-expression.js';
import { toPattern } from './patterns.js';

/** The library does not let its own `matches` be replaced, so calls are renamed to this. */
const ownMatches = 'matchesPattern';

/** The function that `parseExpression` needs in its environment. */
export const matchesFunction = [
  `string.${ownMatches}(string): bool`,
  (text: string, pattern: string): boolean => toPattern(pattern).test(text),
] as const;

/** An expression that can run. */
export interface ParsedExpression {
  (context: Record<string, unknown>): unknown;
  readonly ast: ASTNode;
}

/** Parses an expression that has passed its check. `warn` is told of each pattern that is wrong, or whose time may have no limit. */
export function parseExpression(
  environment: Environment,
  text: string,
  warn?: (doubt: string) => void,
  budget?: Budget,
): ParsedExpression {
  const usual = parse(environment, text, warn, budget);
  let lenient: ParseResult | undefined;
  const run = (context: Record<string, unknown>): unknown => {
    try {
      return usual(context);
    } catch (error) {
      if (!/^no such overload: .*string/.test(errorText(error))) throw error;
      try {
        return (lenient ??= parse(withLongIntegers(environment), text, undefined, budget))(context);
      } catch {
        // The text was no long integer, and the first error names the types.
        throw error;
      }
    }
  };
  return Object.assign(run, { ast: usual.ast });
}

function parse(environment: Environment, text: string, warn?: (doubt: string) => void, budget?: Budget): ParseResult {
  const run = environment.parse(text);
  const visit = (node: unknown): void => {
    if (Array.isArray(node)) return node.forEach(visit);
    if (!isNode(node)) return;
    if (node.op === 'rcall' && node.args[0] === 'matches') {
      node.args[0] = ownMatches;
      const doubt = warn && findDoubt(node.args[2][0]);
      if (doubt !== undefined) warn?.(`${text}: ${doubt}`);
    }
    if (node.op === 'call' && node.args[0] === 'timestamp' && node.args[1].length === 1) node.args[0] = ownTimestamp;
    visit(node.args);
  };
  visit(run.ast);
  if (budget !== undefined) meterExpression(run.ast, budget);
  return run;
}

function findDoubt(pattern: ASTNode | undefined): string | undefined {
  if (pattern?.op !== 'value' || typeof pattern.args !== 'string') {
    return 'the pattern of matches() is computed, and one that RE2 cannot run can hold up the node';
  }
  try {
    const { whySlow } = toPattern(pattern.args);
    return whySlow && `this pattern can hold up the node: it runs in the engine of JavaScript, because ${whySlow}`;
  } catch (error) {
    // Earlier releases started such a rule, and failed only the messages that reached the pattern.
    return errorText(error);
  }
}
