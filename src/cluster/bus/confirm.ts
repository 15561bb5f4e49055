/**
 * Implements `publishConfirmed`, which publishes an event and reports which nodes have confirmed it at the requested
 * level: `written`, `delivered` or `handled`. The event travels to other nodes on *lanes*, the channels that carry
 * events to a peer, and a *copy* is the event on one lane. A *group* is a set of subscriptions of which only one gets
 * each event. The `wheel…` fields belong to the timer wheel that enforces the deadlines.
 *
 * At the level `handled`, a `Barrier` waits for the handlers on this node. It is a countdown latch with one count for
 * each running handler, and one initial count that keeps it from opening while the event is still being handed out.
 */
import { onAbort } from '../../base/abort-listener.ts';
import { after, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { TimerWheel, WheelEntry } from '../../base/time/timer-wheel.ts';
import type { ConfirmLevel, ConfirmReport, PublishOptions, Receipt } from './api.ts';
import { Barrier } from './barrier.ts';
import type { ChooseBypassed } from './bypass.ts';
import type { ObservedPublish, PublishObserver } from './dispatcher.ts';
import type { ConfirmOutcome, ConfirmListener, EventCopy } from './outlet.ts';
import type { Publisher } from './publisher.ts';
import { createUnconfirmedError } from './unconfirmed.ts';

export interface ConfirmDeps {
  readonly clock: Clock;
  readonly deadlines: TimerWheel;
  readonly self: string;
  /** Returns why the bus has stopped, or `undefined` while it runs. */
  readonly findStopReason: () => string | undefined;
}

/** An event whose publisher waits for a confirmation. */
export interface ConfirmedEvent {
  readonly topic: string;
  readonly value: unknown;
  readonly options: PublishOptions;
  readonly level: ConfirmLevel;
  /** If `undefined`, the caller ends the wait itself. */
  readonly timeoutMs: number | undefined;
  /** True if the caller limits the number of its unconfirmed events. */
  readonly isPaced?: boolean;
  /** Selects the groups and subscriptions that the bus must skip, because the caller delivers the event to them itself. */
  readonly choose?: ChooseBypassed;
}

/** Gets the report of an event once. `isConfirmed` is true if all its subscribers have reached the level. */
export type OnReport = (report: ConfirmReport, isConfirmed: boolean) => void;

/** A confirmation in progress. `onDeadline` ends it with what is known so far. */
export interface PendingConfirmation {
  onDeadline(): void;
}

type ConfirmedPublisher = Pick<Publisher, 'tryLocalOnly' | 'startConfirmed'>;

/** Publishes, and resolves when the event is confirmed. Every other outcome becomes a rejection. */
export function publishConfirmed(
  publisher: ConfirmedPublisher,
  deps: ConfirmDeps,
  event: ConfirmedEvent,
  signal: AbortSignal | undefined,
): Promise<ConfirmReport> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted === true) throw ClusterError.from(signal.reason, 'cancelled');
    let pending: PendingConfirmation | undefined;
    const unlisten =
      signal &&
      onAbort(signal, (error) => {
        reject(error);
        pending?.onDeadline();
      });
    try {
      pending = startConfirmation(publisher, deps, event, (report, isConfirmed) => {
        unlisten?.();
        if (isConfirmed) resolve(report);
        else reject(createUnconfirmedError(event.topic, report, deps.findStopReason()));
      });
    } finally {
      if (pending === undefined) unlisten?.();
    }
  });
}

/** Publishes, and resolves with the report whether or not the event is confirmed. */
export function publishReported(
  publisher: ConfirmedPublisher,
  deps: ConfirmDeps,
  event: ConfirmedEvent,
): Promise<ConfirmReport> {
  return new Promise((resolve) => {
    startConfirmation(publisher, deps, event, resolve);
  });
}

