/**
 * Creates gateways on a node. A gateway joins a network component, which accepts the connections of one transport, with
 * a device protocol, which decodes their messages. It publishes those messages on the bus and delivers commands. This
 * file supplies it with the parts of its node, and with metrics and a lifecycle.
 */
import { type Address, addressToText } from '../../../base/address.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { DeviceGateway } from '../gateway/device-gateway.ts';
import { createGatewayCounters, type GatewayStats } from '../session/gateway-counters.ts';
import type { NetworkComponent } from './device.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { CounterMetrics } from '../../../io/metrics/counter-metrics.ts';
import { offerTimedProducts } from './timed-products.ts';
import { checkRunning } from '../../../host/running-node.ts';
import { toBuiltInNode } from '../../../host/host-of.ts';
import { requestDrainsOf } from '../../../host/node-modules.ts';
import type { HostParts } from '../../../host/host-parts.ts';
import type { Given } from '../../../config/field.ts';
import { code, fields, having } from '../../../config/kinds.ts';
import { read } from '../../../config/read.ts';
import { gatewayFields } from './gateway-options.ts';
import type { Payer } from '../../../cluster/access/machine/quotas.ts';
import { gatewayMetrics, networkMetrics, toGatewayReadings } from './gateway-metrics.ts';

/** Creates a network component from the parts of a node. Called once, when the gateway starts. */
export type CreateComponent = (parts: HostParts) => NetworkComponent | Promise<NetworkComponent>;

const componentField = code<NetworkComponent | CreateComponent>(
  'a network component with kind, local, start and stop, or a function that makes one',
  (value) => typeof value === 'function' || ['kind', 'local', 'start', 'stop'].every((part) => part in Object(value)),
);

const nodeGatewayFields = fields({
  /**
   * Listens for devices: a component, or a function that creates one from the clock, connections and logger of the
   * node.
   */
  component: having(componentField, { required: true }),
  ...gatewayFields.shape,
});

/** Options of a gateway, which connects the devices of one transport to a node. */
export interface NodeGatewayOptions extends Given<typeof nodeGatewayFields> {}

/** A gateway that serves the devices of one transport on one node. `await using` stops it. */
export interface NodeGateway extends AsyncDisposable {
  /** The `host:port` that devices connect to. Throws `not-started` if the address is only known after the start. */
  readonly address: string;
  /** Starts to listen. Rejects with `address-in-use`. */
  start(): Promise<void>;
  /**
   * Disconnects every device and stops listening. Idempotent. A node stops its gateways when its handlers have ended.
   */
  stop(): Promise<void>;
  /** Returns the counters of the gateway and of its component, and the last message that was refused. */
  stats(): GatewayStats;
}

/**
 * Connects devices to a running node, by any transport and protocol. Throws `invalid-options`, `not-started` or
 * `stopped`.
 *
 * @example
 * const gateway = createGateway(node, { component: new SerialPort('/dev/ttyUSB0'), protocol: new MeterProtocol() });
 * await gateway.start();
 */
export function createGateway(node: HostNode, options: NodeGatewayOptions): NodeGateway {
  checkRunning(node);
  return new GatewayOnNode(node, read(nodeGatewayFields, options, { ownerName: 'createGateway' }));
}

/** A gateway that stops when its node stops. Until it has started, `address` returns the requested listen address. */
export class GatewayOnNode implements NodeGateway {
  readonly #node: HostNode;
  readonly #options: NodeGatewayOptions;
  readonly #requestedAddress: Address | undefined;
  #opened: OpenGateway | undefined;
  #starting: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;
  /** Unregisters the hook that stops this gateway when the node stops. */
  #removeStopHook: Unlisten | undefined;
  readonly #publishAddress: ((local: Address) => Unlisten) | undefined;
  #unpublishAddress: Unlisten | undefined;
  readonly #drain = async (limitMs: number): Promise<void> => this.#opened?.gateway.drain(limitMs);

  /** @param publishAddress - Publishes the listening address to operators, until the function that it returns is called. */
  constructor(
    node: HostNode,
    options: NodeGatewayOptions,
    listen?: Address,
    publishAddress?: (local: Address) => Unlisten,
  ) {
    this.#publishAddress = publishAddress;
    this.#node = toBuiltInNode(node);
    this.#options = options;
    this.#requestedAddress = typeof options.component === 'function' ? listen : options.component.local;
  }

