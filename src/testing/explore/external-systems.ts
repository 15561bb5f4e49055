import { types } from 'node:util';
import { after } from '../../base/clock.js';
import { cloneData, notData } from '../../base/data.js';
import type { External } from './program-test.js';
import type { ProgramTime, ProgramTimer, SimProcess } from './program-time.js';
import { errorToLine, type StoryLine, valueToText } from './story.js';

type Callback = (...args: unknown[]) => unknown;
type Caller = Pick<ProgramTimer, 'owner' | 'place'>;

/** What the external systems need of their run. */
export interface ExternalsUser {
  findCaller(): Caller;
  runAs(owner: SimProcess, work: () => unknown): unknown;
  /** Whether a fault of this kind has waited for this call. */
  takesFault(node: string, kind: 'lose' | 'refuse'): boolean;
  tell(describe: () => Omit<StoryLine, 'atMs'>): void;
  onActivity(owner: SimProcess): void;
  onThrown(system: string, error: unknown): void;
}

interface ExternalCall extends Caller {
  readonly system: string;
  readonly describe: () => string;
  readonly run: () => unknown;
}

/** The fakes of a test, such as its database, behind a network that takes time and can fail. */
export class ExternalSystems {
  readonly #time: ProgramTime;
  readonly #user: ExternalsUser;
  readonly #errors = new Set<unknown>();
  /** The callbacks of the program that a system waits for. */
  readonly #awaited = new Set<{ readonly owner: SimProcess; readonly abort: () => void }>();

  constructor(time: ProgramTime, user: ExternalsUser) {
    this.#time = time;
    this.#user = user;
  }

  /** See `SimWorld.external`. */
  wrap<System extends object>(system: string, fake: System): External<System> {
    const get = (_target: object, key: string | symbol): unknown => {
      const value: unknown = Reflect.get(fake, key);
      if (typeof key === 'symbol' || key === 'constructor' || value === null || Array.isArray(value)) return value;
      if (typeof value === 'object') return this.wrap(`${system}.${key}`, value);
      if (typeof value !== 'function') return value;
      return (...given: unknown[]) => {
        const caller = this.#user.findCaller();
        const args = given.map(copyIfData);
        let isOpen = true;
        const sent = args.map((arg) => (isCallback(arg) ? this.#bind(arg, caller.owner, () => isOpen) : arg));
        const run = async (): Promise<unknown> => {
          try {
            return copyIfData(await Reflect.apply(value, fake, sent));
          } finally {
            isOpen = false;
          }
        };
        return this.#send({
          ...caller,
          system,
          describe: () => `${system}.${key}(${args.map(valueToText).join(', ')})`,
          run,
        });
      };
    };
    // The methods of a frozen object could not be replaced in a proxy of the object itself.
    return new Proxy({}, { get }) as External<System>;
  }

  /** Whether a call has rejected with this error. */
  hasThrown(error: unknown): boolean {
    return this.#errors.has(error);
  }

  /** A system that waits for a callback of this process gets an error, so that it can roll a transaction back. */
  onEnd(process: SimProcess): void {
    for (const awaited of this.#awaited) {
      if (awaited.owner === process && this.#awaited.delete(awaited)) awaited.abort();
    }
  }

  /** A callback is code of the process that gave it. One that outlives its call is a listener, whose end is no error of the system. */
  #bind(callback: Callback, owner: SimProcess, isCallOpen: () => boolean): Callback {
    const createError = (): Error => createSocketError(`the connection of ${owner.name} was reset`, 'ECONNRESET');
    return (...args) => {
      if (!owner.isAlive && isCallOpen()) throw createError();
      const result = owner.isAlive ? this.#user.runAs(owner, () => callback(...args)) : undefined;
      if (!types.isPromise(result) || !isCallOpen()) return result;
      return new Promise((resolve, reject) => {
        const awaited = { owner, abort: () => (isCallOpen() ? reject(createError()) : undefined) };
        this.#awaited.add(awaited);
        result.finally(() => this.#awaited.delete(awaited)).then(resolve, reject);
      });
    };
  }

  /** A call that has left its node has its effect, whatever then happens to the node. Only the answer needs the process. */
  #send(call: ExternalCall): Promise<unknown> {
    const { owner, place, system } = call;
    const { clock, random } = this.#time.world;
    // The same for all calls of a node, so that a fault still hits its moment when a plan is shrunk.
    const delayMs = 1 + random.fork(`${owner.name} to ${system}`).below(10);
    const wait = (durationMs: number, fire: () => void): (() => void) =>
      this.#time.setTimer({ owner, place, isPending: () => true, fire }, durationMs);
    return new Promise((resolve) => {
      if (!owner.isAlive) return;
      this.#user.onActivity(owner);
      // This timer only tells a story where the process waits.
      const endWait = wait(2 * delayMs, () => undefined);
      clock.setTimer(after(clock.now(), delayMs), () => {
        const outcome = this.#perform(call);
        const answer = (): void => {
          this.#user.onActivity(owner);
          endWait();
          wait(delayMs, () => resolve(outcome));
        };
        outcome.then(answer, (error: unknown) => {
          this.#errors.add(error);
          answer();
        });
      });
    });
  }

  async #perform({ owner: { name: node }, place, system, describe, run }: ExternalCall): Promise<unknown> {
    const tell = (text: () => string, isFault = false): void =>
      this.#user.tell(() => ({ node, text: `${describe()} ${text()}`, place, isFault }));
    if (this.#user.takesFault(node, 'refuse')) {
      tell(() => 'fails without an effect', true);
      throw createSocketError(`${system} refuses the connection`, 'ECONNREFUSED');
    }
    let value: unknown;
    try {
      value = await run();
    } catch (error) {
      tell(() => `throws: ${errorToLine(error)}`);
      this.#user.onThrown(system, error);
      throw error;
    }
    if (this.#user.takesFault(node, 'lose')) {
      tell(() => 'is done, but its answer is lost', true);
      throw createSocketError(`the connection to ${system} was reset`, 'ECONNRESET');
    }
    tell(() => (value === undefined ? 'is done' : `returns ${valueToText(value)}`));
    return value;
  }
}

/** A real system shares no memory with the program. What is not data, such as an object of a class, cannot be copied. */
function copyIfData(value: unknown): unknown {
  const copy = cloneData(value);
  return copy === notData ? value : copy;
}

/** A class names a table in some libraries, so it must stay the same object. */
function isCallback(value: unknown): value is Callback {
  return typeof value === 'function' && !/^class\b/.test(String(value));
}

/** Not a `ClusterError`, because a node would take its code for a statement about its own call. */
function createSocketError(text: string, code: string): Error {
  return Object.assign(new Error(text), { code });
}
