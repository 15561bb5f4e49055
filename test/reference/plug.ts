import type { IClientOptions, MqttClient } from 'mqtt';
import { connectPersistently } from './meter.ts';

/** A Tasmota plug. It announces itself in a retained topic, which its will overwrites, and takes some seconds to reconnect. */
export class Plug {
  readonly id: string;
  /** Explains a plug that stays offline. */
  lastError: Error | undefined;
  connectCount = 0;
  readonly #client: MqttClient;

  constructor(id: string, options: IClientOptions) {
    this.id = id;
    const topic = `tele/${id}/LWT`;
    const will = { topic, payload: Buffer.from('Offline'), qos: 1, retain: true } as const;
    this.#client = connectPersistently(
      { ...options, clientId: id, protocolVersion: 4, clean: true, reconnectPeriod: 4000, will },
      (error) => (this.lastError = error),
    );
    this.#client.on('connect', () => {
      this.connectCount += 1;
      this.#client.publish(topic, 'Online', { retain: true });
    });
  }

  get isConnected(): boolean {
    return this.#client.connected;
  }

  /** Closes the connection without a DISCONNECT packet, so the broker publishes the will. */
  unplug(): Promise<void> {
    return this.#client.endAsync(true);
  }
}
