/* oxlint-disable no-restricted-globals -- the one place that replaces the time and the random numbers of a program */
import { AsyncResource, createHook, executionAsyncResource } from 'node:async_hooks';
import crypto from 'node:crypto';
import nodeModule from 'node:module';
import { Socket } from 'node:net';
import { types } from 'node:util';
import { runInThisContext } from 'node:vm';
import { readField } from '../base/errors.ts';
import { drawUnit } from '../base/random.ts';
import { captureContext } from '../io/nodejs/async-context.ts';
import type { ProgramTime, SimProcess } from './explore/program-time.ts';
import { afterRealTurn } from './real-turn.ts';

/** The simulation run whose code executes in a sandbox. */
export interface Sandboxed {
  readonly time: ProgramTime;
  readonly isOver: boolean;
  /** Runs the next event. */
  runNextEvent(): void;
  /**
   * Returns the source location of the program code that is running, if the run records locations. It is stored as the
   * `place` of a timer, for the failure report.
   */
  findSourceLine(): string | undefined;
  /** Reports that a process has used real I/O, which cannot be simulated. */
  onRealIo(owner: SimProcess, what: string): void;
  /** Reports an exception or a rejection that would end a real process. */
  onUncaught(owner: SimProcess, error: unknown): void;
}

/** The internal fields of a timer in Node.js. `clearTimeout` sets `_onTimeout` to null. */
interface RealTimeout extends NodeJS.Timeout {
  _idleTimeout: number;
  _onTimeout: Callback;
  readonly _repeat: number | null;
  readonly _timerArgs: unknown[] | undefined;
}

interface RealImmediate {
  _onImmediate: Callback;
  readonly _argv: unknown[] | undefined;
  readonly _destroyed: boolean;
}

type Callback = (...args: unknown[]) => unknown;
type Owned = { [ownerKey]?: SimProcess };

const ownerKey = Symbol('simulated process');
/**
 * Events per batch, which is about 50 ms of work. Between two batches, the test runner can end a test that takes too
 * long.
 */
const batchEvents = 4096;
/**
 * A batch continues for up to this many more events while an immediate of the program is pending. Once its real turn
 * has passed, clearing that immediate no longer has any effect.
 */
const extraEvents = 256;
/** Simulated delay of an immediate. It is above 0, so that time advances for a loop that polls with `setImmediate`. */
const immediateMs = 0.1;
/** The longest delay that Node.js supports, which keeps a real timer from firing. */
const neverMs = 0x7fff_ffff;
/**
 * Descriptions of the async resource types of Node.js that complete in real time. Connections are missing, because they
 * are refused before they get a resource.
 */
const realIo: Readonly<Record<string, string>> = {
  FSREQCALLBACK: 'a file',
  FSREQPROMISE: 'a file',
  GETADDRINFOREQWRAP: 'DNS',
  QUERYWRAP: 'DNS',
  TCPSERVERWRAP: 'a port',
  UDPWRAP: 'a UDP socket',
  UDPSENDWRAP: 'a UDP socket',
  PROCESSWRAP: 'a child process',
  WORKER: 'a worker thread',
};

/**
 * The sandbox whose batch is running. While this is undefined, a replacement that some module has retained calls the
 * real function.
 */
let active: Sandbox | undefined;

/**
 * Runs unmodified application code in simulated time, for `exploreFaults`, which tests a user's program on a simulated
 * cluster. All its nodes share one real process, and a `SimProcess` stands for the process of one of them.
 *
 * The events of the simulation run in batches. During a batch, `Date`, `performance.now`, `Math.random` and
 * `randomUUID` are replaced, and an async hook turns new timers and immediates into simulated events and reports real
 * I/O. The hook also tags each promise with the simulated process that created it (its owner), so that work is
 * attributed to the right process after an `await`.
 *
 * No real event can occur within a batch, which keeps runs deterministic. Between two batches nothing is replaced, so
 * the test runner works normally.
 */
export class Sandbox {
  readonly #run: Sandboxed;
  /** The real timers that were taken over and may still be pending. `finish` clears them. */
  readonly #timeouts = new Set<RealTimeout>();
  readonly #hook = createHook({ init: (...[, type, , resource]) => this.#onResource(type, resource) });
  /** Number of immediates that were created in this batch and have not fired yet. */
  #immediates = 0;

  constructor(run: Sandboxed) {
    this.#run = run;
  }

