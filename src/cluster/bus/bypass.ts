/**
 * Lets a publisher make the bus skip, or *bypass*, some subscriptions and groups for one event.
 *
 * The bus can lose events, but an acknowledged device report must reach its *sinks*: the streams, rules and bridges
 * that select its topic. `SinkPublisher` therefore delivers the report to each sink itself, with retries, and publishes
 * it on the bus for everyone else. Sinks also subscribe to the bus, so without the bypass they would get the report
 * twice. Groups are skipped through `exceptGroups`, and subscriptions through the *mark*, a header that lists
 * their ids.
 */
import type {
  BusAudience,
  BusEvent,
  ConfirmOptions,
  ConfirmReport,
  EventHandler,
  PublishOptions,
  Receipt,
} from './api.ts';
import { headersBytesMax, headersMax } from '../../base/limits.ts';
import type { TopicPartition } from '../../base/partition.ts';
import { bypassHeader, createMark } from './bypass-mark.ts';
import { checkHeaderStrings } from './event-options.ts';
import type { Draft } from './hooks.ts';

/** The groups and subscriptions that the bus skips for one event. */
export interface Bypassed {
  readonly groups: readonly string[];
  /** The ids of subscriptions without a group. */
  readonly subscriptions: readonly string[];
  /**
   * If set, the event may be held back for batching on its way to other nodes, until this function calls `send`. A
   * later event without this option flushes it too.
   */
  readonly later?: ((send: () => void) => void) | undefined;
}

/**
 * Internal option of `subscribe`, for a subscription that `Bypassed.subscriptions` can name. Other nodes learn its id,
 * so that they need not send events that bypass it. The value is a second handler, which replaces the normal one for an
 * event whose result the publisher, or a later priority, waits for.
 */
export const awaitedHandler: unique symbol = Symbol.for('scalebus.awaitedHandler');

/**
 * Internal option of `subscribe`. The handler reports its own failures and throws only to notify the publisher, so the
 * bus does not pass them to `onFault`.
 */
export const reportsFailures: unique symbol = Symbol.for('scalebus.reportsFailures');

/**
 * Internal option of `subscribe`. It wraps the handler together with the `onDeliver` hook, so it sees each event
 * unmodified.
 */
export const aroundDelivery: unique symbol = Symbol.for('scalebus.aroundDelivery');

/**
 * Internal option of `subscribe`, for a handler that ignores the topics of all other partitions. Other nodes need not
 * send it those, but may.
 */
export const onlyPartition: unique symbol = Symbol.for('scalebus.onlyPartition');

/** The internal options of `subscribe`. */
export interface SinkOptions {
  readonly [aroundDelivery]?: (deliver: EventHandler) => EventHandler;
  readonly [reportsFailures]?: true;
  readonly [awaitedHandler]?: EventHandler;
  readonly [onlyPartition]?: TopicPartition | undefined;
}

/**
 * Chooses the groups and subscriptions to skip. It gets the event as a `Draft`: after the hooks have run and before any
 * subscription gets it, with its topic in normal form.
 */
export type ChooseBypassed = (draft: Draft) => Bypassed;

/**
 * Internal bus API for features that take over part of the delivery: `SinkPublisher` for device reports, and the
 * workers feature for an event whose HTTP worker left before it got the event.
 */
export interface BusBypass {
  /** True if a hook may change the topic of an event. */
  readonly mayChangeTopics: boolean;
  readonly audience: BusAudience;
  /**
   * Like `publish`, or like `publishConfirmed` if `level` is set. An unconfirmed event also resolves with its report.
   */
  publish(
    topic: string,
    value: unknown,
    options: ConfirmOptions,
    choose: ChooseBypassed,
  ): Receipt | Promise<ConfirmReport>;
  /**
   * Hands an event that a group member did not handle to another member, and to nobody else, and waits until it is
   * handled. Rejects with `too-large` if the headers have no space for the mark.
   */
  redeliverToGroup(event: BusEvent, group: string, timeoutMs: number): Promise<ConfirmReport>;
  /**
   * Returns the node whose member of a group would get an event now. `except` lists nodes that must not be
   * chosen.
   */
  findMember(group: string, topic: string, key: string | undefined, except?: ReadonlySet<string>): string | undefined;
  /**
   * Returns the event as the `onDeliver` hook passes it to a subscription, and throws what the hook throws. `undefined`
   * if there is no such hook.
   */
  readonly viewOf: ((event: BusEvent, subscription: string) => BusEvent | undefined) | undefined;
}

/**
 * Returns the options and the mark with which an event skips what `choose` selects. Throws `too-large` if the headers
 * have no space for the mark.
 */
export function applyBypass(
  draft: Draft,
  choose: ChooseBypassed,
): { options: PublishOptions; mark?: string } & Partial<Pick<Bypassed, 'later' | 'subscriptions'>> {
  const { groups, subscriptions, later } = choose(draft);
  const originalOptions = draft.options;
  const exceptGroups =
    originalOptions.exceptGroups === undefined ? groups : groups.concat(originalOptions.exceptGroups);
  // A spread followed by a field would create a new V8 hidden class for each event.
  const options = Object.assign({}, originalOptions, { exceptGroups });
  if (subscriptions.length === 0) return { options, later };
  const mark = createMark(draft.topic, subscriptions);
  if (!surelyFits(mark, originalOptions.headers)) {
    checkHeaderStrings({ [bypassHeader]: mark, ...originalOptions.headers });
  }
  return { options, mark, later, subscriptions };
}

/** Fast upper bound that avoids an exact byte count for small headers: a UTF-16 code unit takes at most three bytes. */
function surelyFits(mark: string, headers: PublishOptions['headers']): boolean {
  let count = 1;
  let length = bypassHeader.length + mark.length;
  for (const name in headers) {
    count += 1;
    length += name.length + (headers[name]?.length ?? 0);
  }
  return count <= headersMax && 3 * length <= headersBytesMax;
}
