import { emptyBytes, sameBytes } from '../../../../base/bytes.ts';
import { after } from '../../../../base/clock.ts';
import { bytesToText } from '../../../../base/text.ts';
import { whenOverdue } from '../../../../base/time/when-overdue.ts';
import type { Connection, ConnectionHandlers } from '../../../../io/transport/connections.ts';
import type { UnauthenticatedConnection } from '../../../../io/transport/unauthenticated-limit.ts';
import { type Accept, admitAll, type ComponentContext, pausedMessage } from '../clients/component-context.ts';
import type { ConnectionService } from '../clients/socket-component.ts';
import { joinBytes } from '../framing/byte-window.ts';
import { greetingBytesMax, type Modem, type ModbusPlan } from './modbus-plan.ts';
import { ModbusPoller } from './modbus-poller.ts';

/**
 * Serves Modbus modems, such as cellular ones, which dial in to the node instead of being dialed. A modem is identified
 * by its greeting, the first bytes that it sends. A `ModbusPoller` then polls the devices (units) behind it over the
 * same connection.
 */
export class ModemService implements ConnectionService {
  readonly clients: Set<ModbusPoller> = new Set();
  readonly #context: ComponentContext;
  readonly #accept: Accept;
  readonly #plan: ModbusPlan;
  readonly #pollers = new Map<Modem, ModbusPoller>();
  /** Connections that are not polled yet. */
  readonly #waiting = new Set<Connection>();

  constructor(context: ComponentContext, accept: Accept, plan: ModbusPlan) {
    this.#context = context;
    this.#accept = accept;
    this.#plan = plan;
    context.changes.add(() => {
      if (context.settings.paused) this.stop();
    });
  }

  onConnection(connection: Connection, unauthenticated: UnauthenticatedConnection): void {
    const { clock, settings, counters } = this.#context;
    if (settings.paused) {
      this.#context.reportDrop(connection.remote, pausedMessage);
      unauthenticated.leave();
      connection.destroy();
      return;
    }
    this.#waiting.add(connection);
    counters.connections += 1;
    const cancel = whenOverdue(clock, after(clock.now(), settings.firstMessageMs), () => {
      this.#context.reportRefusal('timedOut', connection.remote, `no greeting in ${settings.firstMessageMs} ms`);
      connection.destroy();
    });
    // The greeting received so far. Undefined once it has been matched or refused.
    let partialGreeting: Uint8Array | undefined = emptyBytes;
    // Set once a poller has taken over the connection.
    let handlers: ConnectionHandlers | undefined;
    const matchGreeting = (bytes: Uint8Array): void => {
      const modem = this.#findModem(connection, bytes);
      partialGreeting = modem === 'more' ? bytes : undefined;
      if (modem === 'more' || modem === undefined) return;
      cancel();
      void this.#open(connection, modem, (poller) => {
        handlers = poller.events;
        unauthenticated.leave();
      });
    };
    connection.listen({
      onBytes: (bytes) => {
        if (handlers !== undefined) {
          handlers.onBytes(bytes);
          return;
        }
        unauthenticated.addReceivedBytes(bytes.length);
        if (partialGreeting !== undefined) {
          matchGreeting(joinBytes(partialGreeting, bytes.subarray(0, greetingBytesMax)));
        }
      },
      onDrain: () => undefined,
      onClosed: (end) => {
        cancel();
        unauthenticated.leave();
        counters.connections -= 1;
        this.#waiting.delete(connection);
        handlers?.onClosed(end);
      },
    });
    // A modem that needs no greeting is polled immediately.
    matchGreeting(emptyBytes);
  }

  stop(): void {
    for (const connection of this.#waiting) connection.destroy();
    this.#waiting.clear();
    for (const poller of this.clients) poller.close('stopping');
  }

  /**
   * Returns the modem with this greeting, or `more` if the greeting is incomplete. Closes the connection if the bytes
   * match no greeting.
   */
  #findModem(connection: Connection, bytes: Uint8Array): Modem | 'more' | undefined {
    const modem = this.#plan.modems.find(({ greeting }) =>
      sameBytes(greeting.subarray(0, bytes.length), bytes.subarray(0, greeting.length)),
    );
    if (modem !== undefined) return bytes.length < modem.greeting.length ? 'more' : modem;
    const text = bytesToText(bytes).trimEnd();
    const shown = /^[ -~]+$/.test(text) ? text : `hex:${Buffer.from(bytes).toString('hex')}`;
    this.#context.reportRefusal(
      'notAuthorized',
      connection.remote,
      `the option modems does not have the greeting ${shown}`,
    );
    connection.destroy();
    return undefined;
  }

  async #open(connection: Connection, modem: Modem, onOpen: (poller: ModbusPoller) => void): Promise<void> {
    const { remote, certificate } = connection;
    const user = modem.name === '' ? undefined : modem.name;
    const admission =
      this.#context.settings.authenticate === undefined
        ? admitAll
        : await this.#context.admit({ clientId: user ?? remote, user, password: undefined, remote, certificate });
    // The connection may have closed during the authentication.
    if (!this.#waiting.delete(connection)) return;
    if (admission.kind === 'refused') {
      connection.destroy();
      return;
    }
    // End the modem's previous connection, which a mobile network often leaves half-open.
    this.#pollers.get(modem)?.reason('taken-over', 'the modem has connected again');
    const poller = new ModbusPoller(this.#context, connection, {
      plan: this.#plan,
      modem,
      allows: admission.allows,
      onEnd: () => {
        this.#pollers.delete(modem);
        this.clients.delete(poller);
        this.#context.counters.clients = this.clients.size;
      },
    });
    this.#pollers.set(modem, poller);
    this.#context.counters.clients = this.clients.add(poller).size;
    this.#context.counters.accepted += 1;
    onOpen(poller);
    this.#accept(poller);
  }
}