/** Publishes, and calls `onReport` when all nodes have confirmed or failed, or at the deadline. That may be immediately. */
export function startConfirmation(
  publisher: ConfirmedPublisher,
  deps: ConfirmDeps,
  event: ConfirmedEvent,
  onReport: OnReport,
): PendingConfirmation {
  const { topic, value, options, level, timeoutMs, choose } = event;
  const { clock, deadlines, self } = deps;
  const localHandlers = level === 'handled' ? new Barrier(event.isPaced) : undefined;
  // Fast path: `tryLocalOnly` returns `undefined`, without publishing, if the event needs groups or other nodes.
  const receipt = choose === undefined ? publisher.tryLocalOnly(topic, value, options, localHandlers) : undefined;
  if (receipt !== undefined) {
    const local = new LocalConfirmation(deps, receipt, localHandlers, onReport);
    local.begin(timeoutMs);
    return local;
  }
  const confirmation = new Confirmation(self, level, localHandlers, choose);
  confirmation.begin(publisher.startConfirmed(topic, value, options, confirmation));
  if (timeoutMs !== undefined) deadlines.set(confirmation, after(clock.now(), timeoutMs));
  confirmation.whenDone((report, isConfirmed) => {
    deadlines.cancel(confirmation);
    onReport(report, isConfirmed);
  });
  return confirmation;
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
  /** `undefined` once it has been called. */
  #onReport: OnReport | undefined;

  constructor(deps: ConfirmDeps, receipt: Receipt, done: Barrier | undefined, onReport: OnReport) {
    this.#deps = deps;
    this.#receipt = receipt;
    this.#localHandlers = done;
    this.#onReport = onReport;
  }

  begin(timeoutMs: number | undefined): void {
    const localHandlers = this.#localHandlers;
    if (localHandlers === undefined) {
      this.#report(noMissing, this.#receipt.local > 0);
      return;
    }
    localHandlers.settle(true);
    // The initial count is now released, so the barrier is still closed only if a handler has not finished.
    if (!localHandlers.isOpen && timeoutMs !== undefined) {
      this.#deps.deadlines.set(this, after(this.#deps.clock.now(), timeoutMs));
    }
    localHandlers.whenOpen(() => {
      const outcome = barrierToOutcome(localHandlers);
      if (outcome === 'confirmed' || outcome === 'unwanted') this.#report(noMissing, outcome === 'confirmed');
      else this.#report([toMissing(this.#deps.self, outcome)], false);
    });
  }

  onDeadline(): void {
    this.#report([{ node: this.#deps.self, why: 'deadline' }], false);
  }

  #report(missing: ConfirmReport['missing'], hasConfirmed: boolean): void {
    const onReport = this.#onReport;
    if (onReport === undefined) return;
    this.#onReport = undefined;
    this.#deps.deadlines.cancel(this);
    const { local, dropped } = this.#receipt;
    const confirmed = hasConfirmed ? [this.#deps.self] : [];
    const report = { local, nodes: 0, groups: 0, dropped, confirmed, missing, resent: false };
    const unsendable = this.#localHandlers?.unsendable;
    onReport(unsendable ? { ...report, unsendable } : report, hasConfirmed || this.#localHandlers === undefined);
  }
}

/**
 * Tracks one confirmed publish. `startConfirmation` sends the event, passes the result to `begin`, and gets the report
 * through `whenDone`. The lanes report the outcome of each copy of the event to `settle`.
 *
 * A node may get several copies, on several lanes, and has confirmed only when all of them are confirmed. If a copy was
 * certainly not handled, its groups choose another member, which adds new copies and makes up for it. The report is produced exactly once:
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
  #failuresByNode: Map<string, FailedOutcome | 'deadline'> | undefined;
  /** Nodes that certainly did not handle their copy, and so are excluded when a group chooses again. */
  #excludedNodes: Set<string> | undefined;
  /** Callbacks that notify the lanes when nobody is waiting any more, so that they release the event. */
  readonly #releases: (() => void)[] = [];
  /** Outcomes that arrived before `begin`. */
  #earlyOutcomes: (readonly [EventCopy, ConfirmOutcome])[] | undefined;
  /** Number of copies that the receipt counts as dropped, and that other group members have made up for. */
  #replacedCount = 0;
  #resent = false;
  #hasEnded = false;
  #onDone: OnReport | undefined;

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

  get isPaced(): boolean {
    return this.done?.isPaced === true;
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
    // If no local subscription was offered the event, its barrier has nothing to wait for or to report.
    if (receipt.local > 0 || receipt.dropped > refused.length) this.#trackLocal(this.done, receipt.local > 0);
    this.#replacedCount = this.#trackCopies(accepted, refused);
    for (const [copy, outcome] of early) this.#recordOutcome(copy, outcome);
  }

  /** Calls `run` once with the report: when all outcomes are known, or at the deadline. */
  whenDone(run: OnReport): void {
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
    // Only the level `handled` needs a subscriber. The weaker ones are about the nodes that have subscribed.
    const isConfirmed =
      missing.length === 0 && sendResult.lostGroups === 0 && (confirmed.length > 0 || this.level !== 'handled');
    const report = { local, nodes, groups, dropped: dropped - this.#replacedCount, confirmed, missing, resent };
    const unsendable = sendResult.unsendable ?? this.done?.unsendable;
    run(isConfirmed || unsendable === undefined ? report : { ...report, unsendable }, isConfirmed);
  }

  #outcome(): Pick<ConfirmReport, 'confirmed' | 'missing' | 'resent'> {
    const resent = this.#resent;
    if (this.#pendingNodes.length === 0 && this.#failuresByNode === undefined && this.#confirmedNodes.length === 1) {
      // Fast path for the common case, in which the only recipient has confirmed.
      return { confirmed: this.#confirmedNodes, missing: noMissing, resent };
    }
    const reasonsByNode = (this.#failuresByNode ??= new Map());
    for (const node of this.#pendingNodes) if (!reasonsByNode.has(node)) reasonsByNode.set(node, 'deadline');
    const missing = Array.from(reasonsByNode, ([node, reason]) => toMissing(node, reason));
    const confirmed = [...new Set(this.#confirmedNodes)].filter((node) => !reasonsByNode.has(node)).toSorted();
    return { confirmed, missing, resent };
  }

  /** Returns the number of refused copies that other group members have made up for. */
  #trackCopies(accepted: readonly EventCopy[], refused: readonly EventCopy[]): number {
    for (const { node } of accepted) this.#pendingNodes.push(node);
    let replacedCount = 0;
    for (const copy of refused) if (this.#replaceOrFail(copy, 'dropped')) replacedCount += 1;
    return replacedCount;
  }

  /**
   * Tracks the subscriptions of this node. At the level `handled`, it confirms when the barrier of its handlers opens. At
   * the other levels there is no barrier, and it confirms immediately if one of them has accepted the event.
   */
  #trackLocal(localHandlers: Barrier | undefined, isAccepted: boolean): void {
    if (localHandlers === undefined) {
      if (isAccepted) this.#confirmedNodes.push(this.#self);
      return;
    }
    this.#pendingNodes.push(this.#self);
    const copy = { node: this.#self, won: noGroups };
    localHandlers.whenOpen(() => this.#recordOutcome(copy, barrierToOutcome(localHandlers)));
    localHandlers.settle(true);
  }

  #recordOutcome(copy: EventCopy, outcome: ConfirmOutcome): void {
    // After the deadline nobody waits, and no other member is chosen.
    if (this.#hasEnded || !this.#pendingNodes.includes(copy.node)) return;
    if (outcome === 'confirmed') this.#confirmedNodes.push(copy.node);
    else if (outcome !== 'unwanted') this.#replaceOrFail(copy, outcome);
    // The copy stays pending until here, so that a replacement which finishes immediately cannot end the wait early.
    this.#pendingNodes.splice(this.#pendingNodes.indexOf(copy.node), 1);
    if (this.#pendingNodes.length === 0) this.#end();
  }

  /** Handles a failed copy. Returns true if other group members make up for it, and otherwise records the failure. */
  #replaceOrFail(copy: EventCopy, outcome: FailedOutcome): boolean {
    // No handler has seen such a copy. Each group that relied on this node can therefore choose a member elsewhere,
    // without the risk of handling the event twice.
    const isUnseen = outcome === 'unsent' || outcome === 'refused' || outcome === 'dropped';
    // A node refuses an event only if it has no subscription for it at all.
    const isReplaced =
      isUnseen &&
      this.#chooseOtherMembers(copy) &&
      (outcome === 'refused' || this.#sendResult?.isOnlyForGroups(copy.node) === true);
    if (!isReplaced) (this.#failuresByNode ??= new Map()).set(copy.node, outcome);
    return isReplaced;
  }

  /** Returns true if the copy was for groups, and each of them has another member. */
  #chooseOtherMembers({ node, won }: EventCopy): boolean {
    const retry = this.#sendResult?.chooseOtherMembers(won, (this.#excludedNodes ??= new Set()).add(node));
    if (retry === undefined) return false;
    this.#trackLocal(retry.done, retry.isLocal);
    this.#trackCopies(retry.sent.accepted, retry.sent.refused);
    return won.length > 0 && retry.groups === won.length;
  }
}

type FailedOutcome = Exclude<ConfirmOutcome, 'confirmed' | 'unwanted'>;

function barrierToOutcome({ failed, hasDropped, isFinal, hasSubscriber }: Barrier): ConfirmOutcome {
  if (failed === 0) return hasSubscriber ? 'confirmed' : 'unwanted';
  if (hasDropped) return 'handler-dropped';
  return isFinal ? 'invalid' : 'handler-failed';
}

function toMissing(node: string, outcome: FailedOutcome | 'deadline'): ConfirmReport['missing'][number] {
  if (outcome === 'invalid') return { node, why: 'handler-failed', isFinal: true };
  if (outcome === 'handler-dropped') return { node, why: 'dropped' };
  return { node, why: outcome === 'unsent' ? 'link-lost' : outcome };
}

const noGroups: readonly string[] = [];

const noMissing: ConfirmReport['missing'] = Object.freeze([]);

const noOutcomes: readonly (readonly [EventCopy, ConfirmOutcome])[] = [];
