import { HttpException, Logger } from '@nestjs/common';
import type { ExternalContextCreator } from '@nestjs/core';
import { isObservable, tap } from 'rxjs';
import { ClusterError } from '../../base/errors.js';

/** A handler with enhancers. */
interface Subject {
  readonly title: string;
  readonly isEvent: boolean;
  readonly isController: boolean;
  /** The options of the module ask for enhancers on handlers. */
  readonly isIntended: boolean;
}

const advice =
  "if it is only for HTTP, let it pass when getType() is 'rpc', or give ScalebusModule the option enhancers: false, which disables all enhancers of all handlers";

/** Tells a program whose enhancers may be written only for HTTP what it can do. It warns at most once for its handler. */
export class EnhancerHints {
  readonly #subject: Subject;
  readonly #logger = new Logger('ScalebusModule');
  readonly #methodErrors = new WeakSet<Error>();
  #hasWarned = false;

  constructor(subject: Subject) {
    this.#subject = subject;
  }

  /** An enhancer that wraps answers or swallows errors causes no failure, so only this line points to it. */
  announce(): void {
    const { title, isController, isIntended } = this.#subject;
    if (isController && !isIntended) {
      this.#logger.log(`a guard, interceptor, pipe or filter runs for ${title}: ${advice}`);
    }
  }

  /** Notes the errors of the method itself, for which no enhancer is to blame. */
  watchMethod(method: (...args: unknown[]) => unknown): (...args: unknown[]) => unknown {
    const note = (error: unknown): void => {
      if (error instanceof Error) this.#methodErrors.add(error);
    };
    return async (...args) => {
      try {
        const result = await method(...args);
        return isObservable(result) ? result.pipe(tap({ error: note })) : result;
      } catch (error) {
        note(error);
        throw error;
      }
    };
  }

  /** No caller learns that a guard stops events, and a filter may hide the fault. So the first time is logged, as NestJS logs for a microservice. */
  watchGuards(creator: ExternalContextCreator): void {
    const createGuards = creator.createGuardsFn.bind(creator);
    creator.createGuardsFn = (...input) => {
      const guard = createGuards(...input);
      if (guard === null) return guard;
      return async (args: unknown[]) => {
        try {
          await guard(args);
        } catch (error) {
          this.#warn(`a guard of ${this.#subject.title} has stopped an event`, error);
          throw error;
        }
      };
    };
  }

  /** Takes what the handler has thrown through all its enhancers. */
  onFailure(error: unknown): void {
    const { title, isEvent, isController, isIntended } = this.#subject;
    if (isIntended || !(error instanceof Error) || this.#methodErrors.has(error)) return;
    // A provider has no routes, so its refusals are meant for these callers.
    const isAnswer = !isEvent && !isController && (error instanceof HttpException || error instanceof ClusterError);
    if (!isAnswer) this.#warn(`a guard, interceptor, pipe or filter of ${title} has thrown`, error);
  }

  #warn(text: string, error: unknown): void {
    if (!this.#hasWarned) this.#logger.warn(`${text} (${String(error)}): ${advice}`);
    this.#hasWarned = true;
  }
}
