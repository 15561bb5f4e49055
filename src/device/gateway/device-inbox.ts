import { errorText } from '../../core/errors.js';
import type {
  DecodedItem,
  DeviceClient,
  DeviceLogin,
  DeviceOrigin,
  DeviceProtocol,
  DeviceRef,
  DeviceSession,
  MessageOutcome,
  Sessions,
  TransportMessage,
} from '../../spi/device.js';
import type { DeviceCommands } from './device-commands.js';
import type { DevicePublisher } from './device-publisher.js';
import type { GatewayCounters } from './gateway-counters.js';
import type { OnlineDevices } from './online-devices.js';

/** Checks a client's claim to be a device, within a limited time. Resolves with the reason of a refusal, or `undefined`. */
export type CheckLogin = (login: DeviceLogin, client: DeviceClient) => Promise<string | undefined>;

/** What the inboxes of a gateway share. */
export interface InboxDeps {
  readonly protocol: DeviceProtocol;
  readonly needsLogin: boolean;
  readonly isShared: boolean;
  readonly sessions: Sessions;
  readonly devices: OnlineDevices;
  readonly commands: DeviceCommands;
  readonly publisher: DevicePublisher;
  readonly counters: GatewayCounters;
  readonly login: CheckLogin | undefined;
  /** Counts and reports a message that was not accepted; returns `outcome`. */
  readonly refuse: (client: DeviceClient, topic: string, outcome: MessageOutcome, why: string) => MessageOutcome;
}

type Outcome = MessageOutcome | Promise<MessageOutcome>;

/** Handles the messages of one client, in order. */
export class DeviceInbox {
  readonly #deps: InboxDeps;
  readonly #client: DeviceClient;
  /** After a login the client speaks only for this device and its children. */
  #identity: DeviceRef | undefined;
  /** The end of the last message that later ones must wait for. */
  #tail: Promise<MessageOutcome> | undefined;
  #waiting = 0;
  #isClosed = false;

  constructor(deps: InboxDeps, client: DeviceClient) {
    this.#deps = deps;
    this.#client = client;
  }

  /** Messages that still wait must not open a session for a client that has gone. */
  close(): void {
    this.#isClosed = true;
  }

