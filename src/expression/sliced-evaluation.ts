import type { ASTNode, Environment } from '@marcbachmann/cel-js';
import type { ClusterError } from '../base/errors.ts';
import type { Sliced } from '../base/time/slices.ts';
import { shareOfHeap } from '../base/heap-table.ts';
import { readHeapLimit } from '../io/nodejs/read-heap.ts';
import type { RuleFunctions } from './api.ts';
import { json } from './built-in-functions.ts';
import {
  beforeFirstRun,
  countOperations,
  evaluateNode,
  type Evaluator,
  findLoop,
  type Handler,
  prepareEvaluator,
  wrapHandler,
} from './counted-expression.ts';
import { withLongIntegers } from './long-integers.ts';
import { listNodes } from './metered-expression.ts';
import { mayNeedLongIntegers, parseWith } from './parse-expression.ts';
import { countListing, nodeSteps } from './work-costs.ts';
import { halt, type StepCounter, toTooLarge, type WorkMeter } from './work-meter.ts';

/** The source of an expression, with everything that is needed to parse and run it. */
export interface SlicedExpression {
  readonly environment: Environment;
  readonly functions: RuleFunctions;
  readonly text: string;
  /**
   * `stepsMax` is the work that is allowed without a pause. The size of a slice and the limit for all slices together
   * are derived from it.
   */
  readonly meter: Pick<WorkMeter, 'stepsMax'>;
  /** If true, `stepsMax` only determines the size of a slice. */
  readonly isUnlimited?: boolean;
}

/** An evaluation fails after `stepsMax` times this factor. */
const totalStepsFactor = 100;
/** A slice has `stepsMax` divided by this many steps. */
const slicesInStepsMax = 20;

/**
 * The internal form in cel-js of a macro such as `map` or `exists`. It is a fold: `init` gives the accumulator, `step`
 * updates it for each item while `condition` is true, and `result` converts it at the end.
 */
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

/** Progress of a loop, saved across slices. */
interface LoopState {
  readonly items: readonly unknown[];
  index: number;
  accumulator: unknown;
  firstError: Error | undefined;
}

/** The outcome of a node that has thrown. */
class Failure {
  readonly error: unknown;

  constructor(error: unknown) {
    this.error = error;
  }
}

/** Saved state of an AST node: its outcome if it has finished, or else the value of `#bytes` when it started. */
type SavedNode = { readonly outcome: unknown } | { readonly startBytes: number };

/**
 * One evaluation of a CEL expression that can pause, so that long work of a rule or bridge, such as a loop over a large
 * list, does not block the event loop. Work is measured in abstract steps, and a slice is the work between two pauses.
 * "Node" always means a node of the AST here.
 *
 * cel-js cannot pause, so a slice ends by throwing the sentinel error `halt`, and the next slice starts again at the
 * root. On the way down to the node where it paused, finished operands return their saved outcomes, and loops continue
 * at their current item. No work is therefore done twice.
 *
 * `halt` is also thrown when a limit on steps or memory is exceeded. `#limitError` is then set, and no further slice
 * runs.
 */
export class SlicedEvaluation implements StepCounter {
  readonly #expression: SlicedExpression;
  readonly #bytesMax: number;
  /** Stack of the finished operands of all unfinished nodes. Only the first `#finishedCount` entries are valid. */
  readonly #finishedNodes: ASTNode[] = [];
  /** The value or `Failure` of each node in `#finishedNodes`, at the same index. */
  readonly #outcomes: unknown[] = [];
  #finishedCount = 0;
  /**
   * Node states saved by the previous slice. Each is removed when its node is resumed, so the map is empty once new
   * work starts.
   */
  readonly #savedNodes = new Map<ASTNode, SavedNode>();
  /** Progress of the loops that have started and not finished. */
  readonly #loops = new Map<Loop, LoopState>();
  #limitError: ClusterError | undefined;
  /** Steps used by all slices so far. */
  #usedSteps = 0;
  /** The value of `#usedSteps` above which this slice ends. Undefined until the slice reaches its first new node. */
  #sliceEnd: number | undefined;
  /** Cost of the latest charged operation, from which the size of its result is estimated. */
  #lastCost = 0;
  /** Estimated heap size of the values that the evaluation has created and may still hold. */
  #bytes = 0;

  constructor(expression: SlicedExpression, bytesMax: number = shareOfHeap('evaluation', readHeapLimit())) {
    this.#expression = expression;
    this.#bytesMax = bytesMax;
  }

