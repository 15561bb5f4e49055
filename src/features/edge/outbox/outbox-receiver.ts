import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { toHeapBytes } from '../../../base/heap-bytes.ts';
import type { Principal } from '../../../cluster/access/principal.ts';
import { isLabelSelector } from '../../../cluster/access/scope.ts';
import { outdatedHeader, outdatedLengthMax, receivedHeader } from '../../../cluster/access/system-names.ts';
import type { PublishOptions } from '../../../cluster/bus/api.ts';
import { recoverReport } from '../../../cluster/bus/unconfirmed.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { perNode } from '../../../host/host-of.ts';
import { nodeSinksOf } from '../../../state/sinks/api/node-sinks-of.ts';
import { ensureDirectory, knowsLabels } from '../../devices/api/follow-labels.ts';
import { type OutboxEntry, type OutboxResponse, outboxWindow } from './outbox-messages.ts';

/** An event of an edge as the hub publishes it. */
export interface AdmittedEvent {
  readonly topic: string;
  readonly value: unknown;
  readonly options: PublishOptions;
}

/** The live link on which an `OutboxReceiver` receives. */
export interface ReceiverLink {
  readonly edge: Principal;
  readonly respond: (response: OutboxResponse) => void;
  /** Reports an event that can never be published. */
  readonly drop: (topic: string, error: unknown) => void;
}

interface PendingEvent {
  readonly entry: OutboxEntry;
  readonly bytes: number;
  /** Resolves with the reason why the edge must send the event again, if it must. Never rejects. */
  readonly outcome: Promise<string | undefined> | string | undefined;
}

/** An event of this age is published with the time at which the edge received it. */
const delayedMsMin = 1000;
/**
 * How long a delayed event without sinks waits for its subscribers. That keeps a backlog from overflowing their
 * queues, while a stuck subscriber can only slow the edge down to one window in this time.
 */
const handledWaitMs = 1000;

/** The last event that this node has accepted from each node of each edge. An edge repeats it if its receipt is lost. */
const lastAcceptedOf = perNode('accepted from edges', () => new BoundedMap<string, OutboxEntry>(100_000));

/**
 * Publishes the device messages from the outbox of an edge at its hub, for the duration of one live link. It
 * acknowledges them as a gateway acknowledges a device: when all their sinks have them.
 */
export class OutboxReceiver {
  readonly #host: FeatureHost;
  readonly #link: ReceiverLink;
  readonly #lastAccepted: BoundedMap<string, OutboxEntry>;
  /** Published events that wait for their receipt, oldest first. */
  #pending: PendingEvent[] = [];
  /** The number and size of `#pending`, and of the events that `#respond` has taken from there. */
  readonly #open = { events: 0, bytes: 0 };
  /** The rest of this attempt is not published. */
  #refusedAttempt = 0;
  /** The rest of this attempt gets no response, because the edge was told to retry. */
  #retriedAttempt = 0;
  #hasStarted = false;

  constructor(host: FeatureHost, link: ReceiverLink) {
    this.#host = host;
    this.#link = link;
    this.#lastAccepted = lastAcceptedOf(host);
  }

