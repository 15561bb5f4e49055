/**
 * Implements `publishConfirmed`, which publishes an event and reports which nodes have confirmed it at the requested
 * level: `written`, `delivered` or `handled`. The event travels to other nodes on *lanes*, the channels that carry
 * events to a peer, and a *copy* is the event on one lane. A *group* is a set of subscriptions of which only one gets
 * each event. The `wheel…` fields belong to the timer wheel that enforces the deadlines.
 *
 * At the level `handled`, a `Barrier` waits for the handlers on this node. It is a countdown latch with one count for
 * each running handler, and one initial count that keeps it from opening while the event is still being handed out.
 */
import { after, type Clock } from '../../base/clock.ts';
import type { TimerWheel, WheelEntry } from '../../base/time/timer-wheel.ts';
import type { ConfirmLevel, ConfirmOptions, ConfirmReport, Receipt } from './api.ts';
import { Barrier } from './barrier.ts';
import type { ChooseBypassed } from './bypass.ts';
import type { ObservedPublish, PublishObserver } from './dispatcher.ts';
import type { ConfirmOutcome, ConfirmListener, EventCopy } from './outlet.ts';
import { checkConfirmOptions } from './publish-options.ts';
import type { Publisher } from './publisher.ts';

export interface ConfirmDeps {
  readonly clock: Clock;
  readonly deadlines: TimerWheel;
  readonly self: string;
}

/**
 * Publishes and waits until all nodes have confirmed, or until the deadline. Every error becomes a rejection.
 *
 * Only internal callers pass `choose`. It selects the groups and subscriptions that the bus must skip, because the
 * caller delivers the event to them itself.
 */
export function publishConfirmed(
  publisher: Pick<Publisher, 'tryLocalOnly' | 'startConfirmed'>,
  deps: ConfirmDeps,
  { topic, value, choose }: { readonly topic: string; readonly value: unknown; readonly choose?: ChooseBypassed },
  options: ConfirmOptions,
): Promise<ConfirmReport> {
  return new Promise((resolve) => {
    checkConfirmOptions(options);
    const { clock, deadlines, self } = deps;
    const { level = 'delivered', timeoutMs = 5000 } = options;
    const localHandlers = level === 'handled' ? new Barrier() : undefined;
    // Fast path: `tryLocalOnly` returns `undefined`, without publishing, if the event needs groups or other nodes.
    const receipt = choose === undefined ? publisher.tryLocalOnly(topic, value, options, localHandlers) : undefined;
    if (receipt !== undefined) {
      new LocalConfirmation(deps, receipt, localHandlers, resolve).begin(timeoutMs);
      return;
    }
    const confirmation = new Confirmation(self, level, localHandlers, choose);
    confirmation.begin(publisher.startConfirmed(topic, value, options, confirmation));
    deadlines.set(confirmation, after(clock.now(), timeoutMs));
    confirmation.whenDone((report) => {
      deadlines.cancel(confirmation);
      resolve(report);
    });
  });
}

/**
 * A confirmed publish that reaches only ungrouped subscriptions of this node. This is a smaller variant of
 * `Confirmation`, because thousands can wait for a single write of a stream.
 */
class LocalConfirmation implements WheelEntry {
  wheelNext: WheelEntry | undefined;
  wheelPrevious: WheelEntry | undefined;
  wheelSlot = -1;
  wheelTick = 0;
  readonly #deps: ConfirmDeps;
  readonly #receipt: Receipt;
  readonly #localHandlers: Barrier | undefined;
  readonly #resolve: (report: ConfirmReport) => void;

  constructor(
    deps: ConfirmDeps,
    receipt: Receipt,
    done: Barrier | undefined,
    resolve: (report: ConfirmReport) => void,
  ) {
    this.#deps = deps;
    this.#receipt = receipt;
    this.#localHandlers = done;
    this.#resolve = resolve;
  }

  begin(timeoutMs: number): void {
    const localHandlers = this.#localHandlers;
    if (localHandlers === undefined || this.#receipt.local === 0) {
      this.#report(noMissing);
      return;
    }
    localHandlers.settle(true);
    // The initial count is now released, so the barrier is still closed only if a handler has not finished.
    if (!localHandlers.isOpen) this.#deps.deadlines.set(this, after(this.#deps.clock.now(), timeoutMs));
    localHandlers.whenOpen(() => this.#end(localHandlers));
  }

  onDeadline(): void {
    this.#report([{ node: this.#deps.self, why: 'deadline' }]);
  }

  /** If the deadline has passed, the promise is already resolved and ignores this report. */
  #end({ failed, isFinal, hasDropped }: Barrier): void {
    const { deadlines, self } = this.#deps;
    deadlines.cancel(this);
    if (failed === 0) {
      this.#report(noMissing);
      return;
    }
    // `isFinal` tells the caller that a retry would fail in the same way. That is not so if a full queue dropped the
    // event.
    this.#report([{ node: self, why: 'handler-failed', ...(isFinal && !hasDropped && { isFinal }) }]);
  }

