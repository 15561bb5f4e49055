import { ClusterError, withoutCode } from '../base/errors.ts';
import type { Logger } from '../base/logger.ts';

/**
 * Stops a node step by step. A step that fails is logged and remembered, and the next steps still run, so that nothing
 * stays open.
 */
export class StopSteps {
  readonly #logger: Logger;
  readonly #failed: { readonly partName: string; readonly error: ClusterError }[] = [];

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Runs one step. Resolves when it has ended, even if it failed. */
  async step(partName: string, run: () => Promise<unknown> | void): Promise<void> {
    try {
      await run();
    } catch (cause) {
      const error = ClusterError.from(cause, 'internal');
      this.#logger.error('a part of the node failed to stop', { partName, error });
      this.#failed.push({ partName, error });
    }
  }

  /** Throws the error of the first failed step, with the names of all failed steps. Does nothing if none failed. */
  assertAllEnded(): void {
    const [first] = this.#failed;
    if (first === undefined) return;
    const parts = this.#failed.map(({ partName }) => partName).join(', ');
    const message = `the node has stopped, but these parts failed to stop: ${parts}: ${withoutCode(first.error.message)}`;
    throw new ClusterError(first.error.code, message, { cause: first.error, details: first.error.details });
  }
}