  /** Whether the client may speak for a device, or get its commands. */
  allows({ device, via }: DeviceOrigin): boolean {
    const identity = this.#identity;
    if (identity === undefined ? this.#deps.needsLogin : !isSameDevice(identity, via ?? device)) return false;
    return this.#client.allows(device);
  }

  onMessage(message: TransportMessage): Outcome {
    return this.#tail === undefined ? this.#read(message) : this.#enqueue(this.#tail, message);
  }

  #enqueue(tail: Promise<MessageOutcome>, message: TransportMessage): Outcome {
    if (this.#waiting >= waitingMax) return this.#refuse(message, 'overloaded', 'too many of its messages wait');
    const kept = { ...message, payload: Uint8Array.from(message.payload) };
    return this.#hold(tail.then(() => this.#read(kept)));
  }

  #hold(work: Promise<MessageOutcome>): Promise<MessageOutcome> {
    this.#waiting += 1;
    this.#tail = work.finally(() => {
      this.#waiting -= 1;
      if (this.#waiting === 0) this.#tail = undefined;
    });
    return this.#tail;
  }

  #read(message: TransportMessage): Outcome {
    const decoded = this.#deps.protocol.decode(message, this.#client);
    if ('fault' in decoded) {
      const isOtherTopic = decoded.fault === 'topic-invalid' && this.#deps.isShared;
      return isOtherTopic ? decoded.fault : this.#refuse(message, decoded.fault, decoded.why);
    }
    if ('kind' in decoded && decoded.kind !== 'login') return this.#onItem(decoded, message);
    const outcome = this.#onItems('kind' in decoded ? [decoded] : decoded, message, 0, 'taken');
    return typeof outcome === 'string' || this.#tail !== undefined ? outcome : this.#hold(outcome);
  }

  /** One refused item does not cost the others. The frame has the outcome of the first refusal. */
  #onItems(items: readonly DecodedItem[], message: TransportMessage, from: number, before: MessageOutcome): Outcome {
    let result = before;
    for (let index = from; index < items.length; index += 1) {
      const item = items[index];
      if (item === undefined || (item.kind === 'send' && result !== 'taken')) continue;
      const outcome = this.#onItem(item, message);
      if (typeof outcome === 'string') result = combine(result, outcome);
      else {
        const earlier = result;
        return outcome.then((last) => this.#onItems(items, message, index + 1, combine(earlier, last)));
      }
    }
    return result;
  }

  #onItem(item: DecodedItem, message: TransportMessage): Outcome {
    if (this.#isClosed) return this.#refuse(message, 'retry', 'the connection ended before the message was handled');
    if (item.kind === 'send') return this.#send(item.message);
    if (item.kind === 'login') return this.#logIn(item, message);
    const { sessions, devices, publisher, commands, counters } = this.#deps;
    if (item.kind === 'offline') {
      const session = sessions.find(item.device);
      // The will of an old connection must not end the session of a new one.
      if (session?.client === this.#client) devices.leave(session);
      return 'taken';
    }
    const session = this.#sessionFor(item, item.kind === 'online' || this.#client.takesOver === true);
    if (typeof session === 'string') return this.#refuseDevice(item.device, message, session);
    devices.heard(session, item);
    if (item.kind === 'online') return 'taken';
    if (item.kind !== 'reply') return publisher.publish(session, devices.find(session), item, message);
    const match = commands.answer(session, item);
    if (match === 'late') counters.repliesLate += 1;
    else if (match === 'unknown') counters.repliesUnknown += 1;
    return 'taken';
  }

  /** The device's session; a new one if it has none. */
  #sessionFor(origin: DeviceOrigin, takesOver: boolean): DeviceSession | 'not-authorized' | 'overloaded' {
    const { sessions, devices } = this.#deps;
    if (origin.via !== undefined) {
      const own = { device: origin.via };
      const parent = this.#sessionFor(own, takesOver);
      if (typeof parent === 'string') return parent;
      devices.heard(parent, own);
    }
    const session = sessions.find(origin.device);
    if (session?.client === this.#client) return session;
    if (!this.allows(origin)) return 'not-authorized';
    if (session !== undefined && !takesOver && origin.via === undefined) return session;
    return sessions.open(origin.device, this.#client) ?? 'overloaded';
  }

  async #logIn(login: DecodedItem & { kind: 'login' }, message: TransportMessage): Promise<MessageOutcome> {
    const { device, refusal } = login;
    const why = this.#client.allows(device)
      ? await this.#deps.login?.(login, this.#client).catch(errorText)
      : 'the client may not speak for it';
    if (why === undefined) {
      this.#identity = device;
      return this.#onItem({ kind: 'online', device }, message);
    }
    if (refusal !== undefined) this.#send(refusal);
    return this.#turnAway(message, `the login of ${device.product}/${device.id} was refused: ${why}`);
  }

  #send(message: TransportMessage): MessageOutcome {
    this.#client.send(message).catch(() => {
      this.#deps.counters.answersFailed += 1;
    });
    return 'taken';
  }

  #refuseDevice(device: DeviceRef, message: TransportMessage, outcome: MessageOutcome): MessageOutcome {
    const name = `${device.product}/${device.id}`;
    if (outcome === 'overloaded') {
      return this.#refuse(message, outcome, `too many devices are connected already; ${name} is one more`);
    }
    if (this.#identity === undefined && this.#deps.needsLogin) return this.#turnAway(message, `${name} did not log in`);
    return this.#refuse(message, outcome, name);
  }

  #turnAway(message: TransportMessage, why: string): MessageOutcome {
    this.#isClosed = true;
    this.#client.close('not-authorized');
    return this.#refuse(message, 'not-authorized', why);
  }

  #refuse(message: TransportMessage, outcome: MessageOutcome, why: string): MessageOutcome {
    return this.#deps.refuse(this.#client, message.topic, outcome, why);
  }
}

const waitingMax = 64;

function combine(before: MessageOutcome, next: MessageOutcome): MessageOutcome {
  return before !== 'taken' || next === 'no-subscribers' ? before : next;
}

function isSameDevice(one: DeviceRef, other: DeviceRef): boolean {
  return one.id === other.id && one.product === other.product;
}
