import { read } from '../../../config/read.ts';
import { must } from '../../../base/assert.ts';
import { textToBytes } from '../../../base/text.ts';
import { GuardedProtocol } from '../gateway/guarded-protocol.ts';
import { type Accept, admitAll, type ComponentContext } from '../network/clients/component-context.ts';
import { type ConnectionHandler, Redialer } from '../network/clients/redialer.ts';
import { type ConnectionService, SocketComponent } from '../network/clients/socket-component.ts';
import { Framer } from '../network/framing/framer.ts';
import type { ModbusPlan } from '../network/modbus/modbus-plan.ts';
import { ModbusPoller } from '../network/modbus/modbus-poller.ts';
import { ModemService } from '../network/modbus/modem-service.ts';
import { BrokerClient, type BrokerClientOptions } from '../network/mqtt-client/broker-client.ts';
import { createSharedRoute } from '../network/mqtt-client/shared-route.ts';
import { frameConnection } from '../network/tcp/framed-connection.ts';
import { createTcpService } from '../network/tcp/tcp-service.ts';
import { createUdpService } from '../network/udp/udp-service.ts';
import type { Connection, Connections } from '../../../io/transport/connections.ts';
import type { DeviceProtocol, Framing, NetworkComponent } from '../api/device.ts';
import type { HostNode } from '../../../host/host-node.ts';
import type { ListenerPlan } from './listener-plan.ts';
import { serialFields } from './options.ts';
import { findSessionId } from './session-id.ts';

export interface ComponentDeps {
  readonly node: HostNode;
  /** The name of the listener's resource. A listener that a program starts has none. */
  readonly name: string | undefined;
  readonly plan: ListenerPlan;
  readonly context: ComponentContext;
  readonly connections: Connections;
  readonly protocol: DeviceProtocol;
}

/**
 * Creates the network component of a listener: the transport-specific half, which accepts or dials connections and
 * hands each one to the gateway as a client. `plan` is the listener's validated configuration. Libraries are imported
 * lazily, so that only nodes that use a transport load them.
 */
export async function createComponent(deps: ComponentDeps): Promise<NetworkComponent> {
  const { node, plan, context, connections } = deps;
  const { transport, address, scheme, options } = plan;
  const isLeaving = (): boolean => node.state !== 'running' && node.members().length > 1;
  const listen = (serve: (accept: Accept) => ConnectionService): NetworkComponent =>
    new SocketComponent(context, { kind: scheme, address, connections, serve, isLeaving });
  const dial = (handler: ConnectionHandler): NetworkComponent =>
    new Redialer(context, { kind: transport.kind, address, connections, converse: handler });
  if (transport.kind === 'tcp') return listen((accept) => createTcpService(context, accept, transport.framing));
  if (transport.kind === 'tcp-client') return dial(createFramedHandler(deps, transport.framing));
  if (transport.kind === 'mqtt-client') return createBrokerComponent(deps, transport.filters);
  if (transport.kind === 'modbus') return dial(createModbusHandler(context, transport.polls));
  if (transport.kind === 'modems') return listen((accept) => new ModemService(context, accept, transport.polls));
  if (transport.kind === 'serial') {
    const open = await (await import('../../../io/transport/serial-lines.ts')).loadSerialLines();
    const settings = read(serialFields, options, { allowsUnknown: true });
    return new Redialer(context, {
      kind: scheme,
      address,
      connections: { dial: ({ host }) => open(host, settings) },
      converse: createModbusHandler(context, transport.polls),
    });
  }
  if (transport.kind === 'http') {
    const { HttpService } = await import('../network/http/http-service.ts');
    return listen((accept) => new HttpService(context, accept));
  }
  if (transport.kind === 'ws') {
    const { WebSocketService } = await import('../network/http/websocket-service.ts');
    return listen((accept) => new WebSocketService(context, accept, options.origins));
  }
  const socketPlan = { kind: scheme, address, datagrams: node.parts.deviceDatagrams };
  if (transport.kind === 'udp') {
    return new SocketComponent(context, {
      ...socketPlan,
      receive: (accept, socket) => createUdpService(context, accept, socket),
    });
  }
  const { CoapService } = await import('../network/coap/coap-service.ts');
  return new SocketComponent(context, {
    ...socketPlan,
    receive: (accept, socket) => new CoapService(context, accept, socket),
  });
}

