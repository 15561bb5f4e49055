import { type Address, addressToText } from '../../../../base/address.ts';
import { after, type CancelTimer } from '../../../../base/clock.ts';
import { errorText } from '../../../../base/errors.ts';
import { type Backoff, retryDelayMs } from '../../../../base/time/backoff.ts';
import type { Connection, Connections } from '../../../../io/transport/connections.ts';
import type { DisconnectReason, NetworkComponent } from '../../api/device.ts';
import type { Accept, ComponentContext } from './component-context.ts';

/** Runs a protocol on a new connection. It must call `onEnd` once, with the reason, when the connection has ended. */
export type ConnectionHandler = (
  connection: Connection,
  accept: Accept,
  onEnd: (reason: string) => void,
) => Conversation;

/** The protocol session on one connection. */
export interface Conversation {
  close(end: DisconnectReason): void;
}

/** The address that a component connects to, and the protocol that it runs there. */
export interface DialTarget {
  readonly kind: string;
  readonly address: Address;
  readonly connections: Pick<Connections, 'dial'>;
  readonly converse: ConnectionHandler;
}

/**
 * The transport of a device listener that connects out, to a Modbus device, a TCP server or an external MQTT broker. It
 * maintains one connection, with exponential backoff after failures, and runs `converse` on each new one. It has no
 * connection while the listener is paused.
 */
export class Redialer implements NetworkComponent {
  readonly kind: string;
  readonly local: Address;
  readonly #context: ComponentContext;
  readonly #target: DialTarget;
  /** Hands a client to the gateway. Set between `start` and `stop`. */
  #accept: Accept | undefined;
  #conversation: Conversation | undefined;
  #cancelRetry: CancelTimer | undefined;
  #isDialing = false;
  /** Consecutive retries, which determine the backoff. Reset when a connection has lasted for `backoffMaxMs`. */
  #retries = 0;

  constructor(context: ComponentContext, target: DialTarget) {
    this.kind = target.kind;
    this.local = target.address;
    this.#context = context;
    this.#target = target;
    context.changes.add(() => this.#refresh());
  }

  /** Does not wait for the connection, because a device that is switched off must not fail the start. */
  async start(accept: Accept): Promise<void> {
    this.#accept = accept;
    this.#refresh();
  }

  async stop(): Promise<void> {
    this.#accept = undefined;
    this.#refresh();
  }

  stats(): Readonly<Record<string, number>> {
    return { ...this.#context.counters, connections: this.#conversation === undefined ? 0 : 1 };
  }

  #shouldConnect(): boolean {
    return this.#accept !== undefined && !this.#context.settings.paused;
  }

  #refresh(): void {
    this.#cancelRetry?.();
    if (!this.#shouldConnect()) this.#conversation?.close('stopping');
    else if (!this.#isDialing && this.#conversation === undefined) void this.#dial();
  }

  async #dial(): Promise<void> {
    const { connections, address, converse } = this.#target;
    const { clock, settings } = this.#context;
    this.#isDialing = true;
    const connection = await connections.dial(address, { timeoutMs: settings.connectTimeoutMs }).catch(errorText);
    this.#isDialing = false;
    if (typeof connection === 'string') {
      this.#retry(connection);
      return;
    }
    if (this.#accept === undefined || !this.#shouldConnect()) {
      connection.destroy();
      return;
    }
    const connectedAt = clock.now();
    this.#conversation = converse(connection, this.#accept, (why) => {
      this.#conversation = undefined;
      if (clock.now() - connectedAt >= backoff.backoffMaxMs) this.#retries = 0;
      this.#retry(why);
    });
  }

  #retry(why: string): void {
    if (!this.#shouldConnect()) return;
    const { clock, random } = this.#context;
    this.#context.reportRefusal('dialsFailed', addressToText(this.local), why);
    const pauseMs = retryDelayMs(backoff, this.#retries, random);
    this.#retries += 1;
    this.#cancelRetry = clock.setTimer(after(clock.now(), pauseMs), () => this.#refresh());
  }
}

const backoff: Backoff = { backoffMs: 500, backoffMaxMs: 30_000 };
