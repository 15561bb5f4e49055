import type { Clock } from '../../../base/clock.ts';
import { expectedAtStop } from '../../../base/expected-at-stop.ts';
import type { LimitedLog } from '../../../base/limited-log.ts';
import type { Message } from '../../../io/mqtt/machine/message.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { SharedGroup } from '../machine/shared-group.ts';
import type { JobRecord, Serial } from '../machine/slot/records.ts';
import { serialToText } from '../machine/slot/slot-journal.ts';
import { withUserProperty } from '../machine/slot/stored-message.ts';
import type { BrokerCounters } from '../broker-counters.ts';
import type { BusRoutes } from '../bus-routes.ts';
import type { ClientEvents } from '../client-events.ts';
import type { ClientReports } from '../client-reports.ts';
import type { BrokerCluster } from './broker-cluster.ts';
import { findRecipient } from '../../../io/mqtt/machine/topic-filter.ts';
import { joinOutcomes, type Outcome } from './outcome.ts';
import type { Resends } from './resends.ts';
import type { SharedRoutes } from './shared-routes.ts';
import { responseToCode } from './slot-outbox.ts';

export interface MessageRoutesDeps {
  readonly clock: Clock;
  readonly log: LimitedLog;
  readonly counters: BrokerCounters;
  readonly reports: ClientReports;
  readonly cluster: BrokerCluster;
  readonly busRoutes: BusRoutes;
  readonly shared: SharedRoutes;
  readonly resends: Resends;
  readonly events: ClientEvents;
  readonly queueQos0: boolean;
  /** Whether `{parent}/p2p/{clientId}` addresses a single client. */
  readonly p2p: boolean;
}

/**
 * Sends a new MQTT message to all its destinations: the bus, the slots with persistent subscribers, the slot that
 * retains it, and shared subscriptions. A direct message, whose topic names one client, goes only to that client.
 *
 * A _slot_ is a partition of the cluster's sessions and retained messages, owned by one broker. A message comes from a
 * client (`publish`), from application code on the bus (`routeFromBus`), or from a _job_ (`runJob`). A job is work that
 * a slot has stored, such as a will or an acknowledged QoS 2 message. It may run again after a failover, so its
 * `Serial` is passed along for deduplication.
 *
 * The `Outcome` of a message is the reason code for its acknowledgement, or a promise of it.
 */
export class MessageRoutes {
  readonly #deps: MessageRoutesDeps;

  constructor(deps: MessageRoutesDeps) {
    this.#deps = deps;
  }

  /**
   * Routes a client's message. A promise as outcome pauses a client that publishes at QoS 0. So at QoS 0 it is returned
   * only if too many commands wait to be sent to the slots, and the client should slow down.
   */
  publish(message: Message): Outcome {
    const outcome = this.#route(message, undefined, undefined);
    return message.qos > 0 || typeof outcome === 'number' || this.#deps.cluster.outbox.isCrowded
      ? outcome
      : codes.success;
  }

  /** Routes a message that a program has published on the bus. */
  async routeFromBus(message: Message): Promise<void> {
    const recipient = findRecipient(message.topic, this.#deps.p2p);
    const code = await (recipient === undefined
      ? this.#routeToSlots(message, undefined)
      : this.#routeToClient(recipient, message, undefined));
    this.#warnIfFailed('a message of a program was not stored for MQTT clients', message, code);
  }

  /** `isLate` says that the message of the job may be older than the retained message of its topic. */
  async runJob({ serial, place, job }: JobRecord, isLate = false): Promise<void> {
    const { events, counters, resends, cluster } = this.#deps;
    // The client's node has failed, so the slot publishes the `offline` event in its place.
    if (job.kind === 'offline') {
      counters.clientsLost += 1;
      events.publish('offline', job, { reason: 'its node was lost' });
      await events.whenArrived();
      return;
    }
    const begun = this.#beginJob(job, isLate ? { ...serial, acceptedAt: Math.floor(place / 1000) } : serial);
    if (begun === undefined) return;
    const code = await begun.outcome;
    if (job.kind === 'publish') {
      // A broker releases its slots before it stops resending. The job stays stored, and the next owner repeats it.
      const isRepeated = code === codes.busy && resends.isStopped && cluster.slots.placedRole.isStrict;
      this.#warnIfFailed('a will or a QoS 2 message did not reach all of its sinks', begun, code, isRepeated);
    }
  }

  /**
   * Starts a job. The result does not reference the message, because thousands of wills can start in one turn of the
   * event loop, each with thousands of properties.
   */
  #beginJob(job: Exclude<JobRecord['job'], { kind: 'offline' }>, serial: JobSerial): BegunJob | undefined {
    const { cluster, shared, counters } = this.#deps;
    const message = cluster.toMessage(job.message, 'a will or another message that waits to be published');
    if (message === undefined) return undefined;
    const { topic, publisher } = message;
    // A `share` job passes a message on to a member of a shared subscription.
    if (job.kind === 'share') {
      return { topic, publisher, outcome: shared.give(job.clientId, job.shared, message, serial) };
    }
    if (job.willId !== undefined) counters.wills += 1;
    return { topic, publisher, outcome: this.#route(message, serial, job.willId) };
  }

  #warnIfFailed(
    text: string,
    { topic, publisher }: Pick<Message, 'topic' | 'publisher'>,
    code: number,
    isRepeated = false,
  ): void {
    // Reason codes from 0x80 on are errors.
    if (code < 0x80) return;
    this.#deps.counters.messagesRefused += 1;
    const fields = { topic, code: `0x${code.toString(16)}`, ...(publisher ? { clientId: publisher } : {}) };
    this.#deps.log.warn(text, expectedAtStop(fields, isRepeated));
  }

  /** Routes a message. `job` is undefined if a client waits for the outcome, and `willId` is set for a will. */
  #route(message: Message, job: JobSerial | undefined, willId: string | undefined): Outcome {
    const recipient = findRecipient(message.topic, this.#deps.p2p);
    if (recipient !== undefined) return this.#routeToClient(recipient, message, job);
    // A will is not retried, because it must not arrive after the next connection of its client.
    const onBus =
      job === undefined || willId !== undefined
        ? this.#deps.busRoutes.publish(message, willId)
        : this.#publishWithRetries(message, job);
    if (typeof onBus === 'number' && onBus >= 0x80) return onBus;
    // If the bus says `busy`, a client resends its message anyway, so the outcome need not wait for the slots (the last
    // argument). Nobody resends the message of a job, so its outcome always waits for them.
    return joinOutcomes(onBus, this.#routeToSlots(message, job), job === undefined);
  }

  /**
   * Publishes the message of a job with retries. The client already has its acknowledgement, so the broker must do the
   * resending.
   */
  #publishWithRetries(message: Message, job: Serial): Outcome {
    const { resends, busRoutes } = this.#deps;
    return resends.repeat(message, () => busRoutes.publish(message, serialToText(job), jobWaitMs));
  }

  #routeToSlots(message: Message, job: JobSerial | undefined): Outcome {
    const { cluster, shared, clock, queueQos0 } = this.#deps;
    const slots = message.qos === 0 && !queueQos0 ? none : cluster.findSlots(message.topic, clock.now());
    let outcome = slots.length > 0 || message.retain ? this.#store(message, slots, job) : codes.noSubscribers;
    const groups = cluster.routes.findGroups(message.topic);
    if (slots.length > 0 && typeof outcome !== 'number') outcome = this.#routeToLateGroups(message, groups, outcome);
    for (const group of groups) {
      outcome = joinOutcomes(
        outcome,
        job === undefined ? shared.route(group.text, message, none) : shared.routeJob(group, message, job),
      );
    }
    return outcome;
  }

