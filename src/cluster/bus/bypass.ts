import type {
  BusAudience,
  BusEvent,
  ConfirmOptions,
  ConfirmReport,
  EventHandler,
  PublishOptions,
  Receipt,
} from './api.js';
import { headersBytesMax, headersMax } from '../../base/limits.js';
import { bypassHeader, createMark } from './bypass-mark.js';
import { checkHeaderTexts } from './event-options.js';
import type { Draft } from './hooks.js';

/** The receivers that the bus leaves out. */
export interface Bypassed {
  readonly groups: readonly string[];
  /** The ids of subscriptions without a group. */
  readonly subscriptions: readonly string[];
  /** The event may wait for others on its way to other nodes, until this calls `send`. A later event without it takes it along. */
  readonly later?: ((send: () => void) => void) | undefined;
}

/**
 * An option of `subscribe` for scalebus itself, for a subscription that `Bypassed.subscriptions` can name. Other nodes learn its id, so that they need
 * not send an event that passes it. The value is the handler for those events whose publisher, or a later priority, waits for the result.
 */
export const awaitedHandler: unique symbol = Symbol.for('scalebus.awaitedHandler');

/** An option of `subscribe` for scalebus itself. The handler reports its failures, and throws only to tell the publisher. So they are no faults of the bus. */
export const reportsFailures: unique symbol = Symbol.for('scalebus.reportsFailures');

/** An option of `subscribe` for scalebus itself. It wraps the handler together with the hook `onDeliver`, so it sees each event as it has arrived. */
export const aroundDelivery: unique symbol = Symbol.for('scalebus.aroundDelivery');

/** The options of `subscribe` for scalebus itself. */
export interface SinkOptions {
  readonly [aroundDelivery]?: (deliver: EventHandler) => EventHandler;
  readonly [reportsFailures]?: true;
  readonly [awaitedHandler]?: EventHandler;
}

/** Gets an event as the hooks have left it, with its topic in normal form, before anybody else does. */
export type ChooseBypassed = (draft: Draft) => Bypassed;

/** For a module that brings an event to some of its receivers by itself, because they must not miss it. */
export interface BusBypass {
  /** True if a hook may change the topic of an event. */
  readonly mayChangeTopics: boolean;
  readonly audience: BusAudience;
  /** Like `publish`, or with a `level` like `publishConfirmed`. Its report says `dropped` for a full queue, and `handler-failed` only for other failures. */
  publish(
    topic: string,
    value: unknown,
    options: ConfirmOptions,
    choose: ChooseBypassed,
  ): Receipt | Promise<ConfirmReport>;
  /**
   * Gives an event that a member has left behind to another member of its group and to nobody else, and waits until it is handled.
   * `except` MUST name the nodes without `groupOnlyCapability`. Rejects with `too-large` if the headers have no space for the mark.
   */
  passOn(event: BusEvent, group: string, except: readonly string[], timeoutMs: number): Promise<ConfirmReport>;
  /** The node whose member of a group would get an event now. `except` names other nodes that are not chosen. */
  findMember(group: string, topic: string, key: string | undefined, except?: ReadonlySet<string>): string | undefined;
  /** The event as the hook `onDeliver` gives it to a subscription. Throws what the hook throws. `undefined` without that hook. */
  readonly viewOf: ((event: BusEvent, subscription: string) => BusEvent | undefined) | undefined;
}

/** The options and the mark by which an event passes the chosen receivers. Throws `too-large` if the headers have no space for the mark. */
export function leaveOut(
  draft: Draft,
  choose: ChooseBypassed,
): { options: PublishOptions; mark?: string } & Partial<Pick<Bypassed, 'later' | 'subscriptions'>> {
  const { groups, subscriptions, later } = choose(draft);
  const given = draft.options;
  const exceptGroups = given.exceptGroups === undefined ? groups : groups.concat(given.exceptGroups);
  // A spread with a field behind it would make a new hidden class for each event.
  const options = Object.assign({}, given, { exceptGroups });
  if (subscriptions.length === 0) return { options, later };
  const mark = createMark(draft.topic, subscriptions);
  if (!surelyFits(mark, given.headers)) checkHeaderTexts({ [bypassHeader]: mark, ...given.headers });
  return { options, mark, later, subscriptions };
}

/** Few and short headers need no exact count, because a character has at most three bytes. */
function surelyFits(mark: string, headers: PublishOptions['headers']): boolean {
  let count = 1;
  let length = bypassHeader.length + mark.length;
  for (const name in headers) {
    count += 1;
    length += name.length + (headers[name]?.length ?? 0);
  }
  return count <= headersMax && 3 * length <= headersBytesMax;
}
