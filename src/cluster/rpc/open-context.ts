import type { StringMap } from './context-meta.ts';
import type { RequestContext } from './context-types.ts';

/** The deadline and the cancellation of some work. */
export interface WorkLimit {
  readonly signal: AbortSignal | undefined;
  remainingMs(): number;
  /**
   * True once the handler has ended. The limit no longer applies then. Otherwise timers and sockets that the handler
   * created, which keep its context, would be bound by its deadline forever.
   */
  readonly isHandled?: boolean;
}

/**
 * The implementation of `RequestContext` that is stored in the AsyncLocalStorage while a handler or `node.context.run`
 * runs. It has the strings that are propagated with the request (`meta`), and the limits of the enclosing contexts, of
 * which the earliest deadline and any abort apply.
 */
export class OpenContext implements RequestContext {
  readonly meta: StringMap;
  readonly limits: readonly WorkLimit[];
  /** The outermost context. All contexts within one run of a handler share it. */
  readonly root: OpenContext;
  /** The nearest context that was created with `detached`, and so inherits no limits: this one, or one around it. */
  readonly nearestDetached: OpenContext | undefined;
  #signal: AbortSignal | undefined;

  constructor(meta: StringMap, limits: readonly WorkLimit[], outer?: OpenContext, isDetached = false) {
    this.meta = meta;
    this.limits = limits;
    this.root = outer?.root ?? this;
    this.nearestDetached = isDetached ? this : outer?.nearestDetached;
  }

  get signal(): AbortSignal {
    return (this.#signal ??= this.joinSignal(undefined) ?? new AbortController().signal);
  }

  remainingMs(): number {
    return Math.min(...this.#activeLimits().map((limit) => limit.remainingMs()));
  }

  /** A signal that is aborted with `otherSignal` or with this context; `undefined` if neither can be aborted. */
  joinSignal(otherSignal: AbortSignal | undefined): AbortSignal | undefined {
    const all = new Set([otherSignal, ...this.#activeLimits().map(({ signal }) => signal)]);
    const signals = [...all].filter((signal) => signal !== undefined);
    return signals.length > 1 ? AbortSignal.any(signals) : signals[0];
  }

  #activeLimits(): readonly WorkLimit[] {
    return this.limits.filter(({ isHandled }) => isHandled !== true);
  }
}