  /**
   * Once the slots have stored a message, routes it to the shared subscriptions that became known meanwhile.
   * `alreadyRouted` are those that already have it.
   *
   * This covers the return of an absent node whose sessions have a shared subscription. The slot stops buffering
   * messages for those sessions when the node is back, but this broker may have looked up the subscriptions just
   * before, and the message would reach no member. The slot confirms only after all brokers know the restored
   * subscriptions, so a second lookup finds them.
   */
  async #routeToLateGroups(
    message: Message,
    alreadyRouted: readonly SharedGroup[],
    stored: Promise<number>,
  ): Promise<number> {
    const { cluster, shared } = this.#deps;
    let outcome: Outcome = await stored;
    for (const { text } of cluster.routes.findGroups(message.topic)) {
      if (alreadyRouted.some((group) => group.text === text)) continue;
      outcome = joinOutcomes(outcome, shared.route(text, message, none));
    }
    return outcome;
  }

  #store(message: Message, slots: readonly number[], job: JobSerial | undefined): Outcome {
    const { cluster } = this.#deps;
    if (job === undefined && cluster.outbox.isFull) return codes.busy;
    const bytes = cluster.toBytes(message);
    const queued =
      slots.length === 0
        ? codes.noSubscribers
        : cluster.outbox.request(slots, { kind: 'publish', message: bytes, job }).then(responseToCode);
    if (!message.retain) return queued;
    cluster.announcer.add(message);
    // One slot may get both commands of this job, so the second needs its own serial, or it would count as a duplicate.
    const retainSerial = job && { source: `${job.source} retain`, number: job.number };
    const retained = cluster.request(
      message.topic,
      job?.acceptedAt !== undefined
        ? { kind: 'retainLate', message: bytes, job: retainSerial, acceptedAt: job.acceptedAt }
        : { kind: 'retain', message: bytes, job: retainSerial },
    );
    cluster.retainedWrites.add(cluster.slotOf(message.topic), retained);
    // `success` (0) would tell the client that the message had a subscriber, but storing it says nothing about that.
    // `Math.max` turns that code into `noSubscribers` (0x10), and leaves error codes, which are higher, unchanged.
    return joinOutcomes(
      queued,
      retained.then((response) => Math.max(responseToCode(response), codes.noSubscribers)),
    );
  }

  #routeToClient(clientId: string, message: Message, job: Serial | undefined): Outcome {
    const { cluster } = this.#deps;
    if (job === undefined && cluster.outbox.isFull) return codes.busy;
    const terms = { qos: message.qos, retain: false, subscriptionIds: undefined, shared: undefined };
    const bytes = cluster.toBytes(withUserProperty(message, 'sender', message.publisher));
    return cluster.request(clientId, { kind: 'give', clientId, terms, message: bytes, job }).then((response) => {
      const code = responseToCode(response);
      if (code === codes.noSubscribers) this.#deps.reports.drop('not-connected', clientId, message.topic);
      return code;
    });
  }
}

/**
 * How long a job waits for a sink, that is, a stream, rule or bridge that must get its message. After a timeout, the
 * job would try again at the end of the sink's queue, behind messages that were published later. So the wait is long.
 */
const jobWaitMs = 3_600_000;
const none: readonly never[] = [];

interface JobSerial extends Serial {
  /** The wall time at which the message was accepted. It is set only if the job is late. */
  readonly acceptedAt?: number;
}

interface BegunJob extends Pick<Message, 'topic' | 'publisher'> {
  readonly outcome: Outcome;
}
