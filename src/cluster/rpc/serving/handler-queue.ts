import { isSystemService } from '../../access/system-names.js';
import { ClientScheduler } from '../../link/client-scheduler.js';
import type { TurnClock } from '../turn-clock.js';
import type { ServedCall } from './served-call.js';
import type { ServingContext } from './serving-context.js';

/**
 * Calls are queued once the node has handled calls for this long without a break. Thousands of cheap calls stay below
 * it.
 */
const busyMsMax = 100;
/**
 * Scheduler cost of one call. It is 0 so that only time ends a slice: with a limit on their number, cheap calls could
 * arrive faster than they leave the queue.
 */
const callCost = 0;

/**
 * Runs the program's handlers in time slices once calls arrive faster than they complete. One socket read can bring
 * seconds of handler work, which would block gossip, Raft and leases. The methods are served round-robin. Queued calls
 * count towards the node's limit on concurrently served calls (`servedMax`).
 */
export class HandlerQueue {
  readonly #cachedClock: TurnClock;
  readonly #scheduler: ClientScheduler;
  #size = 0;

  constructor({ clock, cachedClock: turn }: ServingContext) {
    this.#cachedClock = turn;
    this.#scheduler = new ClientScheduler(clock);
  }

  get size(): number {
    return this.#size;
  }

  /**
   * Starts a request-response call, now or later. Built-in services are never queued: they carry replication, and rely
   * on the order of a link.
   */
  start(call: ServedCall, input: unknown): void {
    // Start immediately unless the node has been busy for too long, or the call would overtake queued ones.
    if ((this.#size === 0 && this.#cachedClock.runMs < busyMsMax) || isSystemService(call.service)) {
      return call.start(input);
    }
    // The call stores its input until `startQueued` runs the handler.
    call.enqueue(input);
    this.#size += 1;
    this.#schedule(call);
  }

  #schedule(call: ServedCall): void {
    const work = {
      isDone: false,
      step: (): number => {
        work.isDone = true;
        this.#size -= 1;
        call.startQueued();
        return callCost;
      },
    };
    this.#scheduler.run(`${call.service}.${call.method}`, work);
  }
}
