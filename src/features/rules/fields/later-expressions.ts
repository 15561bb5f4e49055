import { countSteps, type Sliced } from '../../../core/time/slices.js';
import type { RuleValue } from '../api.js';

/** In characters. They are compiled in about 10 ms. */
const sliceLength = 12_000;
/** What an expression costs besides its characters. */
const expressionLength = 30;

/** The expressions in the large maps and lists of one rule. The first ones are compiled at once, and the others in slices. */
export class LaterExpressions {
  readonly #waiting: { readonly length: number; readonly compile: () => RuleValue }[] = [];
  #length = 0;

  /** An expression that runs before `finish` is compiled then. */
  add(textLength: number, compile: () => RuleValue): RuleValue {
    const length = expressionLength + textLength;
    this.#length += length;
    if (this.#length <= sliceLength) return compile();
    let compiled: RuleValue | undefined;
    const compileOnce = (): RuleValue => (compiled ??= compile());
    this.#waiting.push({ length, compile: compileOnce });
    return (message) => compileOnce()(message);
  }

  /** After this, all mistakes are reported, and the compiler knows all names that are used. */
  *finish(): Sliced<void> {
    if (this.#waiting.length > 0) yield;
    const isFull = countSteps(sliceLength);
    for (const { length, compile } of this.#waiting.splice(0)) {
      compile();
      if (isFull(length)) yield;
    }
  }
}