  #report(missing: ConfirmReport['missing']): void {
    const { local, dropped } = this.#receipt;
    const confirmed = local > 0 && missing.length === 0 ? [this.#deps.self] : [];
    this.#resolve({ local, nodes: 0, groups: 0, dropped, confirmed, missing, resent: false });
  }
}

/**
 * Tracks one confirmed publish. `publishConfirmed` sends the event, passes the result to `begin`, and gets the report
 * through `whenDone`. The lanes report the outcome of each copy of the event to `settle`.
 *
 * A node may get several copies, on several lanes, and has confirmed only when all of them are confirmed. If a copy was
 * certainly not handled, its groups choose another member, which adds new copies. The report is produced exactly once:
 * when no copy is pending, or at the deadline.
 */
class Confirmation implements PublishObserver, ConfirmListener, WheelEntry {
  readonly level: ConfirmLevel;
  /** Opens when the local handlers are done. Set only for the level `handled`. */
  readonly done: Barrier | undefined;
  readonly choose: ChooseBypassed | undefined;
  wheelNext: WheelEntry | undefined;
  wheelPrevious: WheelEntry | undefined;
  wheelSlot = -1;
  wheelTick = 0;
  readonly #self: string;
  /** The result of sending. `undefined` until `begin`. */
  #sendResult: ObservedPublish | undefined;
  /** The target node of each copy that has no outcome yet. */
  readonly #pendingNodes: string[] = [];
  readonly #confirmedNodes: string[] = [];
  /** The latest failure of each node that had one. */
  #failuresByNode: Map<string, ConfirmReport['missing'][number]['why'] | 'invalid'> | undefined;
  /** Nodes that certainly did not handle their copy, and so are excluded when a group chooses again. */
  #excludedNodes: Set<string> | undefined;
  /** Callbacks that notify the lanes when nobody is waiting any more, so that they release the event. */
  readonly #releases: (() => void)[] = [];
  /** Outcomes that arrived before `begin`. */
  #earlyOutcomes: (readonly [EventCopy, ConfirmOutcome])[] | undefined;
  #resent = false;
  #hasEnded = false;
  #onDone: ((report: ConfirmReport) => void) | undefined;

  constructor(
    self: string,
    level: ConfirmLevel,
    localHandlers: Barrier | undefined,
    choose: ChooseBypassed | undefined,
  ) {
    this.choose = choose;
    this.#self = self;
    this.level = level;
    this.done = localHandlers;
  }

  get confirmListener(): ConfirmListener {
    return this;
  }

