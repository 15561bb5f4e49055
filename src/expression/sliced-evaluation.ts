import type { ASTNode, Environment } from '@marcbachmann/cel-js';
import type { ClusterError } from '../base/errors.js';
import type { Sliced } from '../base/time/slices.js';
import { shareOfHeap } from '../base/heap-table.js';
import { readHeapLimit } from '../io/nodejs/read-heap.js';
import type { RuleFunctions } from './api.js';
import { readJsonInSlices } from './built-in-functions.js';
import {
  beforeFirstRun,
  countOperations,
  evaluateNode,
  type Evaluator,
  findLoop,
  type Handler,
  prepareEvaluator,
  wrapHandler,
} from './counted-expression.js';
import { withLongIntegers } from './long-integers.js';
import { listNodes } from './metered-expression.js';
import { mayNeedLongIntegers, parseWith } from './parse-expression.js';
import { countListing, nodeSteps } from './work-costs.js';
import { halt, type StepCounter, toTooLarge, type WorkMeter } from './work-meter.js';

/** An expression with what it needs to run. */
export interface SlicedExpression {
  readonly environment: Environment;
  readonly functions: RuleFunctions;
  readonly text: string;
  /** The size of a slice and the limit of all slices follow from its `stepsMax`. */
  readonly meter: Pick<WorkMeter, 'stepsMax' | 'isHard' | 'warn'>;
}

/** Under a hard limit, an evaluation ends after this many times `stepsMax`. */
const totalTimes = 100;
const slicesInStepsMax = 20;

/** What the library knows of a loop. */
interface Loop {
  readonly errorsAreFatal: boolean;
  readonly init: ASTNode;
  readonly step: ASTNode;
  readonly condition?: (sum: unknown) => boolean;
  readonly result: (sum: unknown) => unknown;
  readonly iterCtx: LoopContext;
}

interface LoopContext {
  accuValue: unknown;
  reuse(outer: unknown): LoopContext;
  setIterValue(item: unknown, evaluator: Evaluator): LoopContext;
}

/** Where a loop stands. */
interface LoopState {
  readonly items: readonly unknown[];
  at: number;
  sum: unknown;
  firstError: Error | undefined;
}

/** The outcome of a node that has thrown. */
class Failure {
  readonly error: unknown;

  constructor(error: unknown) {
    this.error = error;
  }
}

/** What a slice knows of a node: how it has ended, or `#bytes` at its start if it has not. */
type Left = { readonly outcome: unknown } | { readonly startBytes: number };

/**
 * One evaluation that can pause. The library cannot, so a slice ends with an exception, and the next one starts at the root again. On its way
 * down, the operands that have ended give their earlier outcomes, and the loops go on at their items. So no work is done twice.
 */
export class SlicedEvaluation implements StepCounter {
  readonly #expression: SlicedExpression;
  readonly #bytesMax: number;
  /** A stack of the operands that have ended, of all nodes that have not. */
  readonly #endedNodes: ASTNode[] = [];
  readonly #outcomes: unknown[] = [];
  #endedCount = 0;
  /** From the last slice. The way down empties it. */
  readonly #left = new Map<ASTNode, Left>();
  readonly #loops = new Map<Loop, LoopState>();
  #refusal: ClusterError | undefined;
  #used = 0;
  #sliceEnd: number | undefined;
  #lastCost = 0;
  /** An estimate of the heap for the values that it has made and may still hold. */
  #bytes = 0;

  constructor(expression: SlicedExpression, bytesMax: number = shareOfHeap('evaluation', readHeapLimit())) {
    this.#expression = expression;
    this.#bytesMax = bytesMax;
  }

  get capacity(): number {
    return this.#expression.meter.stepsMax;
  }

  /** The limit that has ended the evaluation. Other errors follow from it. */
  get refusal(): ClusterError | undefined {
    return this.#refusal;
  }

