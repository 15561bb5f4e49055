import { BoundedMap } from '../../../base/collections/bounded-map.js';
import type { DeviceClient, DeviceMessage, DeviceOrigin, DeviceRef, DeviceSession } from '../api/device.js';
import { refToName } from '../directory/device-name.js';
import type { Visit } from '../directory/device-visits.js';
import { orderKeyOf } from './online-devices.js';

/**
 * How much a message wants its device. `takes`: from any client. `moves`: only from a client without a connection, because the device has a new
 * address. `shares`: it leaves the device with the client that has it.
 */
export type Claim = 'takes' | 'moves' | 'shares';

/** Decides whether the messages of one client take their devices over. */
export class ClientClaims {
  readonly #client: DeviceClient;
  /** The devices whose commands it has asked for, although it may be a mere reader. */
  #watched: BoundedMap<string, true> | undefined;
  /** The device of its last message. */
  #last: DeviceRef | undefined;

  constructor(client: DeviceClient) {
    this.#client = client;
  }

  /** Its next message for the device takes the device over. */
  watch(device: DeviceRef): void {
    (this.#watched ??= new BoundedMap(watchedMax)).set(orderKeyOf(device), true);
  }

  unwatch(device: DeviceRef): void {
    this.#watched?.delete(orderKeyOf(device));
  }

  hasSpokenFor({ product, id }: DeviceRef): boolean {
    return this.#last?.id === id && this.#last.product === product;
  }

  /** The product of its last message. */
  get product(): string | undefined {
    return this.#last?.product;
  }

  claimOf({ kind, device }: DeviceOrigin & { readonly kind: string }): Claim {
    const { takesOver, hasOtherTopics } = this.#client;
    this.#last = device;
    if (this.#watched?.delete(orderKeyOf(device)) === true || kind === 'online') return 'takes';
    if (takesOver !== true) return 'shares';
    // The client of another broker carries the commands of all its devices.
    return this.#client.onlineForMs === undefined || hasOtherTopics === true ? 'takes' : 'moves';
  }

  /** What the node that has a device needs to know. Without `message` it is about a subscription. */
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

/** Whether a claim is enough to take a session from its client. */
export function isTakenBy(claim: Claim, { client }: DeviceSession): boolean {
  return claim === 'takes' || (claim === 'moves' && client.onlineForMs !== undefined);
}

const watchedMax = 10_000;
