import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import type { DeviceMessage, DeviceOrigin, DeviceRef } from '../api/device.ts';
import { refToName } from '../directory/device-name.ts';
import type { Visit } from '../directory/device-visits.ts';
import { orderKeyOf } from './online-devices.ts';
import type { Session, SessionClient } from './session-client.ts';

/**
 * Whether a message takes its device over from another client. `takes`: from any client. `moves`: only from a
 * connectionless client, because the device has a new address. `shares`: never.
 */
export type TakeoverClaim = 'takes' | 'moves' | 'shares';

/**
 * Decides whether the messages of one client take their devices over. Several clients may send messages for the same
 * device, but only one has its session and gets its commands. To take a device over is to become that client. A script
 * that merely reports for a connected device must not do so.
 */
export class ClientClaims {
  readonly #client: SessionClient;
  /**
   * The devices to whose commands the client has subscribed without taking them over. It may be a mere observer, and
   * shows that it is the device only by also sending a message for it.
   */
  #subscribedDevices: BoundedMap<string, true> | undefined;
  /** The device of the client's last message. */
  #lastDevice: DeviceRef | undefined;

  constructor(client: SessionClient) {
    this.#client = client;
  }

  /** Makes the client's next message for this device take the device over. */
  takeOverWithNextMessage(device: DeviceRef): void {
    (this.#subscribedDevices ??= new BoundedMap(subscribedDevicesMax)).set(orderKeyOf(device), true);
  }

  cancelTakeover(device: DeviceRef): void {
    this.#subscribedDevices?.delete(orderKeyOf(device));
  }

  wasLastMessageFor({ product, id }: DeviceRef): boolean {
    return this.#lastDevice?.id === id && this.#lastDevice.product === product;
  }

  /** The product of the client's last message. */
  get product(): string | undefined {
    return this.#lastDevice?.product;
  }

  /** Returns how strongly a message claims its device, and records it as the client's last message. */
  claimOf({ kind, device }: DeviceOrigin & { readonly kind: string }): TakeoverClaim {
    const { takesOver: lacksSubscriptions, hasOtherTopics: isOtherBroker } = this.#client;
    this.#lastDevice = device;
    if (this.#subscribedDevices?.delete(orderKeyOf(device)) === true || kind === 'online') return 'takes';
    // On a transport with subscriptions, merely sending a message takes nothing over. On one without, commands go to
    // the client of the latest message.
    if (lacksSubscriptions !== true) return 'shares';
    // A connectionless client, which has `onlineForMs`, must not displace a real connection. The exception is our
    // client at another broker, through which the commands of all its devices must go.
    return this.#client.onlineForMs === undefined || isOtherBroker === true ? 'takes' : 'moves';
  }

  /**
   * Creates the request that lets the node with the device's session decide whether the device stays there. Without
   * `message`, it describes a subscription.
   */
  toVisit(device: DeviceRef, message?: DeviceMessage): Visit {
    const { clientId, onlineForMs } = this.#client;
    const reply = message?.kind === 'reply' ? message : undefined;
    return {
      name: refToName(device),
      clientId,
      hasConnection: onlineForMs === undefined,
      isMessage: message !== undefined,
      ...(reply && {
        reply: { commandId: reply.commandId, success: reply.success, output: reply.output, more: reply.more },
      }),
    };
  }
}

/** Checks whether a claim is strong enough to take a session from its client. */
export function isTakenBy(claim: TakeoverClaim, { client }: Session): boolean {
  return claim === 'takes' || (claim === 'moves' && client.onlineForMs !== undefined);
}

const subscribedDevicesMax = 10_000;
