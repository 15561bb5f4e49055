/**
 * Counts the work of a CEL expression in abstract steps, so that a long evaluation can be interrupted before it blocks
 * the event loop. This file is for the rules of the cluster operator, which are the rules that belong to no tenant.
 * Those of tenants are metered by `meterExpression`. cel-js has no hook for this, so this file patches internals that
 * are not in its type declarations.
 */
import type { ASTNode } from '@marcbachmann/cel-js';
import { assert } from '../base/assert.ts';
import { isPlainObject } from '../base/data.ts';
import { errorText, readField } from '../base/errors.ts';
import type { RuleFunctions } from './api.ts';
import { isNode, listNodes } from './metered-expression.ts';
import {
  countListing,
  failureSteps,
  findCallCost,
  narrowFieldsMax,
  nodeSteps,
  operatorCosts,
  wideFieldSteps,
} from './work-costs.ts';
import { halt, type StepCounter } from './work-meter.ts';

/** The internal evaluator of cel-js. Each environment has its own, and every AST node is evaluated through it. */
export interface Evaluator {
  run(node: ASTNode, context: unknown): unknown;
  tryEval(node: ASTNode, context: unknown): unknown;
  debugTypeDeep(value: unknown): unknown;
}

interface Runnable {
  evaluate(evaluator: Evaluator, node: ASTNode, context: unknown): unknown;
}

/** Evaluates one AST node, as the unpatched `Evaluator.run` does. */
export function evaluateNode(evaluator: Evaluator, node: ASTNode, context: unknown): unknown {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the library gives every node this method and leaves it out of its types; a check would run for each step
  return (node as unknown as Runnable).evaluate(evaluator, node, context);
}

/**
 * Computes the value of an AST node from its evaluated operands. No handler of cel-js takes more than four arguments.
 */
export type Handler<First = unknown, Second = unknown> = (
  first: First,
  second: Second,
  third: unknown,
  fourth: unknown,
) => unknown;

/**
 * Runs `prepare` once, just before the first evaluation, because cel-js only assigns the handlers of the nodes then.
 */
export function beforeFirstRun(root: ASTNode, prepare: (evaluator: Evaluator) => void): void {
  Reflect.set(root, 'evaluate', (evaluator: Evaluator, _root: ASTNode, context: unknown): unknown => {
    Reflect.deleteProperty(root, 'evaluate');
    prepare(evaluator);
    return evaluator.run(root, context);
  });
}

/** Replaces the handler of a node, if it has one. */
export function wrapHandler<First, Second>(
  node: ASTNode,
  wrap: (handle: Handler<First, Second>) => Handler<First, Second>,
): void {
  const handle: unknown = Reflect.get(node, 'handle');
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the library has no types for its handlers, and only the caller knows which arguments this one gets
  if (typeof handle === 'function') Reflect.set(node, 'handle', wrap(handle as Handler<First, Second>));
}

/**
 * Returns the loop node into which cel-js has expanded a macro such as `map`. `rcall` is the AST node of a method call.
 */
export function findLoop(node: ASTNode): ASTNode | undefined {
  const alternate = readField(readField(node, 'meta'), 'alternate');
  return node.op === 'rcall' && isNode(alternate) ? alternate : undefined;
}

/**
 * Instruments a parsed expression to charge its steps to `counter`. All expressions of one environment MUST use the
 * same counter. The caller charges for the size of the result.
 */
export function countExpression(root: ASTNode, counter: StepCounter, functions: RuleFunctions): void {
  beforeFirstRun(root, (evaluator) => {
    countOperations(root, counter, functions);
    if (!prepareEvaluator(evaluator, counter)) return;
    evaluator.run = (node, context) => {
      counter.pay(nodeSteps);
      return evaluateNode(evaluator, node, context);
    };
  });
}