  get address(): string {
    const address = this.#opened?.component.local ?? this.#requestedAddress;
    if (address !== undefined) return addressToText(address);
    throw new ClusterError('not-started', 'the gateway has no address yet; await start() first');
  }

  start(): Promise<void> {
    this.#starting ??= this.#start();
    return this.#starting;
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  stats(): GatewayStats {
    return this.#opened?.gateway.stats() ?? { counters: createGatewayCounters(), network: {}, lastRefused: undefined };
  }

  async #start(): Promise<void> {
    checkRunning(this.#node);
    this.#removeStopHook = this.#node.parts.onStop('gateway', () => this.stop());
    try {
      await this.#node.startup.whenReady();
      this.#opened = await openGateway(this.#node, this.#options);
      // Stop hooks run in reverse order. Registering this one again makes the node stop the gateway before the rules
      // that started during the wait above, so that those rules still get its last messages.
      if (this.#node.state === 'running') {
        this.#removeStopHook();
        this.#removeStopHook = this.#node.parts.onStop('gateway', () => this.stop());
      }
      // The gateway may have been stopped while its modules were loading.
      if (this.#stopping !== undefined) return;
      await this.#opened.start();
      requestDrainsOf(this.#node).add(this.#drain);
      this.#unpublishAddress = this.#publishAddress?.(this.#opened.component.local);
    } catch (error) {
      this.#removeStopHook();
      throw error;
    }
  }

  async #stop(): Promise<void> {
    // A failed start is ignored here, because the caller of `start` has received the error.
    await Promise.allSettled([this.#starting]);
    this.#removeStopHook?.();
    this.#unpublishAddress?.();
    requestDrainsOf(this.#node).delete(this.#drain);
    await this.#opened?.stop();
  }
}

interface OpenGateway {
  readonly component: NetworkComponent;
  readonly gateway: DeviceGateway;
  start(): Promise<void>;
  stop(): Promise<void>;
}

/**
 * Creates a gateway without starting it. Its modules are imported lazily, so that only nodes with a gateway load them.
 *
 * A broker passes `payerOf`, which returns whose quotas a user's resources count against. The broker counts connections
 * and messages itself, and the gateway must charge the same accounts.
 */
export async function openGateway(
  node: HostNode,
  options: NodeGatewayOptions,
  payerOf?: (user: string) => Payer,
): Promise<OpenGateway> {
  const [{ DeviceGateway: Gateway }, { JsonProtocol }, { loadSessionDeps }] = await Promise.all([
    import('../gateway/device-gateway.ts'),
    import('../gateway/json-protocol.ts'),
    import('../session/load-session-deps.ts'),
  ]);
  const { component: componentOrFactory, protocol = new JsonProtocol(), ...gatewayOptions } = options;
  const { parts } = node;
  const deps = await loadSessionDeps(node);
  const component = typeof componentOrFactory === 'function' ? await componentOrFactory(parts) : componentOrFactory;
  const acknowledgements = gatewayMetrics.acknowledgementDuration.in(parts.metrics, { transport: component.kind });
  const gateway = new Gateway({ ...deps, component, protocol, acknowledgements, payerOf }, gatewayOptions);
  // Tell all nodes for which products this protocol takes the time of a report from the message itself.
  offerTimedProducts(node, options.protocol?.timedProducts);
  let metrics: CounterMetrics | undefined;
  return {
    component,
    gateway,
    start: async () => {
      await gateway.start();
      metrics = exportGatewayMetrics(parts, component, gateway);
    },
    stop: async () => {
      await gateway.stop();
      metrics?.stop();
    },
  };
}

function exportGatewayMetrics(parts: HostParts, component: NetworkComponent, gateway: DeviceGateway): CounterMetrics {
  const labels = { transport: component.kind, address: addressToText(component.local) };
  return new CounterMetrics(parts, () => {
    const { counters, network } = gateway.stats();
    const { connections = 0, clients = 0, ...networkEvents } = network;
    const gatewayReadings = toGatewayReadings(counters, labels);
    // A broker exports the metrics of its listeners itself.
    if (component.isShared === true) return gatewayReadings;
    return [
      ...gatewayReadings,
      networkMetrics.events.reading(networkEvents, labels),
      networkMetrics.connections.reading(connections, labels),
      networkMetrics.clients.reading(clients, labels),
    ];
  });
}