  pay(steps: number): void {
    if (steps > this.capacity) {
      const { meter } = this.#expression;
      if (meter.isHard) this.#refuse(`more than ${this.capacity} steps for one function, operator or result`);
      meter.warn?.();
    }
    this.#used += steps;
    this.#lastCost = steps;
  }

  /** Gives what `ParsedExpression` gives. */
  *run(context: Record<string, unknown>): Sliced<unknown> {
    // A copy has an evaluator of its own.
    const environment = this.#expression.environment.clone();
    try {
      return yield* this.#runIn(environment, context);
    } catch (error) {
      if (!mayNeedLongIntegers(error)) throw error;
      try {
        return yield* this.#runIn(withLongIntegers(environment), context);
      } catch {
        // The text was no long integer, and the first error names the types.
        throw error;
      }
    }
  }

  *#runIn(environment: Environment, context: Record<string, unknown>): Sliced<unknown> {
    const { text, meter } = this.#expression;
    const totalMax = meter.isHard ? meter.stepsMax * totalTimes : Infinity;
    const parsed = parseWith(environment, text, undefined, (root) => this.#prepare(root));
    for (;;) {
      this.#sliceEnd = undefined;
      try {
        return parsed(context);
      } catch (error) {
        if (error !== halt || this.#refusal !== undefined) throw error;
        const ended = this.#endedNodes.slice(0, this.#endedCount);
        for (const [at, node] of ended.entries()) this.#left.set(node, { outcome: this.#outcomes[at] });
        // The library passes the root to its evaluator only in the first slice.
        this.#left.delete(parsed.ast);
      } finally {
        this.#endedCount = 0;
      }
      if (this.#used > totalMax) this.#refuse(`more than ${totalMax} steps`);
      yield;
    }
  }

  #prepare(root: ASTNode): void {
    const { functions } = this.#expression;
    beforeFirstRun(root, (evaluator) => {
      countOperations(root, this, functions);
      prepareEvaluator(evaluator, this);
      evaluator.run = (node, context) => this.#runNode(evaluator, node, context);
      for (const node of listNodes(root)) {
        const loop = findLoop(node);
        if (loop !== undefined) wrapHandler<unknown, Loop>(loop, (handle) => this.#toLoop(evaluator, handle));
        else if (node.op === 'call' && node.args[0] === 'json' && !Object.hasOwn(functions, 'json')) {
          wrapHandler<readonly unknown[], unknown>(node, (handle) => this.#toJsonReader(handle));
        }
      }
    });
  }

  #runNode(evaluator: Evaluator, node: ASTNode, context: unknown): unknown {
    const op: string = node.op;
    this.#used += nodeSteps;
    // These give the same again.
    if (op === 'id' || op === 'value' || op === 'accuValue') return evaluateNode(evaluator, node, context);
    if (this.#left.size > 0) return this.#resumeNode(evaluator, node, context);
    // A slice begins at its first new node, because the way down to it may take more steps than a slice has.
    this.#sliceEnd ??= this.#used + this.capacity / slicesInStepsMax;
    if (this.#used > this.#sliceEnd) throw halt;
    return this.#evaluate(evaluator, node, context, this.#bytes);
  }

  /** The way down to the place of the last pause. */
  #resumeNode(evaluator: Evaluator, node: ASTNode, context: unknown): unknown {
    const left = this.#left.get(node) ?? { startBytes: this.#bytes };
    this.#left.delete(node);
    return 'startBytes' in left
      ? this.#evaluate(evaluator, node, context, left.startBytes)
      : this.#end(node, left.outcome);
  }

  #evaluate(evaluator: Evaluator, node: ASTNode, context: unknown, startBytes: number): unknown {
    const count = this.#endedCount;
    let outcome: unknown;
    try {
      outcome = evaluateNode(evaluator, node, context);
      // All that a node has made is garbage if its value is a number or a boolean.
      if (typeof outcome !== 'object' && typeof outcome !== 'string') this.#bytes = startBytes;
      else this.#weigh(node, outcome);
    } catch (error) {
      if (error === halt) {
        this.#left.set(node, { startBytes });
        throw error;
      }
      outcome = new Failure(error);
      this.#bytes = startBytes;
    }
    this.#endedCount = count;
    return this.#end(node, outcome);
  }

  #end(node: ASTNode, outcome: unknown): unknown {
    this.#endedNodes[this.#endedCount] = node;
    this.#outcomes[this.#endedCount++] = outcome;
    if (typeof outcome === 'object' && outcome instanceof Failure) throw outcome.error;
    return outcome;
  }

  #weigh(node: ASTNode, value: unknown): void {
    const op: string = node.op;
    if (op === 'accuPush') this.#bytes += 24;
    else if (node.op === 'list' || node.op === 'map') this.#bytes += 48 + 16 * node.args.length;
    else if (op === '+' || op === 'call' || (op === 'rcall' && 'handle' in node)) {
      const length = typeof value === 'string' ? 2 * value.length : value instanceof Uint8Array ? value.length : 0;
      this.#bytes += 32 + Math.max(length, typeof value === 'string' ? 0 : this.#lastCost * 4);
    }
    if (this.#bytes > this.#bytesMax) this.#refuse(`more than ${this.#bytesMax} bytes of memory`, 'the heap limit');
  }

  #toLoop(evaluator: Evaluator, handle: Handler<unknown, Loop>): Handler<unknown, Loop> {
    return (given, loop, third, outer) => {
      let state = this.#loops.get(loop);
      const context = loop.iterCtx.reuse(outer);
      if (state === undefined) {
        // The library finds the words for what is no collection.
        if (typeof given !== 'object' || given === null) return handle(given, loop, third, outer);
        context.accuValue = evaluateNode(evaluator, loop.init, context);
        state = { items: this.#toItems(given), at: 0, sum: context.accuValue, firstError: undefined };
        this.#loops.set(loop, state);
      }
      try {
        this.#iterate(evaluator, loop, state, context);
      } catch (error) {
        if (error !== halt) this.#loops.delete(loop);
        throw error;
      }
      this.#loops.delete(loop);
      if (state.firstError !== undefined && loop.condition?.(state.sum) === true) throw state.firstError;
      return loop.result(state.sum);
    };
  }

  #iterate(evaluator: Evaluator, loop: Loop, state: LoopState, context: LoopContext): void {
    const count = this.#endedCount;
    for (; state.at < state.items.length && loop.condition?.(state.sum) !== false; state.at += 1) {
      context.setIterValue(state.items[state.at], evaluator);
      const sum = loop.errorsAreFatal ? evaluator.run(loop.step, context) : evaluator.tryEval(loop.step, context);
      if (sum instanceof Error) state.firstError ??= sum;
      else state.sum = sum;
      this.#endedCount = count;
    }
  }

  #toItems(collection: object): readonly unknown[] {
    if (Array.isArray(collection)) return collection;
    this.pay(countListing(collection));
    return collection instanceof Map || collection instanceof Set ? [...collection.keys()] : Object.keys(collection);
  }

  /** A payload is often as long as the value that it holds, so `json()` pauses too. */
  #toJsonReader(handle: Handler<readonly unknown[]>): Handler<readonly unknown[]> {
    let reading: Sliced<unknown> | undefined;
    return (values, second, third, fourth) => {
      const [payload] = values;
      const isText = typeof payload === 'string' || payload instanceof Uint8Array;
      if (!isText || payload.length < this.capacity / slicesInStepsMax) return handle(values, second, third, fourth);
      const { length } = payload;
      if (reading === undefined) this.#used += length;
      const next = (reading ??= readJsonInSlices(payload)).next();
      if (next.done !== true) throw halt;
      reading = undefined;
      this.#lastCost = length;
      return next.value ?? handle(values, second, third, fourth);
    };
  }

  #refuse(needs: string, limit?: string): never {
    this.#refusal ??= toTooLarge(this.#expression.text, needs, limit);
    throw halt;
  }
}
