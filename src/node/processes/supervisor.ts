import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { type Backoff, retryDelayMs } from '../../base/time/backoff.ts';

/**
 * `drain`: move the node's work to the others, and stop once all replicas are complete. `stop`: shut down gracefully.
 * `kill`: terminate immediately.
 */
export type ProcessCommand = 'drain' | 'stop' | 'kill';

/** The side effects of a supervisor. Processes are numbered from 1. */
export interface SupervisorDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly count: number;
  readonly start: (number: number, seeds: readonly string[]) => void;
  readonly send: (number: number, command: ProcessCommand) => void;
  /** Called once, when no process is running and none will be started. */
  readonly onEnd: (error: ClusterError | undefined) => void;
}

interface SupervisedProcess {
  readonly number: number;
  /** `waiting` is the backoff before a restart, and `leaving` follows a `drain` or `stop` command. */
  state: 'down' | 'waiting' | 'starting' | 'ready' | 'leaving';
  /** The address of the process's node. Empty until it has joined. */
  address: string;
  readyAt: number;
  /** Number of recent restarts, for the backoff. Reset if the process ran longer than the maximum backoff. */
  failures: number;
  /** Cancels the restart or kill timer of the current state. */
  cancelTimer: CancelTimer | undefined;
}

/** How long a process that is being replaced waits for complete replicas. */
export const drainWaitMs = 300_000;
const startMaxMs = 600_000;
const stopMaxMs = 90_000;
const backoff: Backoff = { backoffMs: 100, backoffMaxMs: 30_000 };

/**
 * State machine that decides when the processes of one machine start and stop. `supervise` performs the I/O and reports
 * the events.
 *
 * - `starting`: process 1 starts first, and the others follow once it has an address. Any exit stops all processes.
 * - `running`: entered when all are ready. A process that exits is restarted with backoff, unless it was drained.
 * - `stopping`: all processes were sent `stop`.
 * - `ended`: none is left, and `onEnd` was called.
 *
 * `replaceAll` performs a rolling restart. It replaces one process at a time, and only while all others are ready or
 * down. It is aborted if a process refuses to drain or fails to start. A process that takes too long to start or to
 * leave is killed.
 */
export class Supervisor {
  readonly #deps: SupervisorDeps;
  readonly #processes: readonly SupervisedProcess[];
  #phase: 'starting' | 'running' | 'stopping' | 'ended' = 'starting';
  /** The processes that the rolling restart has yet to replace. The first one is in progress. */
  #replacing: SupervisedProcess[] = [];
  /** True if a rolling restart was requested and has not begun. */
  #isReplaceRequested = false;
  /** The first failure outside the phase `running`, which is passed to `onEnd`. */
  #error: ClusterError | undefined;

