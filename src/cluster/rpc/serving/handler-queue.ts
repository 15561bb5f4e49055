import { isSystemService } from '../../access/system-names.js';
import { ClientScheduler } from '../../link/client-scheduler.js';
import type { TurnClock } from '../turn-clock.js';
import type { ServedCall, ServingContext } from './served-call.js';

/** Calls begin to wait when those of one read have taken this long. Thousands of cheap calls stay below it. */
const runMsMax = 100;
/** Only the time ends a slice. With a limit on their number, cheap calls could arrive faster than they leave the queue. */
const callCost = 0;

/**
 * Runs the handlers of a program in time slices once calls come faster than they end. One read can bring seconds of their work, and gossip, Raft and
 * leases would wait for all of it. The methods take turns. Waiting calls count for `servedMax`.
 */
export class HandlerQueue {
  readonly #turn: TurnClock;
  readonly #scheduler: ClientScheduler;
  #size = 0;

  constructor({ clock, turn }: ServingContext) {
    this.#turn = turn;
    this.#scheduler = new ClientScheduler(clock);
  }

  get size(): number {
    return this.#size;
  }

  /** Starts a call with one answer, now or later. Built-in services never wait: they carry replication, and rely on the order of a link. */
  start(call: ServedCall, input: unknown): void {
    if ((this.#size === 0 && this.#turn.runMs < runMsMax) || isSystemService(call.service)) return call.start(input);
    call.wait(input);
    this.#size += 1;
    this.#schedule(call);
  }

  #schedule(call: ServedCall): void {
    const work = {
      isDone: false,
      step: (): number => {
        work.isDone = true;
        this.#size -= 1;
        call.proceed();
        return callCost;
      },
    };
    this.#scheduler.run(`${call.service}.${call.method}`, work);
  }
}