  /** Resolves when the run is over. Rejects with the reason of the signal. */
  async finish(signal: AbortSignal | undefined): Promise<void> {
    try {
      while (!this.#run.isOver) {
        signal?.throwIfAborted();
        await this.#batch();
      }
    } finally {
      for (const timeout of this.#timeouts) clearTimeout(timeout);
    }
  }

  /**
   * The simulated process of the running code: that of the current async resource, or else the one whose event is
   * running.
   */
  get owner(): SimProcess {
    return (executionAsyncResource() as Owned)[ownerKey] ?? this.#run.time.running;
  }

  get run(): Sandboxed {
    return this.#run;
  }

  /** Calls `work` synchronously, as code of the process `owner`. */
  runAs<Value>(owner: SimProcess, work: () => Value): Value {
    return Object.assign(new AsyncResource('scalebus'), { [ownerKey]: owner }).runInAsyncScope(work);
  }

  /**
   * Runs one batch, with a real immediate for each event. Between two consecutive immediates, Node.js runs all promise
   * callbacks and ticks, reports unhandled rejections, and does nothing else.
   */
  #batch(): Promise<void> {
    return new Promise((resolve) => {
      let restore: (() => void) | undefined;
      let eventsLeft = batchEvents;
      const step = (): void => {
        eventsLeft -= 1;
        if (this.#run.isOver || (eventsLeft < 0 && this.#immediates === 0)) return;
        try {
          this.#run.runNextEvent();
        } catch (error) {
          this.#run.onUncaught(this.#run.time.running, error);
        }
      };
      afterRealTurn(() => {
        restore = replaceGlobals(this);
        this.#hook.enable();
        this.#immediates = 0;
      });
      for (let planned = 0; planned < batchEvents + extraEvents; planned += 1) afterRealTurn(step);
      afterRealTurn(() => {
        this.#hook.disable();
        restore?.();
        resolve();
      });
    });
  }

  #onResource(type: string, resource: object): void {
    if (type === 'PROMISE' || type === 'TickObject' || type === 'Microtask') (resource as Owned)[ownerKey] = this.owner;
    else if (type === 'Timeout') this.#interceptTimeout(resource as RealTimeout);
    else if (type === 'Immediate') this.#interceptImmediate(resource as RealImmediate);
    else if (type === 'ZLIB') this.#watchZlib(resource);
    else if (type.endsWith('REQUEST')) this.#watchCrypto(resource);
    else if (type in realIo) this.#run.onRealIo(this.owner, realIo[type] ?? type);
  }

  /**
   * Reports a crypto job as real I/O if it has a callback, or returns a promise as those of Web Crypto do. Synchronous
   * functions such as `scryptSync` create the same resource, but return its result.
   */
  #watchCrypto(job: object): void {
    replace(job, 'run', ({ run, owner }, _args, real) => {
      const result = real();
      if ('ondone' in job || types.isPromise(result)) run.onRealIo(owner, 'work of node:crypto on another thread');
      return result;
    });
  }

  /**
   * Reports a zlib handle as real I/O when its `write` is called. Synchronous functions such as `gzipSync` create the
   * same resource, but call `writeSync`.
   */
  #watchZlib(handle: object): void {
    replace(handle, 'write', ({ run, owner }, _args, real) => {
      run.onRealIo(owner, 'work of node:zlib on another thread');
      return real();
    });
  }

  /**
   * Takes over a timer. The program keeps the real object with all its methods, but that never fires, and a simulated
   * timer calls the callback instead.
   */
  #interceptTimeout(timeout: RealTimeout): void {
    const { _idleTimeout: delayMs, _onTimeout: callback, _repeat: repeatMs, _timerArgs: args = [] } = timeout;
    const [owner, context, place] = [this.owner, captureContext(), this.#run.findSourceLine()];
    const isPending = (): boolean => readField(timeout, '_onTimeout') === callback;
    const fire = (): void => {
      if (repeatMs === null) {
        clearTimeout(timeout);
        this.#timeouts.delete(timeout);
        // Restore the callback that `clearTimeout` has removed, so that `refresh` still works.
        Object.assign(timeout, { _onTimeout: callback });
      } else refresh();
      context.runInAsyncScope(callback, timeout, ...args);
    };
    let cancel: (() => void) | undefined;
    const refresh = (): RealTimeout => {
      cancel?.();
      cancel = this.#run.time.setTimer({ owner, sourceLine: place, isPending, fire }, delayMs);
      return timeout;
    };
    this.#timeouts.add(Object.assign(timeout, { _idleTimeout: neverMs, refresh }));
    refresh();
  }

  /**
   * Takes over an immediate. The real one only records that its turn has passed, and a simulated timer calls the
   * callback.
   */
  #interceptImmediate(immediate: RealImmediate): void {
    const { _onImmediate: callback, _argv: args = [] } = immediate;
    const context = captureContext();
    let hadRealTurn = false;
    Object.assign(immediate, { _onImmediate: () => (hadRealTurn = true) });
    const fire = (): void => {
      this.#immediates = Math.max(0, this.#immediates - 1);
      // Node.js sets `_destroyed` both when an immediate is cleared and when it has run, so the flag means "cleared"
      // only before the real turn.
      if (hadRealTurn || readField(immediate, '_destroyed') !== true) {
        context.runInAsyncScope(callback, immediate, ...args);
      }
    };
    this.#immediates += 1;
    this.#run.time.setTimer(
      { owner: this.owner, sourceLine: this.#run.findSourceLine(), isPending: () => true, fire },
      immediateMs,
    );
  }
}

