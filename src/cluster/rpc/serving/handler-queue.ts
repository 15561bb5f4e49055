import { after, type Clock } from '../../../base/clock.ts';
import { endTurnWith } from '../../../base/time/slices.ts';
import { isSystemService } from '../../access/system-names.ts';
import { ClientScheduler } from '../../link/client-scheduler.ts';
import type { SocketReads } from '../../link/socket-reads.ts';
import type { TurnClock } from '../../../base/time/turn-clock.ts';
import type { ServedCall, ServingContext } from './served-call.ts';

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
/** A link that never becomes quiet holds its calls for at most this long, and this fraction of the first one's timeout. */
const holdMsMax = 100;
const holdFractionMax = 0.1;
/**
 * A backlog of this size may have filled the TCP receive window. Its rest is then still at the sender, and arrives one
 * round trip after the read. `roundTripMs` allows for that in a local network.
 */
const receiveWindowBytesMin = 48 * 1024;
const roundTripMs = 5;

/** A held call, or the function that starts a one-way call behind it. */
type Held = ServedCall | (() => void);

/**
 * Decides when the program's handlers start for the calls of other nodes. Most start immediately. The others wait, and
 * meanwhile count towards the node's limit on concurrently served calls (`servedMax`):
 *
 * - Request-response calls that arrive faster than they complete run in time slices, round-robin among the methods. One
 *   socket read can bring seconds of handler work, which would block gossip, Raft and leases.
 * - A call that may have expired in the socket while the event loop was blocked is *held* until the rest of its link's
 *   bytes are read. If its caller has given up, these include the CANCEL frame, so no clocks need to be compared.
 * - A one-way call waits only behind held calls of its link, to keep their order. It does not count towards the limit
 *   and cannot expire, because its caller would not learn of that.
 *
 * Calls of built-in services never wait: they carry replication, and rely on the order of a link.
 */
export class HandlerQueue {
  readonly #clock: Clock;
  readonly #cachedClock: TurnClock;
  readonly #scheduler: ClientScheduler;
  /** The held calls of each link. Later calls of the link join them, because they may be part of the same backlog. */
  readonly #held = new Map<SocketReads, Held[]>();
  #size = 0;
  /** Number of the waiting calls that are in the scheduler. */
  #scheduledCount = 0;

  constructor({ clock, cachedClock }: ServingContext) {
    this.#clock = clock;
    this.#cachedClock = cachedClock;
    this.#scheduler = new ClientScheduler(clock);
  }

  get size(): number {
    return this.#size;
  }

  /** Starts a request-response or streaming call, now or later. `reads` are those of its link. */
  start(call: ServedCall, input: unknown, reads: SocketReads | undefined): void {
    const mustHold =
      reads !== undefined && ((this.#size > 0 && this.#held.has(reads)) || this.#mayHaveExpired(call, reads));
    // A call must not overtake queued ones.
    const mustQueue = (this.#size > 0 || this.#cachedClock.runMs >= busyMsMax) && call.stream === undefined;
    if (!(mustHold || mustQueue) || isSystemService(call.service)) {
      call.start(input);
      return;
    }
    // The call stores its input until `startQueued` runs the handler.
    call.enqueue(input);
    this.#size += 1;
    if (mustHold) this.#hold(call, reads);
    else this.#schedule(call);
  }

  /** Starts a one-way call, now or together with the held calls of its link. */
  startOneWay(call: ServedCall, input: unknown, reads: SocketReads | undefined): void {
    const held = this.#size > 0 && reads !== undefined ? this.#held.get(reads) : undefined;
    if (held === undefined || isSystemService(call.service)) call.start(input);
    else held.push(() => call.start(input));
  }

  #mayHaveExpired(call: ServedCall, { previousAt }: SocketReads): boolean {
    const now = call.needsExactTime ? this.#clock.now() : this.#cachedClock.last;
    return now - previousAt >= call.timeoutMs && call.timeoutMs > 0;
  }

  #hold(call: ServedCall, reads: SocketReads): void {
    const earlier = this.#held.get(reads);
    if (earlier !== undefined) {
      earlier.push(call);
      return;
    }
    const held: Held[] = [call];
    this.#held.set(reads, held);
    const untilMs = this.#clock.now() + Math.min(holdMsMax, call.timeoutMs * holdFractionMax);
    this.#whenQuiet(reads, reads.previousBytes, untilMs, () => {
      this.#held.delete(reads);
      this.#release(held);
    });
  }

  /** The calls before a one-way call bypass the scheduler, which could defer them, unless the node is overloaded. */
  #release(held: readonly Held[]): void {
    const lastOneWay = held.findLastIndex((one) => typeof one === 'function');
    const busyAt = this.#clock.now() + busyMsMax;
    for (const [index, one] of held.entries()) {
      if (typeof one === 'function') one();
      else if (index < lastOneWay && this.#scheduledCount === 0 && this.#clock.now() < busyAt) this.#startWaiting(one);
      else this.#schedule(one);
    }
  }

  #startWaiting(call: ServedCall): void {
    this.#size -= 1;
    call.startQueued();
  }

  /** Calls `release` once a link has read all of the backlog that began at `startBytes`, or soon after `untilMs`. */
  #whenQuiet(reads: SocketReads, startBytes: number, untilMs: number, release: () => void): void {
    const clock = this.#clock;
    const { bytes } = reads;
    const check = (): void => {
      if (reads.bytes === bytes || clock.now() >= untilMs) release();
      else this.#whenQuiet(reads, startBytes, untilMs, release);
    };
    // Wait for the end of the next turn, because sockets are read only between the ends of two turns.
    const checkNextTurn = (): void => endTurnWith(clock, () => endTurnWith(clock, check));
    if (bytes - startBytes < receiveWindowBytesMin) checkNextTurn();
    else clock.setTimer(after(clock.now(), roundTripMs), checkNextTurn);
  }

  #schedule(call: ServedCall): void {
    const work = {
      isDone: false,
      step: (): number => {
        work.isDone = true;
        this.#scheduledCount -= 1;
        this.#startWaiting(call);
        return callCost;
      },
    };
    this.#scheduledCount += 1;
    this.#scheduler.run(`${call.service}.${call.method}`, work);
  }
}
