import type { Clock } from '../../base/clock.js';
import { Alarm } from '../../base/time/alarm.js';
import type { Connection, ConnectionHandlers } from '../transport/connections.js';
import { type ClientEffects, type ClientLimits, ClientMachine } from './machine/client/client-machine.js';
import type { ClientLogin } from './machine/client/client-packets.js';

/** Who uses an MQTT client. */
export interface ClientOwner<Token> extends ClientEffects<Token>, Pick<ConnectionHandlers, 'onClosed'> {
  /** Bytes were read or sent, or time has passed. The owner publishes what it can, and then MUST call `flush`. */
  proceed(readBytes: number): void;
}

/** An MQTT client on a connection. Its owner calls `machine` to publish and to subscribe, and then `flush`. */
export class ClientConnection<Token> {
  readonly machine: ClientMachine<Token>;
  readonly #clock: Clock;
  readonly #connection: Connection;
  readonly #owner: ClientOwner<Token>;
  readonly #alarm: Alarm;
  #isBusy = false;
  #isPaused = false;
  #isEnded = false;

  constructor(
    clock: Clock,
    connection: Connection,
    settings: { readonly login: ClientLogin } & ClientLimits,
    owner: ClientOwner<Token>,
  ) {
    this.#clock = clock;
    this.#connection = connection;
    this.#owner = owner;
    this.machine = new ClientMachine(clock.now(), settings.login, settings, owner);
    // After the turn: if this process was busy, the answer may be waiting to be read.
    this.#alarm = new Alarm(clock, () => clock.afterTurn(() => this.#tick()));
  }

  /** Sends CONNECT, and begins to read. */
  start(): void {
    const owner = this.#owner;
    this.#connection.listen({
      onBytes: (bytes) => {
        if (this.#isEnded) return;
        this.machine.receive(this.#clock.now(), bytes);
        owner.proceed(bytes.length);
      },
      onDrain: () => owner.proceed(0),
      onClosed: (...end) => {
        this.#alarm.stop();
        owner.onClosed(...end);
      },
    });
    owner.proceed(0);
  }

  /**
   * Sends what the machine has written. Nothing is read while the owner `isBusy` with earlier messages, or while the connection `isFull`. Only a
   * busy owner excuses the silence of the server.
   */
  flush(isBusy = false, isFull = false): void {
    const bytes = this.machine.takeOutput();
    if (bytes !== undefined) this.#connection.write(bytes);
    this.#alarm.set(this.machine.nextMs);
    this.#isBusy = isBusy;
    if (this.#isPaused === (isBusy || isFull)) return;
    this.#isPaused = !this.#isPaused;
    if (this.#isPaused) this.#connection.pause();
    else this.#connection.resume();
  }

  /** Closes the connection after its last bytes. Without `machine.disconnect` before, the server publishes the will. */
  end(): void {
    this.#isEnded = true;
    this.#alarm.stop();
    this.flush();
    this.#connection.end();
  }

  destroy(): void {
    this.#alarm.stop();
    this.#connection.destroy();
  }

  #tick(): void {
    this.machine.tick(this.#clock.now(), this.#isBusy);
    this.#owner.proceed(0);
  }
}
