import { errorText } from '../../../base/errors.ts';
import { within } from '../../../base/time/waiting.ts';
import type {
  Decoded,
  DecodedItem,
  DeviceClient,
  DeviceOrigin,
  DeviceRef,
  DirectoryAnswer,
  MessageOutcome,
  TransportMessage,
} from '../api/device.ts';
import type { DeviceServiceRequest } from '../api/service-requests.ts';
import {
  admitRequest,
  callService,
  handleDirectoryRequest,
  type RefusedRequest,
} from '../session/directory-requests.ts';
import type { InboxDeps } from '../session/inbox-deps.ts';
import { type Outcome, outcomeOf, type Step, Waiting } from '../session/message-order.ts';
import { type DeviceItem, isSameDevice, type SessionInbox } from '../session/session-inbox.ts';
import type { GuardedProtocol } from './guarded-protocol.ts';
import { toOldestFirst, withPauses } from './reading-lists.ts';
import { RetainedDevices } from './retained-devices.ts';

export interface ProtocolInboxDeps extends InboxDeps {
  readonly protocol: GuardedProtocol;
  readonly onResponseFailed: (client: DeviceClient, error: unknown) => void;
}

type ItemOfKind<Kind> = Extract<DecodedItem, { readonly kind: Kind }>;

/** The progress through the items of one message. */
interface ItemCursor {
  readonly items: readonly DecodedItem[];
  readonly message: TransportMessage;
  /** Whether its responses wait for those of earlier messages. The response of a service does not. */
  readonly isOrdered: boolean;
  /** The next item. */
  index: number;
  /** The combined outcome of the earlier items. */
  outcome: Outcome;
  /** True if an item was refused in a way after which a broker must not forward the message. */
  isWithheld: boolean;
}

const decodeMsMax = 10_000;

/**
 * Turns the messages of one client of a gateway into values for its `SessionInbox`. The protocol decodes each message into
 * items, such as a report, a login, a response to send (`send`) or a continuation of the decoding (`more`).
 *
 * A response, and a request to a service, wait until the items before them are accepted, because the response is often
 * the acknowledgement. They keep their order among each other, but later messages do not wait for them.
 */
export class ProtocolInbox {
  readonly #deps: ProtocolInboxDeps;
  readonly #client: DeviceClient;
  readonly #inbox: SessionInbox;
  readonly #connectedAtMs: number;
  /** Applies the client's retained MQTT messages. Created on first use. */
  #retained: RetainedDevices | undefined;
  /** Settles when the responses that wait for their messages have been sent. */
  #lastResponse: Promise<unknown> | undefined;

  constructor(deps: ProtocolInboxDeps, client: DeviceClient, inbox: SessionInbox) {
    this.#deps = deps;
    this.#client = client;
    this.#inbox = inbox;
    this.#connectedAtMs = deps.clock.wallMs();
  }

