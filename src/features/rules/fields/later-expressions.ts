import { must } from '../../../base/assert.js';
import { countSteps, type Sliced } from '../../../base/time/slices.js';
import type { CompileLater, RuleValue } from '../../../expression/api.js';

/** In characters. They are compiled in about 10 ms. */
const sliceLength = 12_000;
/** What an expression costs besides its characters. */
const expressionLength = 30;
const bytesPerCharacter = 45;

/** The expressions of one rule. The first ones are compiled at once, and the others in slices, all in their order. */
export class LaterExpressions implements CompileLater {
  readonly #waiting: { readonly length: number; readonly run: () => unknown }[] = [];
  #length = 0;
  #isFinished = false;

  /** Of all expressions so far, when they are compiled. */
  get heapBytes(): number {
    return this.#length * bytesPerCharacter;
  }

  /** An expression that runs before `finish` is compiled then. */
  add<T>(textLength: number, compile: () => RuleValue<T> | undefined): RuleValue<T> | undefined {
    const length = expressionLength + textLength;
    this.#length += length;
    if (this.#isFinished || this.#length <= sliceLength) return compile();
    let compiled: RuleValue<T> | undefined;
    const run = (): RuleValue<T> | undefined => (compiled ??= compile());
    this.#waiting.push({ length, run });
    return (message) => must(run(), 'a rule without faults')(message);
  }

  /** Runs when all expressions so far are compiled, and no later one. */
  afterEarlier(run: () => void): void {
    if (this.#waiting.length === 0) run();
    else this.#waiting.push({ length: 0, run });
  }

  /** After this, all mistakes are reported, and the compiler knows all names that are used. */
  *finish(): Sliced<void> {
    if (this.#waiting.length > 0) yield;
    const isFull = countSteps(sliceLength);
    for (const { length, run } of this.#waiting.splice(0)) {
      run();
      if (isFull(length)) yield;
    }
    this.#isFinished = true;
  }
}
