import { HttpException, Logger } from '@nestjs/common';
import type { ExternalContextCreator } from '@nestjs/core';
import { isObservable, tap } from 'rxjs';
import { ClusterError } from '../../base/errors.ts';

/** Describes a handler that has enhancers (guards, interceptors, pipes or exception filters). */
interface HandlerInfo {
  readonly title: string;
  readonly isEvent: boolean;
  readonly isController: boolean;
  /** True if the options of the module explicitly enable enhancers for handlers. */
  readonly isExplicitlyEnabled: boolean;
}

const advice = "if it is only for HTTP, let it pass when getType() is 'rpc', or move the handler to another class";

/**
 * Logs advice when the NestJS *enhancers* of a handler for cluster calls or events, that is, its guards, interceptors,
 * pipes and exception filters, may have been written only for HTTP. Such an enhancer can fail or silently change
 * results, because it gets no HTTP request. It warns at most once per handler.
 */
export class EnhancerHints {
  readonly #handler: HandlerInfo;
  readonly #logger = new Logger('ScalebusModule');
  readonly #methodErrors = new WeakSet<Error>();
  #hasWarned = false;

  constructor(handler: HandlerInfo) {
    this.#handler = handler;
  }

  /**
   * Logs at startup that enhancers run for the handler of a controller, where they were probably written for its HTTP
   * routes. An interceptor that wraps responses, or a filter that swallows errors, changes the results without any
   * failure, so this line is the user's only clue.
   */
  announce(): void {
    const { title, isController, isExplicitlyEnabled: isIntended } = this.#handler;
    if (isController && !isIntended) {
      this.#logger.log(`a guard, interceptor, pipe or filter runs for ${title}: ${advice}`);
    }
  }

  /** Wraps the method to record its own errors, which no enhancer has caused. */
  watchMethod(method: (...args: unknown[]) => unknown): (...args: unknown[]) => unknown {
    const recordError = (error: unknown): void => {
      if (error instanceof Error) this.#methodErrors.add(error);
    };
    return async (...args) => {
      try {
        const result = await method(...args);
        return isObservable(result) ? result.pipe(tap({ error: recordError })) : result;
      } catch (error) {
        recordError(error);
        throw error;
      }
    };
  }

  /**
   * Warns the first time that a guard rejects an event. An event has no caller who would receive the error, and an
   * exception filter may swallow it, so the event would otherwise vanish without a trace.
   */
  watchGuards(creator: ExternalContextCreator): void {
    const createGuards = creator.createGuardsFn.bind(creator);
    creator.createGuardsFn = (...input) => {
      const guard = createGuards(...input);
      if (guard === null) return guard;
      return async (args: unknown[]) => {
        try {
          await guard(args);
        } catch (error) {
          this.#warn(`a guard of ${this.#handler.title} has stopped an event`, error);
          throw error;
        }
      };
    };
  }

  /** Handles an error that came out of the handler and its enhancers, and warns if an enhancer threw it. */
  onFailure(error: unknown): void {
    const { title, isEvent, isController, isExplicitlyEnabled: isIntended } = this.#handler;
    if (isIntended || !(error instanceof Error) || this.#methodErrors.has(error)) return;
    // A provider that is not a controller has no HTTP routes, so its enhancers must have been written for cluster
    // calls. If one refuses a call with an `HttpException` or a `ClusterError`, it works as intended.
    const isDeliberateRefusal =
      !isEvent && !isController && (error instanceof HttpException || error instanceof ClusterError);
    if (!isDeliberateRefusal) this.#warn(`a guard, interceptor, pipe or filter of ${title} has thrown`, error);
  }

  #warn(text: string, error: unknown): void {
    if (!this.#hasWarned) this.#logger.warn(`${text} (${String(error)}): ${advice}`);
    this.#hasWarned = true;
  }
}
