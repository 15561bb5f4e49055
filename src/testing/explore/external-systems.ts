import { types } from 'node:util';
import { after } from '../../base/clock.ts';
import { cloneData, notData } from '../../base/data.ts';
import type { External } from './program-test.ts';
import type { ProgramTime, ProgramTimer, SimProcess } from './program-time.ts';
import { errorToLine, type StoryLine, formatValue } from './story.ts';

type Callback = (...args: unknown[]) => unknown;
/** The simulated process that makes a call, and the source location (`place`) of that call in the program. */
type Caller = Pick<ProgramTimer, 'owner' | 'sourceLine'>;

/** Callbacks from the external systems to `ProgramRun`, which executes one run of the test. */
export interface ExternalsHooks {
  findCaller(): Caller;
  runAs(owner: SimProcess, work: () => unknown): unknown;
  /**
   * Consumes a fault of this kind that is armed for the node's next call. Returns false if there is none. `refuse`
   * fails the call without an effect, and `lose` drops the response after the work is done.
   */
  consumeArmedFault(node: string, kind: 'lose' | 'refuse'): boolean;
  /** Adds a line to the story, which is the timeline that is printed for a failed run. */
  record(describe: () => Omit<StoryLine, 'atMs'>): void;
  /** Reports that a process of the program is doing something, which may trigger a check or a fault. */
  onActivity(owner: SimProcess): void;
  /** Reports an error that a fake has thrown. */
  onThrown(system: string, error: unknown): void;
}

interface ExternalCall extends Caller {
  readonly system: string;
  readonly describe: () => string;
  readonly run: () => unknown;
}

/**
 * Puts the fakes of an `exploreFaults` test, such as its database, behind a simulated network with latency and faults.
 * `wrap` returns a proxy whose methods are asynchronous, like those of a real client. The fake itself survives when a
 * node is killed, so the test can check what the program has done to it.
 */
export class ExternalSystems {
  readonly #time: ProgramTime;
  readonly #hooks: ExternalsHooks;
  /** The errors with which calls have rejected. */
  readonly #errors = new Set<unknown>();
  /** The asynchronous callbacks of the program that a system is waiting for. */
  readonly #pendingCallbacks = new Set<{ readonly owner: SimProcess; readonly abort: () => void }>();

  constructor(time: ProgramTime, hooks: ExternalsHooks) {
    this.#time = time;
    this.#hooks = hooks;
  }

