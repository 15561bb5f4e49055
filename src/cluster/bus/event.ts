/**
 * The two classes behind the `BusEvent` that a handler gets. A `SharedEvent` is created once per event and node. An
 * `OwnEvent` is the variant for one subscription that decodes the value or has captures, such as `{id}` in its pattern.
 */
import type { MonotonicMs } from '../../base/clock.ts';
import { readCaptures, type TopicPattern } from '../../base/topic.ts';
import type { BusEvent } from './api.ts';
import { isBypassed } from './bypass-mark.ts';

/** The shared, frozen value for an event without headers. */
export const noHeaders: Readonly<Record<string, string>> = Object.freeze({});

/** An event on its way to the subscriptions of this node. All subscriptions that do not convert it share one object. */
export class SharedEvent implements BusEvent {
  readonly topic: string;
  readonly value: unknown;
  readonly headers: Readonly<Record<string, string>>;
  readonly source: string;
  readonly captures: Readonly<Record<string, string>> = noHeaders;
  /** The time after which the event is no longer delivered. */
  readonly expiresAt: MonotonicMs | undefined;
  /**
   * True if the event arrived from another node for a subscription with `overflow: 'block'`, which has already reserved
   * queue space for it.
   */
  readonly hasReservedSpace: boolean;
  readonly #bypassHeaderValue: string | undefined;

  constructor(topic: string, value: unknown, metadata: EventMetadata) {
    this.topic = topic;
    this.value = value;
    this.headers = metadata.headers;
    this.source = metadata.source;
    this.expiresAt = metadata.expiresAt;
    this.hasReservedSpace = metadata.isPromised === true;
    this.#bypassHeaderValue = metadata.mark;
  }

  /**
   * Checks whether the subscription with this id must skip the event, because its publisher delivers it by other means.
   * For example, a device report reaches a stream through calls that are retried, and the stream must not store the bus
   * event as well.
   */
  isBypassing(subscription: string | undefined): boolean {
    return this.#bypassHeaderValue !== undefined && isBypassed(this.#bypassHeaderValue, this.topic, subscription);
  }
}

/** The parts of an event besides topic and value. All events without options share one object. */
export interface EventMetadata {
  readonly headers: Readonly<Record<string, string>>;
  readonly source: string;
  readonly expiresAt: MonotonicMs | undefined;
  readonly isPromised?: boolean;
  /** The value of the internal bypass header, which lists the ids of the subscriptions to skip. See `isBypassing`. */
  readonly mark?: string | undefined;
}

/**
 * An event as one subscription sees it: with its own decoded value and its captures, which are computed on first use.
 */
export class OwnEvent implements BusEvent {
  readonly topic: string;
  readonly value: unknown;
  readonly headers: Readonly<Record<string, string>>;
  readonly source: string;
  readonly #expiresAt: MonotonicMs | undefined;
  readonly #patterns: readonly TopicPattern[];
  #captures: Readonly<Record<string, string>> | undefined;

  constructor(event: SharedEvent, value: unknown, patterns: readonly TopicPattern[]) {
    this.topic = event.topic;
    this.value = value;
    this.headers = event.headers;
    this.source = event.source;
    this.#expiresAt = event.expiresAt;
    this.#patterns = patterns;
  }

  /** Returns the expiry time of a `SharedEvent` or an `OwnEvent`. */
  static findExpiry(event: BusEvent): MonotonicMs | undefined {
    if (event instanceof SharedEvent) return event.expiresAt;
    return #expiresAt in event ? event.#expiresAt : undefined;
  }

  get captures(): Readonly<Record<string, string>> {
    return (this.#captures ??= this.#readCaptures());
  }

  #readCaptures(): Readonly<Record<string, string>> {
    for (const pattern of this.#patterns) {
      const captures = readCaptures(pattern, this.topic);
      // Several patterns may match. The loop body runs only if `captures` is not empty, so the first pattern that
      // captured something is used.
      for (const _ in captures) return captures;
    }
    return noHeaders;
  }
}
