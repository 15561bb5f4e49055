import { after, type Clock } from '../base/clock.ts';
import { ClusterError, errorText, withoutCode } from '../base/errors.ts';
import { Listeners, type Unlisten } from '../base/listeners.ts';
import type { Logger } from '../base/logger.ts';
import { optionError } from '../base/option-checks.ts';
import { isThenable } from '../base/thenable.ts';
import type { Duration } from '../config/units.ts';
import type { Given } from '../config/field.ts';
import { duration } from '../config/kinds.ts';
import { readArgument } from '../config/method-options.ts';
import { onAbort } from '../base/abort-listener.ts';
import { waitOptions } from './method-options.ts';
import type { Startup, StartupPart } from './startup.ts';

/**
 * Implements `node.startup`, which delays the device listeners of a node until all its startup parts are ready. A part
 * is a named promise that a feature or the application adds. It counts as failed if it rejects, and while it is
 * overdue.
 */
export class NodeStartup implements Startup {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #parts = new Map<string, { part: StartupPart }>();
  readonly #changes = new Listeners<void>();
  #isStopped = false;

  constructor(deps: { readonly clock: Clock; readonly logger: Logger }) {
    this.#clock = deps.clock;
    this.#logger = deps.logger;
  }

  add(name: string, ready: Promise<unknown>, timeout: Duration | number = 60_000): void {
    if (!isThenable(ready)) throw optionError(`the part ${name}`, 'give a promise', ready);
    const timeoutMs = readArgument('timeout', duration({ max: '1d' }), timeout);
    const entry: { part: StartupPart } = { part: { name, state: 'starting' } };
    const update = (part: StartupPart): void => {
      // Ignore the result of a part that a later `add` with the same name has replaced.
      if (this.#isStopped || this.#parts.get(name) !== entry) return;
      entry.part = part;
      if (part.state === 'failed') {
        this.#logger.error('a part of the node did not start', { name, reason: part.reason });
      }
      this.#notify();
    };
    const fail = (error: unknown): void => update({ name, state: 'failed', reason: withoutCode(errorText(error)) });
    const cancel = this.#clock.setTimer(after(this.#clock.now(), timeoutMs), () =>
      fail(`not ready after ${timeoutMs} ms`),
    );
    Promise.resolve(ready)
      .finally(cancel)
      .then(() => update({ name, state: 'ready' }), fail);
    this.#parts.set(name, entry);
    this.#notify();
  }

  parts(): readonly StartupPart[] {
    return Array.from(this.#parts.values(), ({ part }) => part);
  }

  whenReady(options?: Given<typeof waitOptions>): Promise<void> {
    return new Promise((resolve, reject) => {
      const { signal } = waitOptions.read('startup.whenReady', options);
      let unlistenAbort: Unlisten | undefined;
      const check = (): void => {
        const error = signal?.aborted === true ? ClusterError.from(signal.reason, 'cancelled') : this.#findError();
        if (error === undefined && this.parts().some(({ state }) => state === 'starting')) return;
        unlisten();
        unlistenAbort?.();
        if (error === undefined) resolve();
        else reject(error);
      };
      const unlisten = this.#changes.add(check);
      unlistenAbort = signal && onAbort(signal, check);
      check();
    });
  }

  listen(listener: () => void): Unlisten {
    return this.#changes.add(listener);
  }

  /** Rejects every pending `whenReady` with `stopped`. */
  stop(): void {
    this.#isStopped = true;
    this.#notify();
  }

  #findError(): ClusterError | undefined {
    if (this.#isStopped) return new ClusterError('stopped', 'the node has stopped', { ran: false });
    const failed = this.parts().find(({ state }) => state === 'failed');
    return failed && new ClusterError('unavailable', `${failed.name} did not start: ${failed.reason ?? ''}`);
  }

  #notify(): void {
    this.#changes.tellEach(undefined, (error) => this.#logger.error('a listener of the startup failed', { error }));
  }
}
