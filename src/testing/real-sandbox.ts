/* oxlint-disable no-restricted-globals -- the one place that replaces the time and the random numbers of a program */
import { AsyncResource, createHook, executionAsyncResource } from 'node:async_hooks';
import crypto from 'node:crypto';
import nodeModule from 'node:module';
import { Socket } from 'node:net';
import { runInThisContext } from 'node:vm';
import { readField } from '../base/errors.js';
import { drawUnit } from '../base/random.js';
import { captureContext } from '../io/nodejs/async-context.js';
import type { ProgramTime, SimProcess } from './explore/program-time.js';
import { afterRealTurn } from './real-turn.js';

/** The run whose code a sandbox contains. */
export interface Sandboxed {
  readonly time: ProgramTime;
  readonly isOver: boolean;
  /** Runs the next event. */
  step(): void;
  /** The line of the program that runs now, if the run wants to know it. */
  findPlace(): string | undefined;
  onRealIo(owner: SimProcess, what: string): void;
  /** An exception or a rejection that would end a real process. */
  onUncaught(owner: SimProcess, error: unknown): void;
}

/** The fields by which Node.js 20 to 24 runs a timer. `clearTimeout` sets `_onTimeout` to null. */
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
/** About 50 ms of work. Between two batches, the test runner can end a test that takes too long. */
const batchEvents = 4096;
/** A batch goes on for up to this many events while the program waits for an immediate. After its real turn, that one cannot be cleared any more. */
const extraEvents = 256;
/** Above 0, so that time passes for a loop that waits by `setImmediate`. */
const immediateMs = 0.1;
const neverMs = 0x7fff_ffff;
/** The asynchronous resources of Node.js whose answers come in real time. Connections are refused before they have one. */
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

/** The sandbox whose batch runs now. A replacement that some module has kept does the real thing at all other times. */
let active: Sandbox | undefined;

/**
 * Runs the events of a simulation in batches. During a batch, the timers, the clock and the random numbers of all code follow the simulation.
 * No real event can come within a batch, and between two batches nothing is replaced.
 */
export class Sandbox {
  readonly #run: Sandboxed;
  readonly #timeouts = new Set<RealTimeout>();
  readonly #hook = createHook({ init: (...[, type, , resource]) => this.#onResource(type, resource) });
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

  /** The process of the running code: the one that awaits, or else the one whose event runs. */
  get owner(): SimProcess {
    return (executionAsyncResource() as Owned)[ownerKey] ?? this.#run.time.running;
  }

  get run(): Sandboxed {
    return this.#run;
  }

  /** Calls `work` now, as code of a process. */
  runAs<Value>(owner: SimProcess, work: () => Value): Value {
    return Object.assign(new AsyncResource('scalebus'), { [ownerKey]: owner }).runInAsyncScope(work);
  }

