import type { IPublishPacket, QoS } from 'mqtt-packet';
import { type SimClientOptions, SimMqttClient } from '../testing/scenarios/broker/sim-mqtt-client.ts';
import type { Site } from './site.ts';

export interface DeviceOptions extends SimClientOptions {
  /** Delay after a broker has closed the connection. Tasmota waits 10 s, and most libraries 1 s. */
  readonly reconnectMs: number;
  readonly isAtEdge?: boolean;
  /** A wired device never breaks its connection by itself. */
  readonly isWired?: boolean;
}

/** An MQTT client with a persistent session that reconnects by itself, each time to the next server. */
export class MqttDevice {
  readonly client: SimMqttClient;
  readonly #site: Site;
  readonly #options: DeviceOptions;
  #turn: number;
  #isOn = false;
  #reconnectsAtOnce = false;

  constructor(site: Site, options: DeviceOptions) {
    this.client = new SimMqttClient(site.sim, options);
    this.#site = site;
    this.#options = options;
    this.#turn = site.devices.push(this);
  }

  async switchOn(): Promise<void> {
    this.#isOn = true;
    void this.#stayConnected();
    await this.whenConnected();
  }

  /** Cuts the power of a connected device for good, so that the broker publishes its will. */
  async switchOff(): Promise<void> {
    await this.whenConnected();
    this.#isOn = false;
    this.client.drop();
  }

  /** Breaks the connection and makes a new one, as a device does that roams to another access point. */
  reconnect(): void {
    if (this.client.state !== 'connected' || this.#options.isWired === true) return;
    this.#reconnectsAtOnce = true;
    this.client.drop();
  }

  /** Resolves when a broker has acknowledged the message. The client resends it after each reconnect until then. */
  async publish(topic: string, value: unknown, qos: QoS, more: Partial<IPublishPacket> = {}): Promise<void> {
    await this.whenConnected();
    this.client.publish(topic, typeof value === 'string' ? value : JSON.stringify(value), qos, more);
    await this.whenConnected();
  }

  /** Resolves when the device is connected, and has no unacknowledged message. */
  whenConnected(): Promise<void> {
    const { client } = this;
    return this.#site.until(() => client.state === 'connected' && client.openCount === 0, client.clientId);
  }

  async #stayConnected(): Promise<void> {
    const { servers } = this.#site;
    while (this.#isOn) {
      this.client.connect(this.#options.isAtEdge === true ? 'edge' : (servers[this.#turn++ % servers.length] ?? ''));
      let wasConnected = false;
      for (; this.client.state !== 'away'; await this.#site.sleep(100)) {
        wasConnected ||= this.client.state === 'connected';
      }
      // A failed attempt is followed by the next address within a second, as behind a load balancer.
      if (!this.#reconnectsAtOnce) await this.#site.sleep(wasConnected ? this.#options.reconnectMs : 1000);
      this.#reconnectsAtOnce = false;
    }
  }
}