  get capacity(): number {
    return this.#expression.meter.stepsMax;
  }

  /** The limit error that ended the evaluation. If it is set, any other error is only a consequence of it. */
  get refusal(): ClusterError | undefined {
    return this.#limitError;
  }

  pay(steps: number): void {
    if (steps > this.capacity && this.#expression.isUnlimited !== true) {
      this.#failAtLimit(`more than ${this.capacity} steps for one function, operator or result`);
    }
    this.#usedSteps += steps;
    this.#lastCost = steps;
  }

  /** Computes the same result as calling a `ParsedExpression`, and yields between slices. */
  *run(context: Record<string, unknown>): Sliced<unknown> {
    // A clone has its own evaluator, which this evaluation can patch.
    const environment = this.#expression.environment.clone();
    try {
      return yield* this.#runIn(environment, context);
    } catch (error) {
      if (!mayNeedLongIntegers(error)) throw error;
      try {
        return yield* this.#runIn(withLongIntegers(environment), context);
      } catch {
        // The string was not a long integer. Throw the first error, which names the operand types.
        throw error;
      }
    }
  }

  *#runIn(environment: Environment, context: Record<string, unknown>): Sliced<unknown> {
    const { text, meter, isUnlimited = false } = this.#expression;
    const totalMax = isUnlimited ? Infinity : meter.stepsMax * totalStepsFactor;
    const parsed = parseWith(environment, text, undefined, (root) => this.#prepare(root));
    for (;;) {
      this.#sliceEnd = undefined;
      try {
        return parsed(context);
      } catch (error) {
        if (error !== halt || this.#limitError !== undefined) throw error;
        const finished = this.#finishedNodes.slice(0, this.#finishedCount);
        for (const [at, node] of finished.entries()) this.#savedNodes.set(node, { outcome: this.#outcomes[at] });
        // A slice only starts new work once all saved nodes have been resumed. The root would never be, because it
        // passes through `#runNode` only in the first slice.
        this.#savedNodes.delete(parsed.ast);
      } finally {
        this.#finishedCount = 0;
      }
      if (this.#usedSteps > totalMax) this.#failAtLimit(`more than ${totalMax} steps`);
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
        if (loop !== undefined) wrapHandler<unknown, Loop>(loop, (handle) => this.#toResumableLoop(evaluator, handle));
        else if (node.op === 'call' && node.args[0] === 'json' && !Object.hasOwn(functions, 'json')) {
          wrapHandler<readonly unknown[], unknown>(node, (handle) => this.#toJsonReader(handle));
        }
      }
    });
  }

  #runNode(evaluator: Evaluator, node: ASTNode, context: unknown): unknown {
    const op: string = node.op;
    this.#usedSteps += nodeSteps;
    // These nodes give the same value when evaluated again, so their outcomes are not saved.
    if (op === 'id' || op === 'value' || op === 'accuValue') return evaluateNode(evaluator, node, context);
    if (this.#savedNodes.size > 0) return this.#resumeNode(evaluator, node, context);
    // A slice is counted from its first new node. Replaying the path down to that node may take more steps than a slice
    // has, and the evaluation would then never advance.
    this.#sliceEnd ??= this.#usedSteps + this.capacity / slicesInStepsMax;
    if (this.#usedSteps > this.#sliceEnd) throw halt;
    return this.#evaluate(evaluator, node, context, this.#bytes);
  }

  /** Replays a node on the way down to where the previous slice paused. */
  #resumeNode(evaluator: Evaluator, node: ASTNode, context: unknown): unknown {
    const saved = this.#savedNodes.get(node) ?? { startBytes: this.#bytes };
    this.#savedNodes.delete(node);
    return 'startBytes' in saved
      ? this.#evaluate(evaluator, node, context, saved.startBytes)
      : this.#finishNode(node, saved.outcome);
  }

  #evaluate(evaluator: Evaluator, node: ASTNode, context: unknown, startBytes: number): unknown {
    // When this node finishes, its operands are popped from the stack, and its own outcome replaces them.
    const stackHeight = this.#finishedCount;
    let outcome: unknown;
    try {
      outcome = evaluateNode(evaluator, node, context);
      // If the value is a number or a boolean, everything that the node allocated is garbage.
      if (typeof outcome !== 'object' && typeof outcome !== 'string') this.#bytes = startBytes;
      else this.#countAllocation(node, outcome);
    } catch (error) {
      if (error === halt) {
        this.#savedNodes.set(node, { startBytes });
        throw error;
      }
      outcome = new Failure(error);
      this.#bytes = startBytes;
    }
    this.#finishedCount = stackHeight;
    return this.#finishNode(node, outcome);
  }

  #finishNode(node: ASTNode, outcome: unknown): unknown {
    this.#finishedNodes[this.#finishedCount] = node;
    this.#outcomes[this.#finishedCount++] = outcome;
    if (typeof outcome === 'object' && outcome instanceof Failure) throw outcome.error;
    return outcome;
  }

