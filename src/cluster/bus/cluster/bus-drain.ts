import { after, type Clock, type MonotonicMs } from '../../../base/clock.js';
import { sleep, waitFor } from '../../../base/time/waiting.js';
import type { OpenStream } from '../../rpc/serving/call-drain.js';
import type { BusCore } from '../bus-core.js';
import type { InLane } from '../lanes/in-lane.js';
import { Responder } from '../responder.js';
import { hasOwnLane } from '../subscribe-options.js';
import type { Subscriber } from '../subscriber.js';
import type { ClusterOutlet } from './cluster-outlet.js';

/** Events leave a peer at the end of its turn, so they can follow its answer by this time. */
const stragglersMs = 10;

/** Ends the intake of the program's subscriptions and responders. Built-in ones go on. */
export class BusDrain {
  readonly #core: BusCore;
  readonly #outlet: ClusterOutlet;
  readonly #clock: Clock;
  /** What `withdraw` has withdrawn. */
  #subscribers: readonly Subscriber[] = [];
  #responders: readonly Responder[] = [];
  /** For each busy part: the number of events that it has ended when it has caught up with the withdrawal. */
  #goals: readonly { readonly part: Subscriber | Responder; readonly count: number }[] = [];

  /** `onProgress` is called when a handler of the program has ended. */
  constructor(core: BusCore, outlet: ClusterOutlet, clock: Clock, onProgress: () => void) {
    this.#core = core;
    this.#outlet = outlet;
    this.#clock = clock;
    core.listenProgress(onProgress);
  }

  /** Other nodes send nothing more, and groups prefer their members on other nodes. What is on its way is still taken. */
  async withdraw(timeoutMs: number): Promise<void> {
    this.#subscribers = this.#core.subscribers().filter((part) => isOfProgram(part) && isWithdrawn(part));
    this.#responders = this.#core.requests.responders().filter(isOfProgram);
    const parts = [...this.#subscribers, ...this.#responders];
    for (const part of this.#subscribers) this.#outlet.withdrawPart(part, 'events');
    for (const part of this.#responders) this.#outlet.withdrawPart(part, 'requests');
    for (const part of parts) part.leave();
    const isAlone = parts.length === 0 || this.#outlet.peers().length === 0;
    // A peer that has not heard of the withdrawal still counts on the subscriptions, so they stay open until the bus stops.
    if (isAlone || (await this.#awaitPeers(timeoutMs))) this.#closeToPeers();
    this.#goals = this.#listBusy().map((part) => ({ part, count: countEnded(part) + countRunning(part) }));
  }

  /** Waits until the peers know of the withdrawal, and for their last events. False if a peer may still send more. */
  async #awaitPeers(timeoutMs: number): Promise<boolean> {
    const deadline = after(this.#clock.now(), timeoutMs);
    const isKnown = await waitFor(this.#clock, timeoutMs, (done) => this.#outlet.whenKnown(done));
    await sleep(this.#clock, Math.min(stragglersMs, timeoutMs));
    await deliverArrived(this.#outlet, this.#clock, deadline);
    return isKnown;
  }

  /** Peers go on sending the topics that a built-in subscription wants too. */
  #closeToPeers(): void {
    for (const part of this.#subscribers) {
      const { group } = part.options;
      if (group === undefined && !hasOwnLane(part.options) && !part.stopped) this.#core.delivery.keepLocal(part);
    }
  }

  /** True if a busy part has not ended as many events as it had at the withdrawal. */
  get hasEarly(): boolean {
    return this.#goals.some(({ part, count }) => countEnded(part) < count && countRunning(part) > 0);
  }

  /** True if any handler of the program runs. */
  get isBusy(): boolean {
    return this.#listBusy().length > 0;
  }

  /** The iterators that responders of the program read. Like a streaming call they may never end, so they count as no handler. */
  listStreams(): readonly OpenStream[] {
    return this.#listOwn().flatMap((part) => (part instanceof Responder ? Array.from(part.streams) : []));
  }

  #listBusy(): readonly (Subscriber | Responder)[] {
    return this.#listOwn().filter((part) => countRunning(part) > 0);
  }

  #listOwn(): readonly (Subscriber | Responder)[] {
    const all = [...this.#core.subscribers(), ...this.#core.requests.responders()];
    // A subscription that was stopped meanwhile may still run a handler.
    return [...new Set([...this.#subscribers, ...this.#responders, ...all.filter(isOfProgram)])];
  }
}

/** The answer of a peer overtakes its events that wait in a lane. Waits for them, and delivers at once what is left at the deadline. */
export async function deliverArrived(outlet: ClusterOutlet, clock: Clock, deadline: MonotonicMs): Promise<void> {
  const listHolding = (): readonly InLane[] =>
    outlet.peers().flatMap(({ inLanes }) => [...inLanes.values()].filter(({ isHolding }) => isHolding));
  while (listHolding().length > 0 && clock.now() < deadline) await sleep(clock, stragglersMs);
  for (const lane of listHolding()) lane.deliverHeld();
}

function isOfProgram({ options }: Subscriber | Responder): boolean {
  return options.isBuiltIn !== true;
}

/** An Observable, which alone has `onEnd`, has no handler to wait for, and a running handler may wait for its next event. */
function isWithdrawn({ options, onEnd }: Subscriber): boolean {
  return onEnd === undefined || options.group !== undefined;
}

function countStreams(part: Subscriber | Responder): number {
  return part instanceof Responder ? part.streams.size : 0;
}

function countRunning(part: Subscriber | Responder): number {
  return part.inFlight - countStreams(part);
}

function countEnded(part: Subscriber | Responder): number {
  return part.handled + part.failed + part.dropped + countStreams(part);
}
