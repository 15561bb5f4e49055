import { after, type Clock } from '../../core/clock.js';
import { commandPattern, onlinePattern, reportTopic } from '../../core/device-topic.js';
import { ClusterError } from '../../core/errors.js';
import { segmentToText } from '../../core/topic.js';
import type { BusEvent, BusSubscription, RespondHandler } from '../../spi/bus.js';
import type {
  ClientEnd,
  DeviceClient,
  DeviceOrigin,
  DeviceRef,
  DeviceSession,
  SessionEvent,
  Sessions,
} from '../../spi/device.js';
import type { GatewayCounters } from './gateway-counters.js';
import { announceOffline, announceOnline, type PresenceDeps } from './presence.js';

/** What the online devices of a gateway need. */
export interface OnlineDevicesDeps extends PresenceDeps {
  readonly sessions: Sessions;
  readonly counters: GatewayCounters;
  /** Makes the handler for the commands of one device. */
  readonly createResponder: (session: DeviceSession) => RespondHandler;
  /** A device has gone: its commands cannot be answered any more. */
  readonly onGone: (session: DeviceSession) => void;
}

/** What a gateway keeps for each device that is online. */
export interface OnlineDevice {
  readonly reportTopic: string;
  readonly orderKey: string;
  via?: DeviceRef | undefined;
}

/**
 * The devices that a gateway's clients carry. Each of them is announced on the bus and has a responder for its commands. Only the node
 * that holds the device has that responder, so a command to a device that is not connected fails at once with `no-responders`.
 *
 * When a device appears at another node, it is dropped here. If two nodes got it within `concurrentMs` of each other, each by its own
 * clock, the node with the greater name keeps it.
 */
export class OnlineDevices {
  readonly #deps: OnlineDevicesDeps;
  readonly #clients = new Set<DeviceClient>();
  readonly #states = new Map<DeviceSession, DeviceState>();
  readonly #releases: (() => void)[] = [];

  constructor(deps: OnlineDevicesDeps) {
    this.#deps = deps;
  }

  get size(): number {
    return this.#states.size;
  }

  /** Begins to follow the sessions and the devices of other nodes. `id` names the bus subscription. */
  start(id: string): void {
    const { bus, sessions } = this.#deps;
    this.#releases.push(sessions.listen((event) => this.#onSession(event)));
    const elsewhere = bus.subscribe(onlinePattern, (event) => this.#onOnlineElsewhere(event), { id, local: false });
    this.#releases.push(() => elsewhere.stop());
  }

  /** Ends the sessions of clients that a component has left connected, because other gateways of the node may use the same table. */
  stop(): void {
    for (const client of this.#clients) this.remove(client, 'stopping');
    for (const release of this.#releases.splice(0)) release();
  }

  /** A client has connected. */
  add(client: DeviceClient): void {
    this.#clients.add(client);
  }

  /** A client has gone, and its devices with it. */
  remove(client: DeviceClient, end: ClientEnd): void {
    for (const session of this.#deps.sessions.of(client)) {
      const state = this.#states.get(session);
      if (state !== undefined) state.end = end;
      this.#deps.sessions.close(session);
    }
    this.#clients.delete(client);
  }

  /** A device has sent something. */
  heard(session: DeviceSession, origin: DeviceOrigin): void {
    const state = origin.via === undefined ? undefined : this.#states.get(session);
    if (state !== undefined) state.via = origin.via;
  }

  /** A device is offline by a message, while its client stays. */
  leave(session: DeviceSession): void {
    const state = this.#states.get(session);
    if (state !== undefined) state.end = 'left';
    this.#deps.sessions.close(session);
  }

  /** What is kept for a device; `undefined` if another gateway of this node carries it. */
  find(session: DeviceSession): OnlineDevice | undefined {
    return this.#states.get(session);
  }

  #onSession(event: SessionEvent): void {
    if (event.kind === 'closed') {
      this.#detach(event.session, true);
      return;
    }
    if (event.kind === 'replaced') {
      this.#detach(event.previous, false);
      this.#disconnect(event.previous.client);
    }
    if (this.#clients.has(event.session.client)) this.#attach(event.session);
  }

  #attach(session: DeviceSession): void {
    const { clock, sessions, logger, counters } = this.#deps;
    const { device } = session;
    const responder = this.#respond(session);
    if (responder instanceof ClusterError) {
      // A device that cannot get commands is not online. Its next message tries again.
      logger.error('the bus refused the commands of a device', { device, error: responder });
      sessions.close(session);
      return;
    }
    this.#states.set(session, {
      responder,
      reportTopic: reportTopic(device),
      orderKey: orderKeyOf(device),
      openedAt: clock.now(),
      end: 'lost',
      moved: false,
    });
    counters.online += 1;
    announceOnline(this.#deps, session);
  }

  #respond(session: DeviceSession): BusSubscription | ClusterError {
    try {
      return this.#deps.bus.respond(commandPattern(session.device), this.#deps.createResponder(session));
    } catch (error) {
      return ClusterError.from(error, 'internal');
    }
  }

  #detach(session: DeviceSession, isOffline: boolean): void {
    const state = this.#states.get(session);
    if (state === undefined) return;
    this.#states.delete(session);
    state.responder.stop();
    this.#deps.onGone(session);
    // A device that is online at another node must not be announced as offline.
    if (!isOffline || state.moved) return;
    this.#deps.counters.offline += 1;
    announceOffline(this.#deps, session, state.end);
  }

  /** Disconnects a client whose last device another client has taken over. A client with more devices stays. */
  #disconnect(client: DeviceClient): void {
    if (!this.#clients.has(client) || this.#deps.sessions.of(client).length > 0) return;
    this.#deps.counters.takenOver += 1;
    client.close('taken-over');
  }

  #onOnlineElsewhere(event: BusEvent): void {
    const { sessions, clock, nodeName, counters } = this.#deps;
    const { product = '', device = '' } = event.captures;
    const session = sessions.find({ product: segmentToText(product), id: segmentToText(device) });
    const state = session === undefined ? undefined : this.#states.get(session);
    if (session === undefined || state === undefined || event.source === nodeName) return;
    const isConcurrent = clock.now() < after(state.openedAt, concurrentMs);
    if (isConcurrent && nodeName > event.source) {
      announceOnline(this.#deps, session);
      return;
    }
    state.moved = true;
    counters.moved += 1;
    sessions.close(session);
    this.#disconnect(session.client);
  }
}

/** The key that keeps the messages of one device in order. */
export function orderKeyOf({ product, id }: DeviceRef): string {
  return `${product}/${id}`;
}

interface DeviceState extends OnlineDevice {
  readonly responder: BusSubscription;
  readonly openedAt: ReturnType<Clock['now']>;
  /** How the device's client has ended. */
  end: ClientEnd;
  /** The device is online at another node. */
  moved: boolean;
}

/** Longer than an event needs to reach every node, and shorter than a device needs to move away and come back. */
const concurrentMs = 1000;