  constructor(deps: SupervisorDeps) {
    this.#deps = deps;
    this.#processes = Array.from({ length: deps.count }, (_, at) => ({
      number: at + 1,
      state: 'down',
      address: '',
      readyAt: 0,
      failures: 0,
      cancelTimer: undefined,
    }));
  }

  /** Starts the first process. The others follow when it has an address. */
  start(): void {
    for (const first of this.#processes.slice(0, 1)) this.#start(first);
  }

  /**
   * Called when a process's node has joined. The other processes start now, because process 1 may need their data to
   * become ready.
   */
  onAddress(number: number, address: string): void {
    this.#find(number).address = address;
    if (this.#phase !== 'starting' || number !== 1) return;
    for (const other of this.#processes.slice(1)) this.#start(other);
  }

  onReady(number: number): void {
    const child = this.#find(number);
    if (child.state !== 'starting') return;
    this.#setState(child, 'ready');
    child.readyAt = this.#deps.clock.now();
    if (this.#phase === 'starting' && this.#processes.every(({ state }) => state === 'ready')) this.#phase = 'running';
    if (this.#replacing[0] === child) this.#replacing.shift();
    this.#replaceNext();
  }

  /** Called when a process refuses to be drained. */
  onRefused(number: number, reason: string): void {
    if (this.#phase !== 'running') return;
    this.#setState(this.#find(number), 'ready');
    this.#abortReplacing(reason);
  }

  /**
   * Called when a process has exited. `failure` is `undefined` after a graceful shutdown. While running, only a drained
   * process stays stopped.
   */
  onExit(number: number, failure: ClusterError | undefined, isDrained = false): void {
    const child = this.#find(number);
    const previousState = child.state;
    this.#setState(child, 'down');
    child.address = '';
    if (this.#phase !== 'running') {
      // A signal to one starting process ends all of them, which nobody has requested. That must not look like success.
      const isUnrequested = this.#phase === 'starting' && !isDrained;
      this.#error ??= failure ?? (isUnrequested ? stoppedBySignal(number) : undefined);
      return this.stop();
    }
    if (failure !== undefined) this.#restartLater(child, previousState, failure);
    // It left as part of a rolling restart, so start its replacement.
    else if (previousState === 'leaving') this.#start(child);
    else if (isDrained) this.#abortReplacing(`process ${number} was drained`);
    else this.#restartLater(child, previousState, stoppedBySignal(number));
    return this.#endIfDown();
  }

  /** Starts a rolling restart, which also restarts drained processes. */
  replaceAll(): void {
    this.#isReplaceRequested = true;
    this.#replaceNext();
  }

  stop(): void {
    if (this.#phase === 'starting' || this.#phase === 'running') {
      this.#phase = 'stopping';
      for (const one of this.#processes) {
        if (one.state === 'waiting') this.#setState(one, 'down');
        else if (one.state !== 'down') this.#leave(one, 'stop', stopMaxMs);
      }
    }
    this.#endIfDown();
  }

  #replaceNext(): void {
    if (this.#phase !== 'running' || this.#processes.some(({ state }) => state !== 'ready' && state !== 'down')) return;
    if (this.#replacing.length === 0 && this.#isReplaceRequested) {
      this.#isReplaceRequested = false;
      // Start the processes that are down first, so that they can take over work from the others.
      this.#replacing = this.#processes.toSorted(
        (left, right) => Number(right.state === 'down') - Number(left.state === 'down'),
      );
    }
    const [next] = this.#replacing;
    if (next === undefined) return;
    this.#deps.logger.info('a process is replaced', { process: next.number });
    if (next.state === 'down') this.#start(next);
    else this.#leave(next, 'drain', drainWaitMs + stopMaxMs);
  }

  #abortReplacing(reason: string): void {
    if (this.#replacing.length > 0) {
      this.#deps.logger.error('the other processes are not replaced: send SIGHUP again when this is corrected', {
        reason,
      });
    }
    this.#replacing = [];
    this.#isReplaceRequested = false;
  }

  #restartLater(
    child: SupervisedProcess,
    previousState: SupervisedProcess['state'],
    { message: reason }: ClusterError,
  ): void {
    const { clock, logger } = this.#deps;
    if (previousState === 'starting') this.#abortReplacing(reason);
    else if (clock.now() - child.readyAt > backoff.backoffMaxMs) child.failures = 0;
    const pauseMs = retryDelayMs(backoff, child.failures);
    child.failures += 1;
    logger.error('a process has ended, and starts again', { process: child.number, reason, pauseMs });
    this.#setState(child, 'waiting');
    child.cancelTimer = clock.setTimer(after(clock.now(), pauseMs), () => this.#start(child));
  }

  #start(child: SupervisedProcess): void {
    this.#setState(child, 'starting');
    this.#killAfter(child, startMaxMs);
    this.#deps.start(
      child.number,
      this.#processes.map(({ address }) => address).filter((address) => address !== ''),
    );
  }

  #leave(child: SupervisedProcess, command: ProcessCommand, limitMs: number): void {
    this.#setState(child, 'leaving');
    this.#killAfter(child, limitMs);
    this.#deps.send(child.number, command);
  }

  #killAfter(child: SupervisedProcess, limitMs: number): void {
    const { clock, logger, send } = this.#deps;
    child.cancelTimer = clock.setTimer(after(clock.now(), limitMs), () => {
      logger.error('a process takes too long, and is killed', { process: child.number, state: child.state, limitMs });
      send(child.number, 'kill');
    });
  }

  #setState(child: SupervisedProcess, state: SupervisedProcess['state']): void {
    child.cancelTimer?.();
    child.state = state;
  }

  #endIfDown(): void {
    if (this.#phase === 'ended' || this.#processes.some(({ state }) => state !== 'down')) return;
    this.#phase = 'ended';
    this.#deps.onEnd(this.#error);
  }

  #find(number: number): SupervisedProcess {
    const one = this.#processes[number - 1];
    if (one === undefined) throw new ClusterError('internal', `there is no process ${number}`);
    return one;
  }
}

function stoppedBySignal(number: number): ClusterError {
  return new ClusterError('stopped', `process ${number} was stopped by a signal`);
}