/** Instruments calls, operators and loops to charge for the size of their operands. */
export function countOperations(root: ASTNode, counter: StepCounter, functions: RuleFunctions): void {
  for (const node of listNodes(root)) {
    const loop = findLoop(node);
    const operatorCost = operatorCosts.get(node.op);
    if (loop !== undefined) {
      wrapHandler(loop, (handle) => (items, second, third, fourth) => {
        if (!Array.isArray(items)) counter.pay(countListing(items));
        return handle(items, second, third, fourth);
      });
    } else if (operatorCost !== undefined) {
      wrapHandler(node, (handle) => (left, right, third, fourth) => {
        // Arithmetic on a number has a constant cost, so it skips the estimate.
        if (typeof left !== 'number' || typeof right === 'object') {
          counter.pay(operatorCost(left, right, counter.capacity));
        }
        return handle(left, right, third, fourth);
      });
    } else if (node.op === 'call' || node.op === 'rcall') {
      const cost = findCallCost(node.args[0], node.op === 'call' && Object.hasOwn(functions, node.args[0]));
      wrapHandler<readonly unknown[], unknown>(node, (handle) => (values, second, third, fourth) => {
        counter.pay(cost(values, counter.capacity));
        return handle(values, second, third, fourth);
      });
    } else if (node.op === 'map') countMap(node, node.args.length, counter);
  }
}

/** Instruments a map literal, which has no handler to wrap and costs more than the sum of its entries. */
function countMap(node: ASTNode, fieldCount: number, counter: StepCounter): void {
  const evaluate = readField(readField(node, 'meta'), 'evaluate');
  assert(typeof evaluate === 'function', 'the function of a map');
  Reflect.set(node, 'evaluate', (evaluator: Evaluator, _node: ASTNode, context: unknown): unknown => {
    counter.pay(15 + 3 * fieldCount);
    return Reflect.apply(evaluate, node, [evaluator, node, context]);
  });
}

const preparedEvaluators = new WeakSet<Evaluator>();
/**
 * Errors that were already charged for. An evaluation that runs in time slices rethrows the same error in every slice.
 */
const chargedErrors = new WeakSet<Error>();

/**
 * Patches the evaluator to charge for caught errors and for type detection on objects with many fields. Returns false
 * if it was already patched.
 */
export function prepareEvaluator(evaluator: Evaluator, counter: StepCounter): boolean {
  if (preparedEvaluators.has(evaluator)) return false;
  preparedEvaluators.add(evaluator);
  const [tryEval, findType] = [evaluator.tryEval.bind(evaluator), evaluator.debugTypeDeep.bind(evaluator)];
  evaluator.tryEval = (node, context) => {
    const value = tryEval(node, context);
    if (!(value instanceof Error)) return value;
    // `halt` is the sentinel error that interrupts an evaluation. CEL must not catch it like an ordinary error.
    if (value === halt) throw halt;
    if (!chargedErrors.has(value)) counter.pay(failureSteps + errorText(value).length / 16);
    chargedErrors.add(value);
    return value;
  };
  evaluator.debugTypeDeep = (value) =>
    findType(
      typeof value === 'object' && value !== null && isPlainObject(value) ? reduceToFirstField(value, counter) : value,
    );
  return true;
}

/** Caches the name of the first field of each wide object. */
const firstFieldNames = new WeakMap<object, string>();

/**
 * Reduces a wide object, which has more than `narrowFieldsMax` fields, to its first field, from which cel-js derives
 * the type of the object. To find that field, V8 enumerates all of them, which a loop would repeat for every item.
 */
function reduceToFirstField(fields: object, counter: StepCounter): object {
  const firstName = firstFieldNames.get(fields);
  if (firstName !== undefined && Object.hasOwn(fields, firstName)) {
    return { [firstName]: Reflect.get(fields, firstName) as unknown };
  }
  const names = Object.keys(fields);
  const first = names[0];
  counter.pay(names.length > narrowFieldsMax ? names.length * wideFieldSteps : 8);
  if (first === undefined || names.length <= narrowFieldsMax || Object.hasOwn(fields, 'constructor')) return fields;
  firstFieldNames.set(fields, first);
  return reduceToFirstField(fields, counter);
}
