import type { ClusterError } from '../../base/errors.ts';
import { Pending } from '../../base/pending.ts';
import { findBusTenant } from '../../base/tenant-names.ts';
import type { ConfirmOptions, PublishOptions } from '../../cluster/bus/api.ts';
import type { Bypassed } from '../../cluster/bus/bypass.ts';
import { emptyReceipt } from '../../cluster/bus/delivery-plan.ts';
import { noHeaders } from '../../cluster/bus/event.ts';
import type { Draft } from '../../cluster/bus/hooks.ts';
import { acknowledgedDeliveryWeight, tenantTurnsOf } from '../../cluster/bus/tenant-turns.ts';
import { lingerMaxMsOf } from '../../host/replication-factor.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { KeepOptions, KeepOutcome, DurableOutput, TopicMemo } from './api.ts';
import { Beat } from './beat.ts';
import type { EventIds } from './event-ids.ts';
import { OutcomeCollector } from './outcome-collector.ts';
import { Linger } from './linger.ts';
import { createUnknownSinksError, type ListLease } from './list-lease.ts';
import { type SinkEntry, subscriptionId } from './sink-entry.ts';
import type { SinkList } from './sink-list.ts';
import { Delivery } from './sink-queue.ts';
import type { SinkSender } from './sink-sender.ts';

export interface SinkPublisherDeps {
  readonly host: FeatureHost;
  readonly list: SinkList;
  readonly lease: Pick<ListLease, 'refusesReports' | 'awaitRenewal'>;
  readonly sender: Pick<SinkSender, 'queueOf'>;
  readonly eventIds: EventIds;
  /** Returns the error for new events once the node has stopped, and `undefined` before. */
  readonly findStopError: () => ClusterError | undefined;
}

/** One call of `keep` or `keepOutput`. */
interface Publication {
  readonly kind: 'report' | 'lingering-report' | 'output';
  readonly topic: string;
  readonly value: unknown;
  readonly options: ConfirmOptions;
  /** The event id given by the caller, if any. */
  readonly id: string | undefined;
  /** The deadline for the sinks, on the monotonic clock. `Infinity` for an output. */
  readonly untilMs: number;
  /** Combines the results of the bus and the sinks into the outcome of the event. */
  readonly collector: OutcomeCollector;
}

/** The deliveries of one event, ready to be queued. */
interface FanOut {
  readonly sinks: readonly SinkEntry[];
  /** One delivery for each sink; `undefined` if `exceptGroups` or the hook `onDeliver` excludes that sink. */
  readonly deliveries: readonly (Delivery | undefined)[];
  /** Schedules a function for the flush of the event's batch. `undefined` if the event is sent immediately. */
  readonly later: Bypassed['later'];
}

/** The default deadline of a report. It covers the failover of a sink, so that devices stay connected through one. */
const reportTimeoutMs = 20_000;
const noFanOut: FanOut = { sinks: [], deliveries: [], later: undefined };

/**
 * The entry point for events that must not be lost. It publishes an event to its ordinary subscribers on the bus, and
 * queues one `Delivery` for each of its *sinks*: the streams, rules and bridges that must store it. The list of sinks
 * comes from the registry, and is trusted only while its *lease* is valid.
 *
 * An event is either a *report* of a device or an *output* of a rule. `keep` takes a report and resolves with its
 * outcome, by which the caller acknowledges it or not. `keepOutput` takes an output.
 *
 * Each batch costs calls and fsyncs whatever its size, so deliveries may be delayed to share one. A `Beat` is a batcher
 * that turns on when an event arrives before an earlier one has its outcome, and then flushes at a short interval. The
 * delay depends on the kind of the event:
 *
 * - A `report` is sent immediately while `#reportBeat` is off, and otherwise at its next flush.
 * - A `lingering-report` comes from a client that is not latency-sensitive, and waits for a larger batch (`Linger`).
 * - An `output` joins the batch of `#reportBeat` while that is on, but never turns it on. An output often appears
 *   before the report that caused it has its outcome, so even a lone device would then be delayed. Outputs have a
 *   batcher of their own, `#outputBeat`.
 */