  /**
   * Adds the estimated size of the value that a node has created to `#bytes`. `accuPush` appends one item to the result
   * of a loop, and an `rcall` with a handler is a method call that is not a macro.
   */
  #countAllocation(node: ASTNode, value: unknown): void {
    const op: string = node.op;
    if (op === 'accuPush') this.#bytes += 24;
    else if (node.op === 'list' || node.op === 'map') this.#bytes += 48 + 16 * node.args.length;
    else if (op === '+' || op === 'call' || (op === 'rcall' && 'handle' in node)) {
      const length = typeof value === 'string' ? 2 * value.length : value instanceof Uint8Array ? value.length : 0;
      this.#bytes += 32 + Math.max(length, typeof value === 'string' ? 0 : this.#lastCost * 4);
    }
    if (this.#bytes > this.#bytesMax) {
      this.#failAtLimit(`more than ${this.#bytesMax} bytes of memory`, 'the heap limit');
    }
  }

  /**
   * Wraps the handler of a loop in a version that keeps its progress in `#loops`, so that it can resume after a pause.
   */
  #toResumableLoop(evaluator: Evaluator, handle: Handler<unknown, Loop>): Handler<unknown, Loop> {
    return (collection, loop, third, outer) => {
      let state = this.#loops.get(loop);
      const context = loop.iterCtx.reuse(outer);
      if (state === undefined) {
        // Let cel-js throw its own error for a value that is not a collection.
        if (typeof collection !== 'object' || collection === null) return handle(collection, loop, third, outer);
        context.accuValue = evaluateNode(evaluator, loop.init, context);
        state = { items: this.#toItems(collection), index: 0, accumulator: context.accuValue, firstError: undefined };
        this.#loops.set(loop, state);
      }
      try {
        this.#iterate(evaluator, loop, state, context);
      } catch (error) {
        if (error !== halt) this.#loops.delete(loop);
        throw error;
      }
      this.#loops.delete(loop);
      // In macros such as `all` and `exists`, the error of an item only counts if no other item has decided the result.
      if (state.firstError !== undefined && loop.condition?.(state.accumulator) === true) throw state.firstError;
      return loop.result(state.accumulator);
    };
  }

  #iterate(evaluator: Evaluator, loop: Loop, state: LoopState, context: LoopContext): void {
    const stackHeight = this.#finishedCount;
    for (; state.index < state.items.length && loop.condition?.(state.accumulator) !== false; state.index += 1) {
      context.setIterValue(state.items[state.index], evaluator);
      const sum = loop.errorsAreFatal ? evaluator.run(loop.step, context) : evaluator.tryEval(loop.step, context);
      if (sum instanceof Error) state.firstError ??= sum;
      else state.accumulator = sum;
      this.#finishedCount = stackHeight;
    }
  }

  #toItems(collection: object): readonly unknown[] {
    if (Array.isArray(collection)) return collection;
    this.pay(countListing(collection));
    return collection instanceof Map || collection instanceof Set ? [...collection.keys()] : Object.keys(collection);
  }

  /** Exempts `json()` from the limit on the steps of one function, because it limits the parts of its result itself. */
  #toJsonReader(handle: Handler<readonly unknown[]>): Handler<readonly unknown[]> {
    return (values, second, third, fourth) => {
      const [payload] = values;
      const isText = typeof payload === 'string' || payload instanceof Uint8Array;
      if (!isText || payload.length < this.capacity / slicesInStepsMax) return handle(values, second, third, fourth);
      this.#usedSteps += payload.length;
      this.#lastCost = payload.length;
      return json(payload);
    };
  }

  #failAtLimit(needs: string, limit?: string): never {
    this.#limitError ??= toTooLarge(this.#expression.text, needs, limit);
    throw halt;
  }
}