/**
 * Polls the Modbus units at the other end of a dialed connection or a serial line. The plan groups units by the modem
 * that they are behind, and represents a direct connection as a single modem.
 */
function createModbusHandler(context: ComponentContext, plan: ModbusPlan): ConnectionHandler {
  const modem = must(plan.modems[0], 'units');
  return (connection, accept, onEnd) => {
    const poller = new ModbusPoller(context, connection, {
      plan,
      modem,
      allows: admitAll.allows,
      onEnd,
      isDialed: true,
    });
    accept(poller);
    connection.listen(poller.events);
    return poller;
  };
}

/** Runs a framed protocol on a dialed TCP connection, and sends the configured greeting first. */
function createFramedHandler({ context, plan }: ComponentDeps, framing: Framing): ConnectionHandler {
  const { device, greeting = [] } = plan.options;
  const greetingBytes = typeof greeting === 'string' ? textToBytes(greeting) : Uint8Array.from(greeting);
  return (connection, accept, onEnd) => {
    const client = frameConnection(context, connection, {
      framing,
      user: device,
      onEnd: (end) => onEnd(`the connection has ended: ${end}`),
    });
    // `wrap` returns `undefined` for a greeting that already contains the delimiter, which is then sent unchanged.
    if (greetingBytes.length > 0) connection.write(new Framer(framing).wrap(greetingBytes) ?? greetingBytes);
    client.open(accept);
    // The configuration names the device at the other end, so it can get commands before it has sent anything.
    if (device !== undefined) client.subscribe(`${device}/command/#`);
    return client;
  };
}

/** Runs an MQTT client on a dialed connection to an external broker. */
function createBrokerComponent(deps: ComponentDeps, filters: readonly string[]): NetworkComponent {
  const { node, name, context, plan, protocol, connections } = deps;
  const { user, password, share, version = '3.1.1' } = plan.options;
  const randomId = `scalebus${context.random.below(2 ** 32).toString(36)}`;
  const createLogin = (sessionId: string | undefined): BrokerClientOptions['login'] => ({
    level: version === '3.1.1' ? 4 : 5,
    clientId: sessionId ?? randomId,
    cleanStart: sessionId === undefined,
    keepAlive: 30,
    will: undefined,
    user,
    password: password === undefined ? undefined : textToBytes(password),
    properties: sessionId === undefined ? {} : { sessionExpiry: 86_400 },
  });
  const guarded = new GuardedProtocol(protocol, node.parts.logger);
  const route: BrokerClientOptions['route'] = (client, handlers) =>
    share === undefined ? handlers : createSharedRoute({ bus: node.bus, protocol: guarded, share }, client, handlers);
  // Set for a Sparkplug primary host, which announces on a topic whether it is online.
  const { hostState } = plan.protocol;
  const dial: BrokerClientOptions['dial'] = () =>
    connections.dial(plan.address, { timeoutMs: context.settings.connectTimeoutMs });
  // The id is looked up with each attempt to connect, whose backoff then also covers an outage of the registry.
  let sessionId: string | undefined;
  const identifyAndDial = async (): Promise<Connection> => {
    sessionId = await findSessionId(node, plan, name);
    return dial();
  };
  return new Redialer(context, {
    kind: plan.transport.kind,
    address: plan.address,
    connections: { dial: identifyAndDial },
    converse: (connection, accept, onEnd) => {
      const login = createLogin(sessionId);
      return new BrokerClient(context, connection, { login, hostState, filters, route, accept, onEnd, dial });
    },
  });
}