export class SinkPublisher {
  readonly linger: Linger;
  readonly #deps: SinkPublisherDeps;
  readonly #reportBeat: Beat;
  readonly #outputBeat: Beat;
  /** Resolved when the list is first loaded, or the node stops. Outputs that are published earlier wait for it. */
  #earlyOutputs = new Pending();

  constructor(deps: SinkPublisherDeps) {
    const { clock } = deps.host.environment;
    this.#deps = deps;
    const lingerMaxMs = lingerMaxMsOf(deps.host);
    this.linger = new Linger(clock, lingerMaxMs);
    this.#reportBeat = new Beat(clock, lingerMaxMs);
    this.#outputBeat = new Beat(clock, lingerMaxMs);
  }

  /** See `Beat.allowsJoin`. */
  get allowsJoin(): boolean {
    return this.#reportBeat.allowsJoin || this.#outputBeat.allowsJoin;
  }

  /**
   * Returns false only if the topic certainly has no sink. A stale list, or a bus hook that rewrites topics, makes that
   * uncertain.
   */
  isNeeded(topic: string, memo?: TopicMemo): boolean {
    const { host, list } = this.#deps;
    if (!list.isFresh || host.clusterParts.bus.bypass.mayChangeTopics) return true;
    if (list.newest.size === 0) return false;
    try {
      return ((memo && this.#findOnlySinks(topic, memo)) ?? list.find(topic).sinks).length > 0;
    } catch {
      // The topic is invalid. Let `keep` report the error.
      return true;
    }
  }

  /** Publishes a report. Resolves with its outcome once all sinks have it, or one has failed. Never rejects. */
  keep(topic: string, value: unknown, keepOptions: KeepOptions = {}): Promise<KeepOutcome> {
    const { host, list, lease } = this.#deps;
    const {
      id,
      timeoutMs = reportTimeoutMs,
      waitMs = timeoutMs,
      memo,
      lingers = false,
      ...publishOptions
    } = keepOptions;
    const needsRenewal = !list.isFresh;
    if (needsRenewal && lease.refusesReports) {
      return Promise.resolve({ kind: 'retry', error: createUnknownSinksError() });
    }
    // The level `handled` waits for the handlers of ordinary subscribers, so it needs a timeout too.
    const options = publishOptions.level === 'handled' ? { timeoutMs, ...publishOptions } : publishOptions;
    const untilMs = host.environment.clock.now() + waitMs;
    const collector = new OutcomeCollector();
    const kind = lingers ? 'lingering-report' : 'report';
    const report: Publication = { kind, topic, value, options, id, untilMs, collector };
    try {
      const maySkipBus = memo !== undefined && !needsRenewal && publishOptions.level === undefined;
      const onlySinks = maySkipBus ? this.#findOnlySinks(topic, memo) : undefined;
      if (onlySinks === undefined) this.#publish(report, needsRenewal);
      else this.#publishWithoutBus(report, onlySinks);
    } catch (error) {
      collector.recordBusError(error);
    }
    return collector.outcome;
  }

  /**
   * Publishes the output of a rule. Unlike a device, a rule does not resend. So an output has no deadline, and goes to
   * the known sinks even if the lease has expired.
   */
  keepOutput(
    topic: string,
    value: unknown,
    { id, ...options }: PublishOptions & { readonly id: string },
  ): DurableOutput {
    const collector = new OutcomeCollector();
    const output: Publication = { kind: 'output', topic, value, options, id, untilMs: Infinity, collector };
    if (!this.#deps.list.isLoaded) {
      this.#earlyOutputs.promise
        .then(() => this.#publish(output, false))
        .catch((error: unknown) => collector.recordBusError(error));
      // `reached` is the number of receivers, which is not known yet. Return 1, because 0 would tell the rule that
      // there are none.
      return { reached: 1, outcome: collector.outcome };
    }
    try {
      this.#publish(output, false);
    } catch (error) {
      // Give the event an outcome before rethrowing. A batcher may already count it, and would stay on while it has
      // none.
      collector.recordBusError(error);
      throw error;
    }
    return collector;
  }

  /** Releases the outputs that were published before the list was loaded. If the node has stopped, they fail. */
  releaseEarlyOutputs(): void {
    this.#earlyOutputs.resolve();
  }

  /** Releases the outputs that wait now, because the cluster has no data. If it gets some, later ones wait again. */
  publishEarlyOutputs(): void {
    this.#earlyOutputs.resolve();
    this.#earlyOutputs = new Pending();
  }

  /** Runs a function together with the next batch of reports, so that its writes share that batch. */
  withReports(run: () => void, lingers = false): void {
    if (lingers && this.linger.isOn) this.linger.withNextBatch(run);
    else if (this.#reportBeat.isOn) this.#reportBeat.atNextBeat(run);
    else this.#deps.host.environment.clock.afterTurn(run);
  }

  /**
   * Returns the sinks of a topic if it has no other subscribers, so that the bus can be skipped, and otherwise
   * `undefined`. `memo` is the sender's cache of that result. Throws `invalid-topic`.
   */
  #findOnlySinks(topic: string, memo: TopicMemo): readonly SinkEntry[] | undefined {
    const { host, list } = this.#deps;
    // Sinks get their events directly, and `bypass` is the bus's interface for that. `audience.isEmpty` says whether a
    // topic has no subscribers apart from them.
    const { audience: subscribers } = host.clusterParts.bus.bypass;
    // Both numbers only grow, so their sum changes whenever one of them does.
    const revision = subscribers.revision + list.changeCount;
    if (memo.memoRevision !== revision) {
      const found = list.find(topic);
      memo.onlySinks = subscribers.isEmpty(topic, found) ? found.sinks : undefined;
      memo.memoRevision = revision;
    }
    return memo.onlySinks;
  }

  /**
   * Publishes through the bus. A hook of the bus may change the topic, so the sinks are looked up in a callback that
   * runs after the hooks. Sinks are also subscribers of the bus, so the callback returns their subscriptions, which the
   * bus then skips. The deliveries are queued only after the bus has the event. Otherwise a subscriber could see the
   * output of a rule before the report that caused it.
   *
   * `needsRenewal` means that the lease has expired, so the outcome also waits until the list is confirmed.
   */
  #publish(publication: Publication, needsRenewal: boolean): void {
    this.#throwIfStopped();
    const { host, list, lease } = this.#deps;
    const { kind, topic, value, options, untilMs, collector } = publication;
    let fanOut = noFanOut;
    const busResult = host.clusterParts.bus.bypass.publish(topic, value, options, (draft) => {
      const found = list.find(draft.topic);
      if (needsRenewal) {
        collector.hold();
        lease.awaitRenewal({ topic: draft.topic, known: found, untilMs, done: collector.done });
      }
      fanOut = this.#prepareFanOut(publication, draft, found.sinks);
      // The bus may batch the event for ordinary subscribers too, but they do not wait as long as a lingering report
      // does.
      const later = kind === 'lingering-report' ? this.linger.live : fanOut.later;
      return { groups: found.groups, subscriptions: found.subscriptions, later };
    });
    this.#enqueue(fanOut, collector);
    if (!(busResult instanceof Promise)) {
      collector.recordBusResult(busResult, false);
      return;
    }
    busResult.then(
      (confirmation) => collector.recordBusResult(confirmation, options.level === 'handled'),
      (error: unknown) => collector.recordBusError(error),
    );
  }

  /** The fast path, for a report that only sinks receive. */
  #publishWithoutBus(report: Publication, sinks: readonly SinkEntry[]): void {
    this.#throwIfStopped();
    this.#enqueue(this.#prepareFanOut(report, report, sinks), report.collector);
    report.collector.recordBusResult(emptyReceipt, false);
  }

  /** Creates the deliveries of an event, and chooses their batch. `draft` is the event after the hooks have run. */
  #prepareFanOut(publication: Publication, draft: Draft, sinks: readonly SinkEntry[]): FanOut {
    if (sinks.length === 0) return noFanOut;
    const tenant = findBusTenant(draft.topic);
    const { clock } = this.#deps.host.environment;
    // Charge the deliveries to the tenant's budget of work for this event loop turn.
    if (tenant !== undefined) tenantTurnsOf(clock).count(tenant, sinks.length * acknowledgedDeliveryWeight);
    const deliveries = this.#createDeliveries(publication, draft, sinks);
    if (!deliveries.some(Boolean)) return noFanOut;
    const later = this.#joinBatch(publication);
    if (later !== undefined && tenant !== undefined) this.#countBatched(tenant, sinks.length, later);
    return { sinks, deliveries, later };
  }

