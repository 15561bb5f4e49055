import type { ASTNode } from '@marcbachmann/cel-js';
import { assert, must } from '../base/assert.js';
import { errorText } from '../base/errors.js';
import { copyText } from '../base/text.js';
import { type Budget, charactersPerStep, errorSteps } from './budget.js';
import { functionCosts, measurePattern } from './function-costs.js';

const typeDepthMax = 3;
const patternSizeMax = 2000;
const patternCharactersMax = 1000;

/** Their results would keep the whole text alive, while the memory of a tenant counts only the part. */
const cuttingFunctions: ReadonlySet<string> = new Set(['substring', 'trim', 'split']);

/** What an expression with a budget cannot have. */
export interface Unmetered {
  readonly offset: number;
  readonly expected: string;
  readonly found: string;
}

/** Finds a function whose cost is not known, or a pattern that takes too long to compile. */
export function findUnmetered(root: ASTNode): Unmetered | undefined {
  for (const node of listNodes(root)) {
    if (node.op !== 'call' && node.op !== 'rcall') continue;
    const [name] = node.args;
    const offset = node.start;
    if (!functionCosts.has(name)) return { offset, expected: 'a function whose cost is known', found: name };
    // By the name of our own function, a pattern would avoid all checks.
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

/** The evaluator of the library. Each environment has its own, and each part of an expression passes it. */
interface Evaluator {
  run(node: ASTNode, context: unknown): unknown;
  tryEval(node: ASTNode, context: unknown): unknown;
  debugType(value: unknown): unknown;
  debugTypeDeep(value: unknown): unknown;
}

/** The parts whose values are paid for. They are operands, so this happens before an operator or a function gets them. */
const weighed = new WeakSet<ASTNode>();
const meteredEvaluators = new WeakSet<Evaluator>();

/**
 * Makes a parsed expression pay for its work. All expressions of its environment MUST have the same budget, and the caller pays for the
 * result. The library has no hook for this, so it uses `evaluate`, `handle` and the evaluator, which are not in the library's types.
 */
export function meterExpression(root: ASTNode, budget: Budget): void {
  const nodes = listNodes(root);
  for (const node of nodes) weighed.add(node);
  // To read a field costs the same in a large value.
  for (const { op, args } of nodes) {
    if (op === '.' || op === '.?' || op === '[]' || op === '[?]') weighed.delete(args[0]);
  }
  // The library chooses the handlers of calls just before the first evaluation.
  Reflect.set(root, 'evaluate', (evaluator: Evaluator, _root: ASTNode, context: unknown): unknown => {
    meterEvaluator(evaluator, budget);
    for (const node of nodes) meterCall(node, budget);
    Reflect.deleteProperty(root, 'evaluate');
    weighed.delete(root);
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
    if (weighed.has(node)) budget.weigh(value);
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

/** The library keeps each type that it meets, such as `list<map<string, double>>`. With any depth, events could bring new ones without end. */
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
  const isCutting = cuttingFunctions.has(node.args[0]);
  Reflect.set(node, 'handle', (values: readonly unknown[], first: unknown, second: unknown): unknown => {
    budget.spend(cost(values));
    const result: unknown = Reflect.apply(handle, node, [values, first, second]);
    return isCutting ? copyParts(result) : result;
  });
}

function copyParts(value: unknown): unknown {
  if (typeof value === 'string') return copyText(value);
  return Array.isArray(value) ? value.map(copyParts) : value;
}

/** A node with all nodes below it. */
export function listNodes(part: unknown, nodes: ASTNode[] = []): ASTNode[] {
  if (Array.isArray(part)) for (const one of part) listNodes(one, nodes);
  else if (isNode(part)) {
    nodes.push(part);
    listNodes(part.args, nodes);
  }
  return nodes;
}

/** Whether a part of the arguments of a node is a node. */
export function isNode(value: unknown): value is ASTNode {
  return typeof value === 'object' && value !== null && 'op' in value && 'args' in value;
}