  onMessage(message: TransportMessage): Outcome {
    const { order } = this.#inbox;
    // Messages that expect a response come from many devices, and are not ordered among each other.
    if (message.response !== undefined) return outcomeOf(this.#admitChildAndDecode(message));
    if (order.tail === undefined) return order.hold(this.#admitChildAndDecode(message));
    if (order.isFull) return this.#inbox.refuse(message, 'overloaded', 'too many of its messages wait');
    const cloned = { ...message, payload: new Uint8Array(message.payload) };
    return order.enqueue(cloned.topic.length + cloned.payload.length, () => this.#admitChildAndDecode(cloned));
  }

  /**
   * A broker sets `child` if the topic belongs to a child of the client. The directory must then confirm the parent before
   * decoding: the broker forwards even an undecodable message to its subscribers, and that would skip the check for each
   * item. A broker's payloads stay valid, so this wait needs no copy.
   */
  #admitChildAndDecode(message: TransportMessage): Step {
    const { child } = message;
    if (child === undefined) return this.#decode(message);
    if (!this.#inbox.allows(child)) return this.#inbox.refuseVerdict('not-authorized', child.device, message);
    return this.#inbox.whenAdmitted(child, message, () => this.#decode(message));
  }

  #decode(message: TransportMessage): Step {
    const { charges, protocol, clock } = this.#deps;
    const inbox = this.#inbox;
    const refusal = charges.takeMessage(this.#client, message.payload.length);
    if (refusal !== undefined) {
      return inbox.refuse(message, refusal.limit === 'messageBytesMax' ? 'payload-invalid' : 'overloaded', refusal.why);
    }
    const decoded = protocol.decode(message, this.#client);
    if (!(decoded instanceof Promise)) return this.#onDecoded(decoded, message);
    return inbox.order.after(within(clock, decodeMsMax, decoded, 'no result').catch(errorText), (result) =>
      typeof result === 'string'
        ? inbox.refuse(message, 'retry', `decode: ${result}`)
        : this.#onDecoded(result, message),
    );
  }

  #onDecoded(result: Decoded, message: TransportMessage): Step {
    const inbox = this.#inbox;
    if (this.#deps.needsLogin && !inbox.isLoggedIn && !this.#deps.isBroker) {
      const [first] = [result].flat();
      if (first !== undefined && 'fault' in first) {
        return inbox.refuseAndClose(message, `its first message is not a login: ${first.why}`);
      }
      if (first?.kind !== 'login') return inbox.refuseAndClose(message, 'its first message is not a login');
    }
    const decoded = message.child === undefined ? result : withParent(result, message.child);
    if ('fault' in decoded) return inbox.refuseUnreadable(decoded, message);
    if (!('kind' in decoded)) return this.#onItems(toCursor(this.#sortOldestFirst(decoded), message));
    return isResponse(decoded) ? this.#onItems(toCursor([decoded], message)) : this.#onItem(decoded, message);
  }

  #sortOldestFirst(items: readonly DecodedItem[]): readonly DecodedItem[] {
    return toOldestFirst(items, this.#deps.products, this.#deps.clock.wallMs());
  }

  /**
   * Handles the remaining items of a message. A refused item does not affect the others. The message gets the outcome of
   * the first refusal, unless an item must be resent.
   */
  #onItems(cursor: ItemCursor): Step {
    const { order } = this.#inbox;
    const { items, message, index: from } = cursor;
    for (let item = items[from]; item !== undefined; item = items[cursor.index]) {
      const wait = this.#findWait(cursor, item, cursor.index > from);
      if (wait !== undefined) return wait;
      cursor.index += 1;
      const step = isSkippedAfter(cursor.outcome, item) ? 'taken' : this.#onItem(item, message);
      if (step instanceof Waiting) {
        return order.after(step.dispatched, ({ outcome }) => this.#onItems(addOutcome(cursor, outcome)));
      }
      addOutcome(cursor, step);
    }
    return this.#finish(cursor, cursor.outcome);
  }

  /** A promise would tell a broker that the whole message is published, so a message with a refused item waits instead. */
  #finish({ isWithheld }: ItemCursor, outcome: Outcome): Step {
    return isWithheld && typeof outcome !== 'string' ? this.#inbox.order.after(outcome, (last) => last) : outcome;
  }

  /** Returns the step that handles the rest of a message later, if its next item cannot be handled now. */
  #findWait(cursor: ItemCursor, item: DecodedItem, hasHandledItem: boolean): Step | undefined {
    const { order } = this.#inbox;
    const { items, index, outcome, isOrdered } = cursor;
    const isPending = typeof outcome !== 'string';
    const earlier = isOrdered ? this.#lastResponse : undefined;
    if (isResponse(item) && (isPending || earlier !== undefined) && items.slice(index).every(isResponse)) {
      return this.#finish(cursor, this.#respondLater(cursor, earlier));
    }
    if (isPending && (item.kind === 'send' || item.kind === 'more')) {
      return order.after(outcome, (last) => this.#onItems({ ...cursor, outcome: last }));
    }
    return hasHandledItem && order.isSliceUsedUp
      ? order.after(Promise.resolve(), () => this.#onItems(cursor))
      : undefined;
  }

  /** Handles the responses at the end of a message when it is confirmed, and after the `earlier` responses. */
  #respondLater(cursor: ItemCursor, earlier: Promise<unknown> | undefined): Outcome {
    const { items, index, outcome, message, isOrdered } = cursor;
    const respond = async (): Promise<MessageOutcome> => {
      let [result] = await Promise.all([outcome, earlier]);
      for (const item of items.slice(index)) {
        if (result !== 'taken') break;
        result = await outcomeOf(
          item.kind === 'send' ? this.#send(item.message, message) : this.#onItem(item, message),
        );
      }
      return result;
    };
    if (!isOrdered) return respond();
    const last: Promise<MessageOutcome> = respond().finally(() => {
      if (this.#lastResponse === last) this.#lastResponse = undefined;
    });
    this.#lastResponse = last;
    return last;
  }

  #onItem(item: DecodedItem, message: TransportMessage): Step {
    const inbox = this.#inbox;
    const refusal = inbox.refuseIfEnded(message);
    if (refusal !== undefined) return refusal;
    if (item.kind === 'send') return this.#send(item.message, message);
    if (item.kind === 'more') return this.#readMore(item, message);
    if (item.kind === 'login') {
      return inbox.logIn(item, message, () => item.refusal && this.#send(item.refusal, message));
    }
    if (item.kind === 'unreadable') return this.#onUnreadablePart(item, message);
    // A will that this node has caused does not show that the device has failed. Its session ends with the connection
    // instead, with the reason `stopping`, which gives the device time to reconnect before an alarm is raised.
    if (item.kind === 'offline' && message.isForcedWill === true) return 'taken';
    // A protocol sets `retainedAs` on an item that only repeats known state, to have it treated as a retained message.
    const retainedTopic = item.retainedAs ?? (message.isRetained === true ? message.topic : undefined);
    if (retainedTopic !== undefined) return this.#onRetained(item, retainedTopic, message);
    if (item.kind !== 'offline') return inbox.accept(item, message);
    this.#getRetainedDevices().onLeft(item.device);
    inbox.leave(item.device);
    return 'taken';
  }

  #onUnreadablePart({ device, via, why }: ItemOfKind<'unreadable'>, message: TransportMessage): MessageOutcome {
    if (!this.#inbox.allows({ device, via })) return this.#inbox.refuseDevice(device, message, 'not-authorized');
    this.#deps.host.reportDrop(device, why);
    return 'taken';
  }

  /** Handles an item of a retained message of `topic`. It updates state, but is not published as an event. */
  #onRetained(item: DeviceItem | ItemOfKind<'offline'>, topic: string, message: TransportMessage): Step {
    const inbox = this.#inbox;
    // With `parent`, the message was replayed only to learn which children of that device are online.
    if (message.parent !== undefined && !isStateOfChild(item, message.parent)) return 'taken';
    // Retained events and replies are stale, so they are ignored without any check. The exception is a message with
    // `isCopy`, which a migration tool has copied from another broker. It changes no device, but the broker forwards it
    // and any client can set that mark, so it must pass the same checks as a live message.
    if ((item.kind === 'event' || item.kind === 'reply') && message.isCopy !== true) return 'taken';
    if (!inbox.allows(item)) return inbox.refuseDevice(item.device, message, 'not-authorized');
    return inbox.whenAdmitted(item, message, (admitted) => {
      if (inbox.isClosed || inbox.isRevoked || message.isCopy === true) return 'taken';
      const filtered = admitted.kind === 'report' ? inbox.withoutSecret(admitted) : admitted;
      const why = this.#getRetainedDevices().applyItem(filtered, topic);
      if (why === undefined) return 'taken';
      return inbox.refuseUnreadable({ fault: 'payload-invalid', why, sender: admitted.device }, message);
    });
  }

  #getRetainedDevices(): RetainedDevices {
    this.#retained ??= new RetainedDevices(this.#deps, this.#client, this.#connectedAtMs);
    this.#inbox.assumedStates = this.#retained;
    return this.#retained;
  }

  /** Continues a deferred decoding, after fetching the data that it `needs`, or else after yielding to the event loop. */
  #readMore(item: ItemOfKind<'more'>, message: TransportMessage): Step {
    const { needs } = item;
    const { order } = this.#inbox;
    if (needs === undefined) return order.after(this.#deps.pause(), () => this.#read(item, undefined, message));
    if (needs.asks?.kind === 'request') return this.#request(item, needs.device, needs.asks, message);
    const fetching = handleDirectoryRequest(this.#deps, this.#inbox.toRequester(message), needs);
    return order.after(fetching, (result) => this.#read(item, result, message));
  }

  /**
   * Sends a request to a service. A connection goes on meanwhile, and gets the response whenever it is ready, because the
   * service may send the device a command and wait for the reply.
   */
  #request(
    item: ItemOfKind<'more'>,
    device: DeviceRef,
    request: DeviceServiceRequest,
    message: TransportMessage,
  ): Step {
    const inbox = this.#inbox;
    const requester = inbox.toRequester(message);
    return inbox.order.after(admitRequest(this.#deps, requester, device, request), (refusal) => {
      if (refusal !== undefined) return this.#read(item, refusal, message);
      // The device sends this message again, and the service would get it twice.
      if (message.resends?.mustResend === true) return 'retry';
      const answered = callService(this.#deps, requester, device, inbox.withoutSecretInput(request)).then((result) =>
        inbox.isClosed ? 'taken' : outcomeOf(this.#read(item, result, message)),
      );
      if (message.response !== undefined) return answered;
      answered.catch((error: unknown) => this.#deps.onResponseFailed(this.#client, error));
      return 'taken';
    });
  }

  #read(
    { read, needs }: ItemOfKind<'more'>,
    result: DirectoryAnswer | RefusedRequest | undefined,
    message: TransportMessage,
  ): Step {
    if (result !== undefined && 'outcome' in result) {
      return result.why === undefined ? result.outcome : this.#inbox.refuse(message, result.outcome, result.why);
    }
    const decoded = this.#deps.protocol.readMore(() => read(result), this.#client);
    if ('fault' in decoded) return this.#inbox.refuseUnreadable(decoded, message);
    const items = withPauses(this.#sortOldestFirst([decoded].flat()));
    return this.#onItems(toCursor(items, message, needs?.asks?.kind !== 'request'));
  }

  #send(outgoing: TransportMessage, { response }: TransportMessage): MessageOutcome {
    if (response !== undefined) addToResponse(response, outgoing);
    else this.#client.send(outgoing).catch((error: unknown) => this.#deps.onResponseFailed(this.#client, error));
    return 'taken';
  }
}

function toCursor(items: readonly DecodedItem[], message: TransportMessage, isOrdered = true): ItemCursor {
  return {
    items,
    message,
    isOrdered: isOrdered && message.response === undefined,
    index: 0,
    outcome: 'taken',
    isWithheld: false,
  };
}

/** Whether an item is a response, or a request that leads to one. */
function isResponse(item: DecodedItem): boolean {
  return item.kind === 'send' || (item.kind === 'more' && item.needs?.asks?.kind === 'request');
}

/** Sets the parent (`via`) on all items that belong to the given child. */
function withParent(decoded: Decoded, { device, via }: DeviceOrigin): Decoded {
  if ('fault' in decoded) return decoded;
  const isChild = (item: DecodedItem): boolean => 'device' in item && isSameDevice(item.device, device);
  return [decoded].flat().map((item) => (isChild(item) ? Object.assign({}, item, { via }) : item));
}

function isStateOfChild({ kind, via }: DeviceOrigin & { readonly kind: string }, parent: DeviceRef): boolean {
  return (kind === 'online' || kind === 'offline') && via !== undefined && isSameDevice(via, parent);
}

/**
 * Whether to skip an item, given the outcome of the items before it. A response is sent only if those were accepted.
 * Decoding stops for a client that is not authorized.
 */
function isSkippedAfter(outcome: Outcome, item: DecodedItem): boolean {
  return isResponse(item) ? outcome !== 'taken' : item.kind === 'more' && outcome === 'not-authorized';
}

/** Adds the outcome of an item to that of its message. */
function addOutcome(cursor: ItemCursor, next: Outcome): ItemCursor {
  const before = cursor.outcome;
  cursor.isWithheld ||= next === 'not-authorized' || next === 'retry' || next === 'overloaded';
  cursor.outcome =
    typeof before === 'string' && typeof next === 'string'
      ? combineOutcomes(before, next)
      : Promise.all([before, next]).then((both) => combineOutcomes(...both));
  return cursor;
}

/** Combines two outcomes of one message. `retry` always wins, and otherwise the first refusal does. */
function combineOutcomes(before: MessageOutcome, next: MessageOutcome): MessageOutcome {
  if (next === 'retry') return next;
  return before !== 'taken' || next === 'no-subscribers' ? before : next;
}

/** Appends a message of the protocol to the response of a request. */
function addToResponse(response: NonNullable<TransportMessage['response']>, result: TransportMessage): void {
  const { body } = response;
  response.body = body === undefined ? result.payload : Uint8Array.from([...body, ...result.payload]);
  response.isBytes = result.isBytes;
  response.fileBytes = result.fileBytes;
}
