import type { Address } from '../../../../base/address.ts';
import { sleep } from '../../../../base/time/waiting.ts';
import type { Connection, Connections } from '../../../../io/transport/connections.ts';
import type { DatagramHandler, Datagrams, DatagramSocket } from '../../../../io/transport/datagrams.ts';
import { throttleDatagrams } from '../../../../io/transport/throttled-datagrams.ts';
import { ReadTimeSlice } from '../../../../io/transport/read-time-slice.ts';
import { deviceReading } from '../../../../io/transport/transport-defaults.ts';
import type { DeviceClient, NetworkComponent } from '../../api/device.ts';
import type { Accept, ComponentContext } from './component-context.ts';
import type { UnauthenticatedConnection } from '../../../../io/transport/unauthenticated-limit.ts';

/** Serves one transport on accepted connections, and counts them in the counter `connections`. */
export interface ConnectionService {
  /** Clients that reconnect when they lose their connection. */
  readonly clients?: ReadonlySet<DeviceClient>;
  /** The service MUST call `leave` on `unauthenticated` when the client has logged in or disconnected. */
  onConnection(connection: Connection, unauthenticated: UnauthenticatedConnection): void;
  stop(): void;
}

/** Serves one transport on a datagram socket. */
export interface DatagramService {
  onDatagram(from: string, bytes: Uint8Array): void;
  stop(): void;
}

/** The socket that a component listens on, and the factory of the service that handles its clients. */
export type SocketPlan = { readonly kind: string; readonly address: Address } & (
  | {
      readonly connections: Pick<Connections, 'listen'>;
      readonly serve: (accept: Accept) => ConnectionService;
      /** Whether this node is stopping while other members remain. */
      readonly isLeaving: () => boolean;
    }
  | { readonly datagrams: Datagrams; readonly receive: (accept: Accept, socket: DatagramSocket) => DatagramService }
);

/**
 * The transport of a device listener that listens on a TCP or UDP socket. It owns the socket and applies the limits
 * that all transports share. The wire protocol is left to a service (TCP frames, HTTP, WebSocket, Modbus modems, UDP or
 * CoAP), which hands each client to the gateway with `accept`.
 */
export class SocketComponent implements NetworkComponent {
  readonly kind: string;
  readonly #context: ComponentContext;
  readonly #plan: SocketPlan;
  #socket: Pick<DatagramSocket, 'local' | 'close'> | undefined;
  #service: ConnectionService | DatagramService | undefined;

  constructor(context: ComponentContext, plan: SocketPlan) {
    this.kind = plan.kind;
    this.#context = context;
    this.#plan = plan;
  }

  get local(): Address {
    return this.#socket?.local ?? this.#plan.address;
  }

  async start(accept: Accept): Promise<void> {
    const [context, plan] = [this.#context, this.#plan];
    if ('datagrams' in plan) {
      const socket = await plan.datagrams.bind(plan.address);
      const service = plan.receive(accept, socket);
      socket.listen(this.#throttle(service));
      [this.#socket, this.#service] = [socket, service];
      return;
    }
    const service = plan.serve(accept);
    this.#service = service;
    this.#socket = await plan.connections.listen(plan.address, (connection) => {
      const unauthenticated = this.#service === undefined ? undefined : context.trackUnauthenticated(connection);
      if (unauthenticated === undefined) connection.destroy();
      else service.onConnection(connection, unauthenticated);
    });
  }

  #throttle(service: DatagramService): DatagramHandler {
    const context = this.#context;
    const handle: DatagramHandler = (from, bytes) => {
      if (this.#service === service) service.onDatagram(from, bytes);
      else context.reportDrop(from, 'the listener has stopped');
    };
    return throttleDatagrams(new ReadTimeSlice(context.clock, deviceReading.readingMsMax), handle, (from) =>
      context.reportDrop(from, 'more datagrams come than the node can handle'),
    );
  }

  async stop(): Promise<void> {
    const service = this.#service;
    this.#service = undefined;
    await this.#socket?.close();
    if (service === undefined) return;
    if ('clients' in service && 'isLeaving' in this.#plan && this.#plan.isLeaving()) {
      await this.#disconnectGradually(service.clients);
    }
    service.stop();
  }

  /**
   * Disconnects the clients in batches over at most five seconds, so that they do not all reconnect to the other nodes
   * at the same time.
   */
  async #disconnectGradually(clients: ReadonlySet<DeviceClient>): Promise<void> {
    const { clock } = this.#context;
    const stepSize = Math.max(50, Math.ceil(clients.size / 50));
    for (const [index, client] of [...clients].entries()) {
      if (index > 0 && index % stepSize === 0) {
        await sleep(clock, 100);
      }
      client.close('stopping');
    }
  }

  stats(): Readonly<Record<string, number>> {
    return { ...this.#context.counters };
  }
}