  settle(copy: EventCopy, outcome: ConfirmOutcome): void {
    if (this.#sendResult === undefined) (this.#earlyOutcomes ??= []).push([copy, outcome]);
    else this.#recordOutcome(copy, outcome);
  }

  resent(): void {
    this.#resent = true;
  }

  whenOver(run: () => void): void {
    if (this.#hasEnded) run();
    else this.#releases.push(run);
  }

  onDeadline(): void {
    this.#end();
  }

  /** Takes the result of sending, and processes the outcomes that arrived earlier. */
  begin(sendResult: ObservedPublish): void {
    const { accepted, refused, receipt } = sendResult;
    const early = this.#earlyOutcomes ?? noOutcomes;
    this.#earlyOutcomes = undefined;
    this.#sendResult = sendResult;
    if (receipt.local > 0) this.#trackLocal(this.done);
    this.#trackCopies(accepted, refused);
    for (const [copy, outcome] of early) this.#recordOutcome(copy, outcome);
  }

  /** Calls `run` once with the report: when all outcomes are known, or at the deadline. */
  whenDone(run: (report: ConfirmReport) => void): void {
    this.#onDone = run;
    if (this.#pendingNodes.length === 0) this.#end();
  }

  /** Produces the report. Copies without an outcome count as having missed the deadline. */
  #end(): void {
    const run = this.#onDone;
    const sendResult = this.#sendResult;
    if (run === undefined || sendResult === undefined) return;
    this.#onDone = undefined;
    this.#hasEnded = true;
    for (const release of this.#releases) release();
    this.#releases.length = 0;
    const { local, nodes, groups, dropped } = sendResult.receipt;
    const { confirmed, missing, resent } = this.#outcome();
    run({ local, nodes, groups, dropped, confirmed, missing, resent });
  }

  #outcome(): Pick<ConfirmReport, 'confirmed' | 'missing' | 'resent'> {
    const resent = this.#resent;
    if (this.#pendingNodes.length === 0 && this.#failuresByNode === undefined && this.#confirmedNodes.length === 1) {
      // Fast path for the common case, in which the only recipient has confirmed.
      return { confirmed: this.#confirmedNodes, missing: noMissing, resent };
    }
    const reasonsByNode = (this.#failuresByNode ??= new Map());
    for (const node of this.#pendingNodes) if (!reasonsByNode.has(node)) reasonsByNode.set(node, 'deadline');
    const missing = Array.from(reasonsByNode, ([node, reason]) =>
      reason === 'invalid' ? ({ node, why: 'handler-failed', isFinal: true } as const) : { node, why: reason },
    );
    const confirmed = [...new Set(this.#confirmedNodes)].filter((node) => !reasonsByNode.has(node)).toSorted();
    return { confirmed, missing, resent };
  }

  #trackCopies(accepted: readonly EventCopy[], refused: readonly EventCopy[]): void {
    for (const { node } of accepted) this.#pendingNodes.push(node);
    for (const copy of refused) this.#recordFailure(copy, 'dropped');
  }

  /**
   * Records that a local subscription got the event. At the level `handled`, this node confirms when the barrier of its
   * handlers opens. At the other levels there is no barrier, and it confirms immediately.
   */
  #trackLocal(localHandlers: Barrier | undefined): void {
    if (localHandlers === undefined) {
      this.#confirmedNodes.push(this.#self);
      return;
    }
    this.#pendingNodes.push(this.#self);
    const copy = { node: this.#self, won: noGroups };
    localHandlers.whenOpen(() => {
      // `invalid` means that the same event would fail again, and `handler-dropped` that a subscription dropped it.
      const errorOutcome = localHandlers.isFinal ? 'invalid' : 'handler-failed';
      const failure = localHandlers.hasDropped ? 'handler-dropped' : errorOutcome;
      this.#recordOutcome(copy, localHandlers.failed > 0 ? failure : 'confirmed');
    });
    localHandlers.settle(true);
  }

  #recordOutcome(copy: EventCopy, outcome: ConfirmOutcome): void {
    // After the deadline nobody waits, and no other member is chosen.
    const index = this.#hasEnded ? -1 : this.#pendingNodes.indexOf(copy.node);
    if (index < 0) return;
    this.#pendingNodes.splice(index, 1);
    if (outcome === 'confirmed') this.#confirmedNodes.push(copy.node);
    else this.#recordFailure(copy, outcome);
    if (this.#pendingNodes.length === 0) this.#end();
  }

  #recordFailure(copy: EventCopy, outcome: Exclude<ConfirmOutcome, 'confirmed'>): void {
    // If a subscription with a full queue dropped the event, the public API reports `handler-failed`. Internal callers,
    // which are recognized by passing `choose`, get the more precise `dropped`.
    const dropped = this.choose === undefined ? 'handler-failed' : 'dropped';
    const why = outcome === 'handler-dropped' ? dropped : outcome;
    (this.#failuresByNode ??= new Map()).set(copy.node, why === 'unsent' ? 'link-lost' : why);
    if (outcome !== 'unsent' && outcome !== 'refused' && outcome !== 'dropped') return;
    // No handler has seen this copy. Each group that relied on this node can therefore choose a member elsewhere,
    // without the risk of handling the event twice.
    const excludedNodes = (this.#excludedNodes ??= new Set()).add(copy.node);
    const retry = this.#sendResult?.chooseOtherMembers(copy.won, excludedNodes);
    if (retry === undefined) return;
    if (retry.isLocal) this.#trackLocal(retry.done);
    this.#trackCopies(retry.sent.accepted, retry.sent.refused);
  }
}

const noGroups: readonly string[] = [];

const noMissing: ConfirmReport['missing'] = Object.freeze([]);

const noOutcomes: readonly (readonly [EventCopy, ConfirmOutcome])[] = [];
