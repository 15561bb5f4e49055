/**
 * Limits the CEL expressions of tenants, so that one customer's rules cannot block a shared node. `ExpressionCompiler`
 * calls `findUnmetered` to reject what cannot be limited, and `meterExpression` to charge each evaluation to the
 * tenant's `Budget`, which counts work in abstract steps and throws when they run out.
 */
import type { ASTNode } from '@marcbachmann/cel-js';
import { assert, must } from '../base/assert.ts';
import { errorText } from '../base/errors.ts';
import { copyText } from '../base/text.ts';
import { type Budget, charactersPerStep, errorSteps } from './budget.ts';
import { functionCosts, measurePattern } from './function-costs.ts';

const typeDepthMax = 3;
const patternSizeMax = 2000;
const patternCharactersMax = 1000;

/**
 * Functions whose results must be copied. A substring would keep the whole string alive, while only the substring
 * counts towards the tenant's memory.
 */
const substringFunctions: ReadonlySet<string> = new Set(['substring', 'trim', 'split']);

/** Describes a construct that is not allowed in an expression with a budget. */
export interface Unmetered {
  readonly offset: number;
  readonly expected: string;
  readonly found: string;
}

/** Finds a function whose cost is not known, or a pattern that takes too long to compile. */
export function findUnmetered(root: ASTNode): Unmetered | undefined {
  for (const node of listNodes(root)) {
    // `call` is a function call, with the `args` `[name, arguments]`. `rcall` is a method call, with `[name, receiver,
    // arguments]`.
    if (node.op !== 'call' && node.op !== 'rcall') continue;
    const [name] = node.args;
    const offset = node.start;
    if (!functionCosts.has(name)) return { offset, expected: 'a function whose cost is known', found: name };
    // Calling the internal name directly would bypass the checks of the pattern below.
    if (name === 'matchesPattern') return { offset, expected: 'matches', found: name };
    const pattern = node.op === 'rcall' && name === 'matches' ? node.args[2][0] : undefined;
    const text = pattern?.op === 'value' && typeof pattern.args === 'string' ? pattern.args : '';
    if (text.length > patternCharactersMax || measurePattern(text) > patternSizeMax) {
      const expected = `a pattern of at most ${patternSizeMax} parts and ${patternCharactersMax} characters, where a{9} is 9 parts`;
      return { offset, expected, found: 'a larger one' };
    }
  }
  return undefined;
}

/** The internal evaluator of cel-js. Each environment has its own, and every AST node is evaluated through it. */
interface Evaluator {
  run(node: ASTNode, context: unknown): unknown;
  tryEval(node: ASTNode, context: unknown): unknown;
  debugType(value: unknown): unknown;
  debugTypeDeep(value: unknown): unknown;
}

/**
 * AST nodes whose values are charged by size. They are operands, so the charge comes before an operator or function
 * receives the value.
 */
const chargedBySize = new WeakSet<ASTNode>();
const meteredEvaluators = new WeakSet<Evaluator>();

/**
 * Instruments a parsed expression to charge its work to `budget`. All expressions of one environment MUST use the same
 * budget. The caller charges for the size of the result.
 *
 * cel-js has no hook for this, so this function patches `evaluate`, `handle` and the evaluator, which are not in its
 * type declarations.
 */
export function meterExpression(root: ASTNode, budget: Budget): void {
  const nodes = listNodes(root);
  for (const node of nodes) chargedBySize.add(node);
  // The cost of reading a field does not depend on the size of the object.
  for (const { op, args } of nodes) {
    if (op === '.' || op === '.?' || op === '[]' || op === '[?]') chargedBySize.delete(args[0]);
  }
  // cel-js only assigns the handlers of calls just before the first evaluation.
  Reflect.set(root, 'evaluate', (evaluator: Evaluator, _root: ASTNode, context: unknown): unknown => {
    meterEvaluator(evaluator, budget);
    for (const node of nodes) meterCall(node, budget);
    Reflect.deleteProperty(root, 'evaluate');
    // The root's value is the result, for which the caller charges.
    chargedBySize.delete(root);
    return evaluator.run(root, context);
  });
}

function meterEvaluator(evaluator: Evaluator, budget: Budget): void {
  if (meteredEvaluators.has(evaluator)) return;
  meteredEvaluators.add(evaluator);
  limitTypes(evaluator);
  const [run, tryEval] = [evaluator.run.bind(evaluator), evaluator.tryEval.bind(evaluator)];
  evaluator.run = (node, context) => {
    budget.spend(2);
    const value = run(node, context);
    if (chargedBySize.has(node)) budget.spendForSize(value);
    return value;
  };
  evaluator.tryEval = (node, context) => {
    const value = tryEval(node, context);
    // The message of an error repeats the expression.
    if (value instanceof Error) {
      budget.spend(errorSteps + (errorText(value).length + node.input.length) / charactersPerStep);
    }
    return value;
  };
}

/**
 * Limits the depth of detected types. cel-js caches every type that it sees, such as `list<map<string, double>>`, so
 * without a limit events could grow that cache indefinitely.
 */
function limitTypes(evaluator: Evaluator): void {
  const findType = evaluator.debugTypeDeep.bind(evaluator);
  let depth = 0;
  evaluator.debugTypeDeep = (value) => {
    depth += 1;
    try {
      return depth > typeDepthMax ? evaluator.debugType(value) : findType(value);
    } finally {
      depth -= 1;
    }
  };
}

function meterCall(node: ASTNode, budget: Budget): void {
  if (node.op !== 'call' && node.op !== 'rcall') return;
  const cost = must(functionCosts.get(node.args[0]), 'the cost of a function');
  const handle: unknown = Reflect.get(node, 'handle');
  // A macro has no handler.
  if (handle === undefined) return;
  assert(typeof handle === 'function', 'the handler of a call');
  const returnsSubstrings = substringFunctions.has(node.args[0]);
  Reflect.set(node, 'handle', (values: readonly unknown[], first: unknown, second: unknown): unknown => {
    budget.spend(cost(values));
    const result: unknown = Reflect.apply(handle, node, [values, first, second]);
    return returnsSubstrings ? copyParts(result) : result;
  });
}

function copyParts(value: unknown): unknown {
  if (typeof value === 'string') return copyText(value);
  return Array.isArray(value) ? value.map(copyParts) : value;
}

/** Lists an AST node and all its descendants. */
export function listNodes(part: unknown, nodes: ASTNode[] = []): ASTNode[] {
  if (Array.isArray(part)) for (const one of part) listNodes(one, nodes);
  else if (isNode(part)) {
    nodes.push(part);
    listNodes(part.args, nodes);
  }
  return nodes;
}

export function isNode(value: unknown): value is ASTNode {
  return typeof value === 'object' && value !== null && 'op' in value && 'args' in value;
}