  /**
   * Each event has an immediate of its own. Between two immediates that follow each other, Node.js runs all promises and ticks, reports unhandled
   * rejections, and does nothing else.
   */
  #batch(): Promise<void> {
    return new Promise((resolve) => {
      let restore: (() => void) | undefined;
      let left = batchEvents;
      const step = (): void => {
        left -= 1;
        if (this.#run.isOver || (left < 0 && this.#immediates === 0)) return;
        try {
          this.#run.step();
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
    else if (type === 'Timeout') this.#takeTimeout(resource as RealTimeout);
    else if (type === 'Immediate') this.#takeImmediate(resource as RealImmediate);
    else if (type === 'ZLIB') this.#watchZlib(resource);
    else if (type.endsWith('REQUEST')) this.#watchCrypto(resource);
    else if (type in realIo) this.#run.onRealIo(this.owner, realIo[type] ?? type);
  }

  /** A function such as `scryptSync` has the same resource, but gives it no callback. */
  #watchCrypto(job: object): void {
    const set = (value: unknown): void => {
      Object.defineProperty(job, 'ondone', { value });
      this.#run.onRealIo(this.owner, 'work of node:crypto on another thread');
    };
    Object.defineProperty(job, 'ondone', { configurable: true, set });
  }

  /** A function such as `gzipSync` has the same resource, but calls its `writeSync`. */
  #watchZlib(handle: object): void {
    replace(handle, 'write', ({ run, owner }, _args, real) => {
      run.onRealIo(owner, 'work of node:zlib on another thread');
      return real();
    });
  }

  /** The program keeps a real timer, with all its methods. That one never fires, and a simulated one calls in its place. */
  #takeTimeout(timeout: RealTimeout): void {
    const { _idleTimeout: delayMs, _onTimeout: callback, _repeat: repeatMs, _timerArgs: args = [] } = timeout;
    const [owner, context, place] = [this.owner, captureContext(), this.#run.findPlace()];
    const isPending = (): boolean => readField(timeout, '_onTimeout') === callback;
    const fire = (): void => {
      if (repeatMs === null) {
        clearTimeout(timeout);
        this.#timeouts.delete(timeout);
        // For `refresh`.
        Object.assign(timeout, { _onTimeout: callback });
      } else refresh();
      context.runInAsyncScope(callback, timeout, ...args);
    };
    let cancel: (() => void) | undefined;
    const refresh = (): RealTimeout => {
      cancel?.();
      cancel = this.#run.time.setTimer({ owner, place, isPending, fire }, delayMs);
      return timeout;
    };
    this.#timeouts.add(Object.assign(timeout, { _idleTimeout: neverMs, refresh }));
    refresh();
  }

  #takeImmediate(immediate: RealImmediate): void {
    const { _onImmediate: callback, _argv: args = [] } = immediate;
    const context = captureContext();
    let hadRealTurn = false;
    Object.assign(immediate, { _onImmediate: () => (hadRealTurn = true) });
    const fire = (): void => {
      this.#immediates = Math.max(0, this.#immediates - 1);
      if (hadRealTurn || readField(immediate, '_destroyed') !== true) {
        context.runInAsyncScope(callback, immediate, ...args);
      }
    };
    this.#immediates += 1;
    this.#run.time.setTimer(
      { owner: this.owner, place: this.#run.findPlace(), isPending: () => true, fire },
      immediateMs,
    );
  }
}

/** Says whether a test runner has replaced `setTimeout`. The timers of the program would then never fire. */
export function hasFakeTimers(): boolean {
  let isReal = false;
  const hook = createHook({ init: (_id, type) => void (isReal ||= type === 'Timeout') }).enable();
  clearTimeout(setTimeout(() => undefined));
  hook.disable();
  return !(isReal as boolean);
}

/** Jest gives each test file a copy of `process`, which gets no events. */
const realProcess = runInThisContext('process') as NodeJS.Process;

/** Returns the function that undoes it. */
function replaceGlobals(sandbox: Sandbox): () => void {
  const undo = [
    replace(Date, 'now', ({ run }) => run.time.wallMs()),
    replace(performance, 'now', ({ run }) => run.time.nowMs),
    replace(Math, 'random', ({ owner }) => drawUnit(owner.random)),
    replace(crypto, 'randomUUID', drawUuid),
    replace(crypto.webcrypto, 'randomUUID', drawUuid),
    replace(Socket.prototype, 'connect', (box, [first]) => refuseConnection(box, [first].flat()[0])),
    // A pool may have connected before the test. Standard output is a socket too, but has no port.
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
  nodeModule.syncBuiltinESMExports();
  return () => {
    active = undefined;
    for (const one of undo) one();
    nodeModule.syncBuiltinESMExports();
  };
}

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
  const own = Object.getOwnPropertyDescriptor(target, name);
  Object.defineProperty(target, name, { value, configurable: true, writable: true });
  return () =>
    void (own === undefined ? Reflect.deleteProperty(target, name) : Object.defineProperty(target, name, own));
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
