/** The publisher and the subscriber of the bench. Each message has its number in its first bytes. */
import { connect, type Socket } from 'node:net';
import { ClientMachine } from '../../src/io/mqtt/machine/client/client-machine.ts';
import { until } from '../harness/clock.ts';

/** One MQTT 3.1.1 connection. */
export class LoadClient {
  received = 0;
  isInOrder = true;
  /** When the last message came. */
  lastMs = 0;
  readonly #socket: Socket;
  readonly #machine: ClientMachine<undefined>;
  readonly #payload = Buffer.alloc(100);
  #sent = 0;
  #wanted = 0;

  constructor(port: number) {
    const login = {
      level: 4,
      cleanStart: true,
      keepAlive: 0,
      clientId: '',
      will: undefined,
      user: undefined,
      password: undefined,
      properties: {},
    } as const;
    this.#machine = new ClientMachine(
      0,
      login,
      { responseTimeoutMs: Infinity, inFlightMax: 1000, packetBytesMax: 1000 },
      {
        connected: ignore,
        skipped: ignore,
        published: ignore,
        subscribed: ignore,
        message: ({ payload }) => {
          this.isInOrder &&= (payload[0] ?? 0) * 256 + (payload[1] ?? 0) === this.received % 65_536;
          this.received += 1;
        },
        failed: () => this.close(),
      },
    );
    // A lost connection shows as missing messages.
    const onread = {
      buffer: new Uint8Array(1 << 20),
      callback: (length: number, bytes: Uint8Array) => this.#read(bytes.subarray(0, length)),
    };
    this.#socket = connect({ port, host: '127.0.0.1', noDelay: true, onread }).on('error', ignore);
  }

  async subscribe(): Promise<void> {
    this.#machine.subscribe(0, [
      { filter: 'plant/#', qos: 0, noLocal: false, retainAsPublished: false, retainHandling: 0 },
    ]);
    await this.publish(0);
  }

  /** Resolves when the server has acknowledged all. */
  async publish(count: number): Promise<void> {
    this.#wanted += count;
    this.#write();
    await until('the acknowledgements', () => !this.#machine.isWaiting, 60_000);
  }

  close(): void {
    this.#socket.destroy();
  }

  /** Reads once in a millisecond. Waking up for each packet would take a core from the contenders. */
  #read(bytes: Uint8Array): false {
    this.#machine.receive(0, bytes);
    this.lastMs = performance.now();
    this.#write();
    setTimeout(() => this.#socket.resume(), 1);
    return false;
  }

  #write(): void {
    for (; this.#sent < this.#wanted && this.#machine.capacity > 0; this.#sent += 1) {
      this.#payload.writeUInt16BE(this.#sent % 65_536);
      this.#machine.publish(
        0,
        { topic: `plant/${this.#sent % 100}`, payload: this.#payload, qos: 1, retain: false },
        undefined,
      );
    }
    const bytes = this.#machine.takeOutput();
    if (bytes !== undefined) this.#socket.write(bytes);
  }
}

function ignore(): undefined {
  return undefined;
}