  #createDeliveries(publication: Publication, draft: Draft, sinks: readonly SinkEntry[]): FanOut['deliveries'] {
    const { host, list, eventIds } = this.#deps;
    const { name: source, clusterParts } = host;
    const { done } = publication.collector;
    const { headers = noHeaders, key, exceptGroups } = draft.options;
    const { topic, value } = draft;
    const id = eventIds.create(topic, publication.id, list.salt);
    // A program can install the bus hook `onDeliver`, which may change or drop the event for each sink. Without that
    // hook, all sinks share one event object, and the streams encode its value only once.
    const { viewOf: runDeliverHook } = clusterParts.bus.bypass;
    const shared = { topic, value, headers, source, id };
    const encoded = { bytes: undefined };
    const hookInput = runDeliverHook && { topic, value, headers, source, captures: noHeaders };
    return sinks.map((sink) => {
      if (sink.group !== undefined && exceptGroups?.includes(sink.group) === true) return undefined;
      if (hookInput === undefined) {
        const delivery = new Delivery(shared, key, publication.untilMs, done);
        delivery.encoded = encoded;
        return delivery;
      }
      const hookResult = runDeliverHook?.(
        hookInput,
        sink.partition === undefined ? list.idOf(sink) : subscriptionId(sink),
      );
      if (hookResult === undefined) return undefined;
      const event = {
        topic: hookResult.topic,
        value: hookResult.value,
        headers: hookResult.headers,
        source: hookResult.source,
        id,
      };
      return new Delivery(event, key, publication.untilMs, done);
    });
  }

  /** Adds an event to a batch. Returns the function that defers its sending, or `undefined` to send it immediately. */
  #joinBatch({ kind, collector }: Publication): FanOut['later'] {
    if (kind === 'lingering-report') {
      collector.onEnd = this.linger.recordOutcome;
      return this.linger.withNextBatch;
    }
    const ownBeat = kind === 'output' ? this.#outputBeat : this.#reportBeat;
    collector.onEnd = ownBeat.begin();
    const beat = this.#reportBeat.isOn ? this.#reportBeat : ownBeat;
    // A sink's queue preserves order, so sending this event also sends the lingering reports ahead of it. Ordinary
    // subscribers must get those reports before the sinks do, so `flushLive` sends them to these subscribers first.
    if (beat.isOn) beat.atNextBeat(this.linger.flushLive);
    else this.linger.flushLive();
    return beat.isOn ? beat.atNextBeat : undefined;
  }

  /**
   * Counts a tenant's deliveries as unacknowledged while they wait for their batch. A tenant with too many
   * unacknowledged deliveries has its clients paused. Without this, it could fill a batch over many turns of the event
   * loop, and block the loop when the whole batch is sent in one.
   */
  #countBatched(tenant: string, deliveries: number, later: Beat['atNextBeat']): void {
    const { clock } = this.#deps.host.environment;
    const turns = tenantTurnsOf(clock);
    // The count begins now, and the returned function ends it at the flush.
    later(turns.countUnacknowledged(tenant, deliveries));
    // If the tenant's clients are paused now, flush the lingering reports early. The pause also hits its
    // latency-sensitive clients, and would otherwise last until the regular flush.
    if (turns.mustWait(tenant)) clock.afterTurn(this.linger.flush);
  }

  #enqueue({ sinks, deliveries, later }: FanOut, collector: OutcomeCollector): void {
    for (let at = 0; at < deliveries.length; at += 1) {
      const sink = sinks[at];
      const delivery = deliveries[at];
      if (sink === undefined || delivery === undefined) continue;
      collector.addSink();
      this.#deps.sender.queueOf(sink).add(delivery, later);
    }
  }

  #throwIfStopped(): void {
    const error = this.#deps.findStopError();
    if (error !== undefined) throw error;
  }
}
