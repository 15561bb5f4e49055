import { connect, type IClientOptions, type MqttClient } from 'mqtt';

/** A client that goes on to the next of its `servers` after any failure, and repeats what was not acknowledged. */
export function connectPersistently(options: IClientOptions, onError: (error: Error) => void): MqttClient {
  return connect({ reconnectPeriod: 200, reconnectOnConnackError: true, ...options }).on('error', onError);
}

/** A device of the product `meter`. It sends the reports 0, 1, 2 and so on at QoS 1, each until it is acknowledged. */
export class Meter {
  readonly id: string;
  /** All reports below this number were acknowledged. */
  acknowledged = 0;
  /** Explains a meter that makes no progress. */
  lastError: Error | undefined;
  readonly #client: MqttClient;
  readonly #pauseMs: number;
  #timer: NodeJS.Timeout | undefined;

  constructor(id: string, pauseMs: number, options: IClientOptions) {
    this.id = id;
    this.#pauseMs = pauseMs;
    this.#client = connectPersistently({ clientId: id, ...options }, (error) => (this.lastError = error));
    this.#send();
  }

  stop(): Promise<void> {
    clearTimeout(this.#timer);
    return this.#client.endAsync(true);
  }

  #send(): void {
    const payload = JSON.stringify({ n: this.acknowledged, id: this.id });
    this.#client.publish(`meter/${this.id}/report`, payload, { qos: 1 }, (error) => {
      if (error instanceof Error) this.lastError = error;
      else this.acknowledged += 1;
      if (!this.#client.disconnecting) this.#timer = setTimeout(() => this.#send(), this.#pauseMs);
    });
  }
}