/** Checks whether a test runner has replaced `setTimeout`. The timers of the program would then never fire. */
export function hasFakeTimers(): boolean {
  let isReal = false;
  const hook = createHook({ init: (_id, type) => void (isReal ||= type === 'Timeout') }).enable();
  clearTimeout(setTimeout(() => undefined));
  hook.disable();
  return !(isReal as boolean);
}

/** The real `process` object. Jest gives each test file a copy, which receives no events. */
const realProcess = runInThisContext('process') as NodeJS.Process;

/** Replaces the global sources of time, randomness and connections. Returns a function that restores them. */
function replaceGlobals(sandbox: Sandbox): () => void {
  const undo = [
    replace(Date, 'now', ({ run }) => run.time.wallMs()),
    replace(performance, 'now', ({ run }) => run.time.nowMs),
    replace(Math, 'random', ({ owner }) => drawUnit(owner.random)),
    replace(crypto, 'randomUUID', drawUuid),
    replace(crypto.webcrypto, 'randomUUID', drawUuid),
    replace(Socket.prototype, 'connect', (box, [first]) => refuseConnection(box, [first].flat()[0])),
    // Writes are refused too, because a pool may have connected before the test. Standard output is also a socket, but
    // has no port.
    replace(Socket.prototype, 'write', (box, _args, real, socket) => {
      const { remoteAddress: host, remotePort: port } = socket as Socket;
      return port === undefined ? real() : refuseConnection(box, { host, port });
    }),
    replace(realProcess, 'emit', ({ run, owner }, [event, reason, promise], real) => {
      if (event === 'uncaughtException') run.onUncaught(owner, reason);
      else if (event === 'unhandledRejection') run.onUncaught((promise as Owned)[ownerKey] ?? owner, reason);
      else return real();
      return true;
    }),
    setField(globalThis, 'Date', simulateDate(Date)),
  ];
  active = sandbox;
  // Make named ESM imports of built-in modules see the replacements too.
  nodeModule.syncBuiltinESMExports();
  return () => {
    active = undefined;
    for (const one of undo) one();
    nodeModule.syncBuiltinESMExports();
  };
}

/**
 * Replaces a method, and returns a function that restores it. During a batch, `simulated` is called instead, with
 * `real` to run the original call and `self` as its `this`.
 */
function replace(
  target: object,
  name: string,
  simulated: (sandbox: Sandbox, args: unknown[], real: () => unknown, self: unknown) => unknown,
): () => void {
  const original = Reflect.get(target, name) as Callback;
  return setField(target, name, function replaced(this: unknown, ...args: unknown[]) {
    const real = (): unknown => original.apply(this, args);
    return active === undefined ? real() : simulated(active, args, real, this);
  });
}

function setField(target: object, name: string, value: unknown): () => void {
  const originalDescriptor = Object.getOwnPropertyDescriptor(target, name);
  Object.defineProperty(target, name, { value, configurable: true, writable: true });
  return () => {
    if (originalDescriptor === undefined) Reflect.deleteProperty(target, name);
    else Object.defineProperty(target, name, originalDescriptor);
  };
}

function simulateDate(real: DateConstructor): DateConstructor {
  return new Proxy(real, {
    apply: () => new real(real.now()).toString(),
    construct: (target, args, derived) =>
      Reflect.construct(target, args.length === 0 ? [real.now()] : args, derived) as object,
  });
}

function drawUuid({ owner: { random } }: Sandbox): string {
  return 'xxxxxxxx-xxxx-4xxx-yxxx-xxxxxxxxxxxx'.replaceAll(/[xy]/g, (digit) =>
    (digit === 'x' ? random.below(16) : 8 + random.below(4)).toString(16),
  );
}

/** `target` is the first argument of `connect`: options, a port or a path. */
function refuseConnection({ run, owner }: Sandbox, target: unknown): never {
  const parts = ['path', 'host', 'port'].map((name) => readField(target, name));
  const address = [target, ...parts].filter((part) => typeof part === 'string' || typeof part === 'number');
  const what = `a connection to ${address.join(':')}`;
  run.onRealIo(owner, what);
  throw new Error(`a simulation cannot use ${what}`);
}
