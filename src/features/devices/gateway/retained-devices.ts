import type { DecodedItem, DeviceClient, DeviceOrigin, DeviceRef } from '../api/device.ts';
import { refToName } from '../directory/device-name.ts';
import type { GatewayHost } from '../directory/gateway-host.ts';
import { goodValues } from '../directory/good-values.ts';
import { type DevicePublisher, findReportTimeMs } from '../session/device-publisher.ts';
import type { OnlineDevices } from '../session/online-devices.ts';
import { RetainedStates } from './retained-states.ts';
import type { Session } from '../session/session-client.ts';
import type { SessionTable } from '../session/session-table.ts';

export interface RetainedDeps {
  readonly host: GatewayHost;
  readonly sessions: SessionTable;
  readonly devices: OnlineDevices;
  readonly publisher: DevicePublisher;
}

/**
 * Applies the retained MQTT messages that one gateway client delivers. A broker replays them on subscription, so their
 * age is unknown, unlike that of a live message, which a device has just sent. They set the latest values and online
 * states of devices, but are not published as reports or events.
 *
 * `RetainedStates` decides which devices are online. This class carries out its decisions by opening and closing
 * sessions, which bind a device to the client.
 */
export class RetainedDevices {
  readonly #deps: RetainedDeps;
  readonly #client: DeviceClient;
  readonly #states: RetainedStates;
  /** Sessions that were opened by a retained message and have had no live message yet. */
  readonly #assumedOnline = new WeakSet<Session>();
  /** Sessions that have had a live message. */
  readonly #live = new WeakSet<Session>();

  /**
   * Retained values are stored with a time before `connectedAtMs`, so that every live value of this connection is newer
   * and replaces them.
   */
  constructor(deps: RetainedDeps, client: DeviceClient, connectedAtMs: number) {
    this.#deps = deps;
    this.#client = client;
    this.#states = new RetainedStates(
      {
        presenceOf: (device) => this.#presenceOf(device),
        open: (origin) => this.#open(origin),
        close: (device, reason) => this.#close(device, reason),
        // Stores a report as the device's latest values, with its own time if that is earlier than the connection.
        storeValues: ({ device, properties, quality, timeMs, partial }) => {
          const storedMs = Math.min(connectedAtMs - 1, findReportTimeMs(timeMs, connectedAtMs) ?? Infinity);
          deps.host.localDevices.storeValues(
            refToName(device),
            storedMs,
            goodValues(properties, quality),
            partial === true,
          );
        },
      },
      client.devicesMax ?? 10_000,
    );
  }

  /**
   * Applies one decoded item (a report, or an online or offline notice) of the message that is retained on `topic`.
   * Returns the reason if the item is a report that does not fit the model of the device's product.
   */
  applyItem(item: DecodedItem, topic: string): string | undefined {
    // A parent device, such as a Zigbee bridge, has removed this child from its list of children. If the child has a
    // session with another client, it has moved to another parent and must stay online.
    if (item.kind === 'offline' && item.isRemoved === true && this.#isOfOtherClient(item.device)) return undefined;
    if (item.kind === 'online' || item.kind === 'offline') this.#states.applyItem(item, topic);
    if (item.kind !== 'report') return undefined;
    const checked = this.#deps.publisher.check(item);
    if (typeof checked === 'string') return checked;
    if (checked.kind === 'report') this.#states.applyItem(checked, topic);
    return undefined;
  }

  /** Records that a live message has arrived for a device, which also counts for its parent. */
  onLiveMessage({ device, via }: DeviceOrigin): void {
    this.#markLive(device);
    if (via !== undefined) this.#markLive(via);
  }

  /** Records that a live message has reported a device offline. */
  onLeft(device: DeviceRef): void {
    this.#states.onLeft(device);
  }

  isReportedOffline(device: DeviceRef): boolean {
    return this.#states.isReportedOffline(device);
  }

  #isOfOtherClient(device: DeviceRef): boolean {
    return (this.#deps.sessions.find(device)?.client ?? this.#client) !== this.#client;
  }

  #markLive(device: DeviceRef): void {
    const session = this.#deps.sessions.find(device);
    if (session === undefined || this.#live.has(session)) return;
    this.#live.add(session);
    this.#assumedOnline.delete(session);
    this.#states.onLive(device);
  }

  #presenceOf(device: DeviceRef): 'live' | 'assumed' | 'absent' {
    const session = this.#deps.sessions.find(device);
    if (session === undefined) return 'absent';
    return this.#assumedOnline.has(session) ? 'assumed' : 'live';
  }

  #open(origin: DeviceOrigin): void {
    const session = this.#deps.devices.open(origin, this.#client);
    if (session === undefined) this.#deps.host.reportDrop(origin.device, 'too many devices are connected already');
    else this.#assumedOnline.add(session);
  }

  #close(device: DeviceRef, reason: string): void {
    const { sessions, devices, host } = this.#deps;
    const [session, name] = [sessions.find(device), refToName(device)];
    if (session !== undefined) devices.leave(session);
    // Without a session there is nothing to close, but the device directory may still show the device as online. So
    // report it offline there, unless it is connected to this node in another way. If the device has moved to another
    // node, the directory ignores this report.
    else if (host.localDevices.find(name) === undefined) {
      host.localDevices.sendClaimForAbsentDevice(name, { state: 'offline', reason });
    }
  }
}