  /** Implements `SimWorld.external`. */
  wrap<System extends object>(system: string, fake: System): External<System> {
    const get = (_target: object, key: string | symbol): unknown => {
      const value: unknown = Reflect.get(fake, key);
      if (typeof key === 'symbol' || key === 'constructor' || value === null || Array.isArray(value)) return value;
      if (typeof value === 'object') return this.wrap(`${system}.${key}`, value);
      if (typeof value !== 'function') return value;
      return (...originalArgs: unknown[]) => {
        const caller = this.#hooks.findCaller();
        const args = originalArgs.map(copyIfData);
        let isCallPending = true;
        const sent = args.map((arg) =>
          isCallback(arg) ? this.#bindCallback(arg, caller.owner, () => isCallPending) : arg,
        );
        const run = async (): Promise<unknown> => {
          try {
            return copyIfData(await Reflect.apply(value, fake, sent));
          } finally {
            isCallPending = false;
          }
        };
        return this.#send({
          ...caller,
          system,
          describe: () => `${system}.${key}(${args.map(formatValue).join(', ')})`,
          run,
        });
      };
    };
    // The target is an empty object, because a proxy cannot replace the methods of a frozen target.
    return new Proxy({}, { get }) as External<System>;
  }

  /** Checks whether a call has rejected with this error. */
  hasThrown(error: unknown): boolean {
    return this.#errors.has(error);
  }

  /**
   * Called when a process ends. Rejects its pending callbacks, so that a system that waits for one can roll back its
   * transaction.
   */
  onEnd(process: SimProcess): void {
    for (const awaited of this.#pendingCallbacks) {
      if (awaited.owner === process && this.#pendingCallbacks.delete(awaited)) awaited.abort();
    }
  }

  /**
   * Binds a callback to the process that passed it. If that process dies during the call, the system gets a connection
   * error. A callback that outlives its call is a listener, and is silently skipped instead.
   */
  #bindCallback(callback: Callback, owner: SimProcess, isCallPending: () => boolean): Callback {
    const createError = (): Error => createSocketError(`the connection of ${owner.name} was reset`, 'ECONNRESET');
    return (...args) => {
      if (!owner.isAlive && isCallPending()) throw createError();
      const result = owner.isAlive ? this.#hooks.runAs(owner, () => callback(...args)) : undefined;
      if (!types.isPromise(result) || !isCallPending()) return result;
      return new Promise((resolve, reject) => {
        const awaited = { owner, abort: () => (isCallPending() ? reject(createError()) : undefined) };
        this.#pendingCallbacks.add(awaited);
        result.finally(() => this.#pendingCallbacks.delete(awaited)).then(resolve, reject);
      });
    };
  }

  /**
   * Sends a call with latency in both directions. Once sent, the call takes effect even if its node dies. Only the
   * response needs a live process.
   */
  #send(call: ExternalCall): Promise<unknown> {
    const { owner, sourceLine: place, system } = call;
    // The request travels on the clock of the test itself (`testProcess`), so that it arrives even if the calling node
    // dies.
    const { clock, random } = this.#time.testProcess;
    // The delay is the same for all calls from this node to this system. A failing run is minimized by repeating it
    // with fewer steps. If each call drew its own delay, removing a step would shift the later calls, and the faults
    // would miss them.
    const delayMs = 1 + random.fork(`${owner.name} to ${system}`).below(10);
    const wait = (durationMs: number, fire: () => void): (() => void) =>
      this.#time.setTimer({ owner, sourceLine: place, isPending: () => true, fire }, durationMs);
    return new Promise((resolve) => {
      if (!owner.isAlive) return;
      this.#hooks.onActivity(owner);
      // This timer does nothing when it fires. It marks the process as waiting at this source line, which the timeline
      // of a failed run prints if a fault hits the process meanwhile.
      const cancelMarkerTimer = wait(2 * delayMs, () => undefined);
      clock.setTimer(after(clock.now(), delayMs), () => {
        const outcome = this.#perform(call);
        const respond = (): void => {
          this.#hooks.onActivity(owner);
          cancelMarkerTimer();
          wait(delayMs, () => resolve(outcome));
        };
        outcome.then(respond, (error: unknown) => {
          this.#errors.add(error);
          respond();
        });
      });
    });
  }

  async #perform({ owner: { name: node }, sourceLine: place, system, describe, run }: ExternalCall): Promise<unknown> {
    const record = (text: () => string, isFault = false): void =>
      this.#hooks.record(() => ({ node, text: `${describe()} ${text()}`, place, isFault }));
    if (this.#hooks.consumeArmedFault(node, 'refuse')) {
      record(() => 'fails without an effect', true);
      throw createSocketError(`${system} refuses the connection`, 'ECONNREFUSED');
    }
    let value: unknown;
    try {
      value = await run();
    } catch (error) {
      record(() => `throws: ${errorToLine(error)}`);
      this.#hooks.onThrown(system, error);
      throw error;
    }
    if (this.#hooks.consumeArmedFault(node, 'lose')) {
      record(() => 'is done, but its answer is lost', true);
      throw createSocketError(`the connection to ${system} was reset`, 'ECONNRESET');
    }
    record(() => (value === undefined ? 'is done' : `returns ${formatValue(value)}`));
    return value;
  }
}

/**
 * Clones plain data, because a real system shares no memory with the program. Other values, such as class instances,
 * are passed by reference.
 */
function copyIfData(value: unknown): unknown {
  const copy = cloneData(value);
  return copy === notData ? value : copy;
}

/** Classes do not count, because some libraries identify a table by a class, which must therefore keep its identity. */
function isCallback(value: unknown): value is Callback {
  return typeof value === 'function' && !/^class\b/.test(String(value));
}

/**
 * Creates an error like that of a real socket. It must not be a `ClusterError`: if a handler let that escape, its
 * caller would take the code for the outcome of the RPC call itself.
 */
function createSocketError(text: string, code: string): Error {
  return Object.assign(new Error(text), { code });
}
