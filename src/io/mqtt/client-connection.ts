import type { Clock } from '../../base/clock.ts';
import { Alarm } from '../../base/time/alarm.ts';
import type { Connection, ConnectionHandlers } from '../transport/connections.ts';
import { type ClientEffects, type ClientLimits, ClientMachine } from './machine/client/client-machine.ts';
import type { ClientLogin } from './machine/client/client-packets.ts';

/** Callbacks of the code that uses a `ClientConnection`. */
export interface ClientOwner<Token> extends ClientEffects<Token>, Pick<ConnectionHandlers, 'onClosed'> {
  /**
   * Called after bytes were read, the socket drained, or a timer fired. The owner publishes what it can, and then MUST
   * call `flush`.
   */
  onActivity(readBytes: number): void;
}

/**
 * An outgoing MQTT connection, as bridges and simulated devices use it. It connects a `ClientMachine`, which implements
 * the protocol without I/O, to a socket and a timer. The owner publishes and subscribes through `machine`, and then
 * calls `flush`. `Token` is a value that the owner passes with each message, and gets back when that publish has
 * completed.
 */
export class ClientConnection<Token> {
  readonly machine: ClientMachine<Token>;
  readonly #clock: Clock;
  readonly #connection: Connection;
  readonly #owner: ClientOwner<Token>;
  readonly #alarm: Alarm;
  /** The `isBusy` argument of the last `flush`. While it is true, the response timeout does not run. */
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
    // Tick after the I/O of this event loop turn: if the process was busy, the response may be waiting in the socket.
    this.#alarm = new Alarm(clock, () => clock.afterTurn(() => this.#tick()));
  }

  /** Sends CONNECT and starts reading. */
  start(): void {
    const owner = this.#owner;
    this.#connection.listen({
      onBytes: (bytes) => {
        if (this.#isEnded) return;
        this.machine.receive(this.#clock.now(), bytes);
        owner.onActivity(bytes.length);
      },
      onDrain: () => owner.onActivity(0),
      onClosed: (...end) => {
        this.#alarm.stop();
        owner.onClosed(...end);
      },
    });
    owner.onActivity(0);
  }

  /**
   * Sends the machine's pending output. Reading is paused while the owner is busy with earlier messages (`isBusy`) or
   * the write buffer is full (`isFull`). Only `isBusy` suspends the response timeout.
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

  /** Flushes and closes the connection. Unless `machine.disconnect` was called first, the server publishes the will. */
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
    this.#owner.onActivity(0);
  }
}
