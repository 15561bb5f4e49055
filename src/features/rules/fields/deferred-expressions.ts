import { must } from '../../../base/assert.ts';
import { countSteps, type Sliced } from '../../../base/time/slices.ts';
import type { CompileLater, RuleValue } from '../../../expression/api.ts';

/** Characters of expressions that are compiled in one time slice, which takes about 10 ms. */
const sliceLength = 12_000;
/** The fixed cost of an expression, in characters. */
const overheadLength = 30;
const bytesPerCharacter = 45;

/**
 * Defers the compilation of a rule's expressions, so that a large rule does not block the event loop. The first slice
 * is compiled immediately and the rest in `finish`, all in source order.
 */
export class DeferredExpressions implements CompileLater {
  readonly #pending: { readonly length: number; readonly run: () => unknown }[] = [];
  #length = 0;
  #isFinished = false;

  /** Estimated heap size of all expressions so far, once they are compiled. */
  get heapBytes(): number {
    return this.#length * bytesPerCharacter;
  }

  /**
   * Compiles an expression now or defers it. A deferred expression that is evaluated before `finish` is compiled on
   * demand.
   */
  add<T>(textLength: number, compile: () => RuleValue<T> | undefined): RuleValue<T> | undefined {
    const length = overheadLength + textLength;
    this.#length += length;
    if (this.#isFinished || this.#length <= sliceLength) return compile();
    let compiled: RuleValue<T> | undefined;
    const run = (): RuleValue<T> | undefined => (compiled ??= compile());
    this.#pending.push({ length, run });
    return (message) => must(run(), 'a rule without faults')(message);
  }

  /** Calls `run` after all expressions so far have been compiled, and before any later one. */
  afterEarlier(run: () => void): void {
    if (this.#pending.length === 0) run();
    else this.#pending.push({ length: 0, run });
  }

  /**
   * Compiles the deferred expressions. Afterwards all errors have been reported, and the compiler knows all names that
   * are used.
   */
  *finish(): Sliced<void> {
    if (this.#pending.length > 0) yield;
    const shouldYield = countSteps(sliceLength);
    for (const { length, run } of this.#pending.splice(0)) {
      run();
      if (shouldYield(length)) yield;
    }
    this.#isFinished = true;
  }
}
