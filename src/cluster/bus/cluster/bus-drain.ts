import { after, type Clock, type MonotonicMs } from '../../../base/clock.ts';
import { sleep, waitFor } from '../../../base/time/waiting.ts';
import type { OpenStream } from '../../rpc/serving/call-drain.ts';
import type { BusCore } from '../bus-core.ts';
import type { InLane } from '../lanes/in-lane.ts';
import { Responder } from '../responder.ts';
import { hasOwnLane } from '../subscribe-options.ts';
import type { Subscriber } from '../subscriber.ts';
import type { ClusterOutlet } from './cluster-outlet.ts';

/**
 * Time to wait for a peer's last events after it has confirmed the withdrawal. A peer sends events in a batch at the
 * end of its event loop turn, so they can arrive after the confirmation.
 */
const lateEventsMs = 10;

/**
 * The bus's part in a *drain*, in which a node moves its work to the others before it stops. `withdraw` stops other
 * nodes from sending to the application's subscriptions and responders, each of which is called a *part* here. The
 * getters then show whether their handlers are still running. The subscriptions and responders of scalebus itself
 * continue.
 */
export class BusDrain {
  readonly #core: BusCore;
  readonly #outlet: ClusterOutlet;
  readonly #clock: Clock;
  /** The subscriptions and responders that `withdraw` has withdrawn. */
  #subscribers: readonly Subscriber[] = [];
  #responders: readonly Responder[] = [];
  /**
   * For each part that was busy at the withdrawal, the value that `countEnded` reaches when the work it had then is
   * done.
   */
  #completionTargets: readonly { readonly part: Subscriber | Responder; readonly count: number }[] = [];

  /** `onProgress` is called whenever an application handler finishes. */
  constructor(core: BusCore, outlet: ClusterOutlet, clock: Clock, onProgress: () => void) {
    this.#core = core;
    this.#outlet = outlet;
    this.#clock = clock;
    core.listenProgress(onProgress);
  }

  /**
   * Makes other nodes stop sending, and makes groups prefer their members on other nodes. Events in transit are still
   * accepted.
   */
  async withdraw(timeoutMs: number): Promise<void> {
    this.#subscribers = this.#core.subscribers().filter((part) => belongsToApplication(part) && shouldWithdraw(part));
    this.#responders = this.#core.requests.responders().filter(belongsToApplication);
    const parts = [...this.#subscribers, ...this.#responders];
    for (const part of this.#subscribers) this.#outlet.withdrawPart(part, 'events');
    for (const part of this.#responders) this.#outlet.withdrawPart(part, 'requests');
    for (const part of parts) part.leave();
    const needsNoPeerWait = parts.length === 0 || this.#outlet.peers().length === 0;
    // If a peer has not confirmed in time, it may still send events and expect them to be handled. The subscriptions
    // then keep accepting events from peers until the bus stops.
    if (needsNoPeerWait || (await this.#awaitPeers(timeoutMs))) this.#closeToPeers();
    this.#completionTargets = this.#listBusy().map((part) => ({ part, count: countEnded(part) + countRunning(part) }));
  }

  /**
   * Waits until the peers know of the withdrawal, and for their last events. Returns false if a peer may still send
   * more.
   */
  async #awaitPeers(timeoutMs: number): Promise<boolean> {
    const deadline = after(this.#clock.now(), timeoutMs);
    const havePeersConfirmed = await waitFor(this.#clock, timeoutMs, (done) => this.#outlet.whenKnown(done));
    await sleep(this.#clock, Math.min(lateEventsMs, timeoutMs));
    await deliverArrived(this.#outlet, this.#clock, deadline);
    return havePeersConfirmed;
  }

  /**
   * Restricts the withdrawn subscriptions to events from this node. The withdrawal alone is not enough: peers still
   * send any topic that a built-in subscription needs, and the event would be delivered to every matching subscription
   * here.
   */
  #closeToPeers(): void {
    for (const part of this.#subscribers) {
      const { group } = part.options;
      // Group members, and subscriptions with a dedicated channel from each peer (`overflow: 'block'`), get only the
      // events that a peer addresses to them, so they need no restriction.
      if (group === undefined && !hasOwnLane(part.options) && !part.stopped) this.#core.delivery.keepLocal(part);
    }
  }

  /** True while a subscription or responder is still working on the events that it had at the withdrawal. */
  get hasEarlierWork(): boolean {
    return this.#completionTargets.some(({ part, count }) => countEnded(part) < count && countRunning(part) > 0);
  }

  /** True if any application handler is running. */
  get isBusy(): boolean {
    return this.#listBusy().length > 0;
  }

  /**
   * Lists the async iterables that the application's responders are sending. Like streaming calls they may never end,
   * so they do not count as running handlers.
   */
  listStreams(): readonly OpenStream[] {
    return this.#listApplicationParts().flatMap((part) => (part instanceof Responder ? Array.from(part.streams) : []));
  }

  #listBusy(): readonly (Subscriber | Responder)[] {
    return this.#listApplicationParts().filter((part) => countRunning(part) > 0);
  }

  #listApplicationParts(): readonly (Subscriber | Responder)[] {
    const all = [...this.#core.subscribers(), ...this.#core.requests.responders()];
    // A subscription that was stopped meanwhile may still run a handler.
    return [...new Set([...this.#subscribers, ...this.#responders, ...all.filter(belongsToApplication)])];
  }
}

/**
 * Waits until all events that have arrived from peers are delivered. A *lane*, the channel from a peer, defers events
 * to later turns of the event loop when it is busy, so a peer's confirmation can be processed before its earlier
 * events. At the deadline, the rest is delivered immediately.
 */
export async function deliverArrived(outlet: ClusterOutlet, clock: Clock, deadline: MonotonicMs): Promise<void> {
  const listLanesWithDeferred = (): readonly InLane[] =>
    outlet.peers().flatMap(({ inLanes }) => [...inLanes.values()].filter(({ hasDeferred }) => hasDeferred));
  while (listLanesWithDeferred().length > 0 && clock.now() < deadline) await sleep(clock, lateEventsMs);
  for (const lane of listLanesWithDeferred()) lane.deliverDeferred();
}

function belongsToApplication({ options }: Subscriber | Responder): boolean {
  return options.isBuiltIn !== true;
}

/**
 * Ungrouped Observables (only Observables have `onEnd`) are not withdrawn. They have no handler to wait for, and a
 * running handler may be waiting for their next event.
 */
function shouldWithdraw({ options, onEnd }: Subscriber): boolean {
  return onEnd === undefined || options.group !== undefined;
}

function countStreams(part: Subscriber | Responder): number {
  return part instanceof Responder ? part.streams.size : 0;
}

function countRunning(part: Subscriber | Responder): number {
  return part.inFlight - countStreams(part);
}

/** Counts finished work. An open response stream counts as finished, because the drain does not wait for it. */
function countEnded(part: Subscriber | Responder): number {
  return part.handled + part.failed + part.dropped + countStreams(part);
}