  /** Handles one event. `admit` checks it against the edge's permissions and quotas, and may throw. */
  receive(input: unknown, event: Omit<AdmittedEvent, 'options'>, admit: () => AdmittedEvent): void {
    const entry = readEntry(input);
    if (entry.attempt <= this.#refusedAttempt) return;
    const outcome = this.#isRepeated(entry)
      ? undefined
      : (this.#findObstacle() ?? this.#try(entry, event.topic, admit));
    if (typeof outcome === 'string') this.#refusedAttempt = entry.attempt;
    const bytes = typeof outcome === 'object' ? toHeapBytes(event.value) : 0;
    this.#pending.push({ entry, bytes, outcome });
    this.#open.bytes += bytes;
    if ((this.#open.events += 1) === 1) this.#host.environment.clock.afterTurn(() => void this.#respond());
  }

  #isRepeated({ node, log, sequence, timeMs }: OutboxEntry): boolean {
    const last = this.#lastAccepted.get(`${this.#link.edge.name} ${node}`);
    return last?.log === log && sequence <= last.sequence && timeMs <= last.timeMs;
  }

  #accept(entry: OutboxEntry): void {
    if (!this.#isRepeated(entry)) this.#lastAccepted.set(`${this.#link.edge.name} ${entry.node}`, entry);
  }

  /** Returns why no event can be accepted now. Rules and bridges that start or stop would miss it. */
  #findObstacle(): string | undefined {
    const { state, startup } = this.#host;
    if (state !== 'running') return `this node of the hub is ${state}`;
    this.#hasStarted ||= !startup.parts().some((part) => part.state === 'starting');
    if (!this.#hasStarted) return 'this node of the hub is starting';
    if (this.#link.edge.revoked.cancelled) return 'the account has changed';
    const { events, bytes } = this.#open;
    const isFull = events > 2 * outboxWindow.eventsMax || bytes > 2 * outboxWindow.bytesMax;
    return isFull ? 'too many events wait for their sinks' : undefined;
  }

  #try(entry: OutboxEntry, topic: string, admit: () => AdmittedEvent): PendingEvent['outcome'] {
    try {
      return this.#publish(entry, admit())?.catch((error: unknown) => this.#onError(topic, error));
    } catch (error) {
      return this.#onError(topic, error);
    }
  }

  #publish(entry: OutboxEntry, event: AdmittedEvent): Promise<string | undefined> | undefined {
    const { sequence, timeMs, outdated } = entry;
    const { clusterParts, environment } = this.#host;
    const transitMs = Math.max(0, environment.clock.now() - entry.hubMs);
    const ageMs = entry.ageMs + transitMs;
    const { topic, value } = event;
    const isDelayed = ageMs >= delayedMsMin || outdated !== undefined;
    const options = isDelayed ? withDelay(event.options, environment.clock.wallMs() - ageMs, outdated) : event.options;
    const sinks = nodeSinksOf(this.#host);
    if (sinks.isNeeded(topic)) {
      const id = `${this.#link.edge.name} ${sequence} ${timeMs}`;
      return sinks.keep(topic, value, { ...options, id }).then((outcome) => {
        if (outcome.kind === 'refused') this.#link.drop(topic, outcome.error);
        return outcome.kind === 'retry' ? outcome.error.message : undefined;
      });
    }
    // At a hub without data, no earlier event can still fail, so a repetition is recognized from now on.
    if (!sinks.isDurable) this.#accept(entry);
    if (!isDelayed) return void clusterParts.bus.publish(topic, value, options);
    const confirm = { ...options, level: 'handled', timeoutMs: handledWaitMs } as const;
    // The wait only paces a backlog. Sending the event again would repeat it for the subscribers that have handled it.
    return clusterParts.bus
      .publishConfirmed(topic, value, confirm)
      .catch(recoverReport)
      .then(() => undefined);
  }

  /** Returns the reason for a retry, or drops an event that would fail again. */
  #onError(topic: string, cause: unknown): string | undefined {
    const host = this.#host;
    const { code, message } = ClusterError.from(cause, 'internal');
    if (code === 'overloaded' || code === 'stopped') return message;
    if (code === 'unauthorized' && this.#link.edge.scope.devices?.selectors.some(isLabelSelector) === true) {
      if (!knowsLabels(host)) {
        ensureDirectory(host).catch((error: unknown) => host.parts.logger.warn('labels cannot be read', { error }));
        return 'the hub has not read the labels of its devices yet';
      }
    }
    this.#link.drop(topic, cause);
    return undefined;
  }

  /** Responds in the order of arrival. Events whose outcomes are known together share a receipt. */
  async #respond(): Promise<void> {
    const { respond } = this.#link;
    while (this.#pending.length > 0) {
      const batch = this.#pending;
      this.#pending = [];
      let accepted: OutboxEntry | undefined;
      let retry: OutboxResponse | undefined;
      for (const { entry, bytes, outcome } of batch) {
        const reason = typeof outcome === 'object' ? await outcome : outcome;
        this.#open.bytes -= bytes;
        if (entry.attempt <= this.#retriedAttempt) continue;
        if (reason === undefined) {
          accepted = entry;
          this.#accept(entry);
          continue;
        }
        this.#refusedAttempt = this.#retriedAttempt = entry.attempt;
        retry = { kind: 'retry', attempt: entry.attempt, reason };
      }
      this.#open.events -= batch.length;
      if (accepted !== undefined) respond({ kind: 'receipt', attempt: accepted.attempt, sequence: accepted.sequence });
      if (retry !== undefined) respond(retry);
    }
  }
}

/** Adds the headers of an event that has waited at its edge or in transit. */
function withDelay(options: PublishOptions, receivedMs: number, outdated?: string): PublishOptions {
  const headers: Record<string, string> = { ...options.headers, [receivedHeader]: String(Math.round(receivedMs)) };
  if (outdated !== undefined) headers[outdatedHeader] = outdated;
  return { ...options, headers };
}

/** Validates the entry that an edge has sent. Throws `protocol`. */
function readEntry(input: unknown): OutboxEntry {
  const numberOf = (name: string): number => {
    const number = readField(input, name);
    if (typeof number === 'number' && number >= 0 && number <= Number.MAX_SAFE_INTEGER) return number;
    throw new ClusterError('protocol', `an event from the outbox of an edge has no valid ${name}`);
  };
  const stringOf = (name: string): string => {
    const text = readField(input, name);
    return typeof text === 'string' && text.length <= 256 ? text : '';
  };
  const outdated = readField(input, 'outdated');
  return {
    outdated: typeof outdated === 'string' ? outdated.slice(0, outdatedLengthMax) : undefined,
    node: stringOf('node'),
    log: stringOf('log'),
    attempt: numberOf('attempt'),
    sequence: numberOf('sequence'),
    timeMs: numberOf('timeMs'),
    ageMs: numberOf('ageMs'),
    hubMs: numberOf('hubMs'),
  };
}
