import { isDeepStrictEqual } from 'node:util';
import { LimitedLog } from '../../../base/limited-log.ts';
import { ComponentContext, type ComponentSettings } from '../network/clients/component-context.ts';
import { nodeSinksOf } from '../../../state/sinks/api/node-sinks-of.ts';
import type { Authenticate, Decoded, DecodedItem, DeviceProtocol, DeviceRef } from '../api/device.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { createGateway, type NodeGateway } from '../api/gateway.ts';
import { findDeviceByName } from '../gateway/frame-items.ts';
import { GuardedProtocol } from '../gateway/guarded-protocol.ts';
import { createComponent } from './create-component.ts';
import { defaultLimits, type ListenerPlan, needsSecrets } from './listener-plan.ts';
import { admitCertificate, admitModem } from './admit-certificate.ts';
import { ListenerSockets } from './listener-sockets.ts';
import { mapDecoded } from '../api/map-decoded.ts';
import { devicesOf } from '../api/directory.ts';
import { gatewayLimits } from '../api/gateway-options.ts';
import { guessesOf } from '../../../host/node-guesses.ts';
import { limitGuesses } from '../api/limit-guesses.ts';
import { openDeviceLogin } from '../api/provisioning.ts';
import { refuseRevoked } from '../api/refuse-revoked.ts';
import { proxiesToRanges } from '../../../io/transport/proxies-field.ts';
import { thrownToFields } from '../../../base/handler-bugs.ts';

/**
 * A device listener on one socket. It combines a network component, which handles the transport, with a gateway, which
 * decodes the messages with the device protocol and publishes them. `plan` is its validated configuration. If a change
 * needs a new socket, `RunningListener` replaces the whole object.
 */
export interface OpenDeviceListener {
  readonly gateway: NodeGateway;
  readonly plan: ListenerPlan;
  /** Applies new options without disconnecting devices. Returns false, and changes nothing, if that is not possible. */
  change(plan: ListenerPlan): Promise<boolean>;
  stop(): Promise<void>;
}

/**
 * Opens a listener. Rejects with `address-in-use`, `unavailable` or `invalid-options`, and then leaves nothing open.
 */
export async function openDeviceListener(
  node: HostNode,
  initialPlan: ListenerPlan,
  name: string | undefined,
): Promise<OpenDeviceListener> {
  let plan = initialPlan;
  const context = new ComponentContext(node.parts, toSettings(node, plan));
  const connections = new ListenerSockets(node.parts);
  // Only CoAP and HTTP declare the content format of a body.
  const hasFormats = plan.transport.kind === 'coap' || plan.transport.kind === 'http';
  const formats = hasFormats ? await import('../formats/decode-formats.ts') : undefined;
  const protocol = createDelegatingProtocol(
    () => plan,
    (message, client) =>
      message.format === undefined || plan.protocol.isJson !== true || formats === undefined
        ? plan.protocol.decode(message, client)
        : formats.decodeFormats((json) => plan.protocol.decode(json, client), message, node.parts.clock.wallMs()),
  );
  const gateway = createGateway(node, {
    ...Object.fromEntries(Object.entries(plan.options).filter(([option]) => option in gatewayLimits.shape)),
    protocol,
    component: await createComponent({ node, name, plan, context, connections, protocol }),
  });
  try {
    await connections.use(plan);
    await gateway.start();
  } catch (error) {
    connections.stop();
    throw error;
  }
  return {
    gateway,
    get plan() {
      return plan;
    },
    change: async (next) => {
      if (!isDeepStrictEqual(immutableSettings(plan), immutableSettings(next))) return false;
      await connections.use(next);
      plan = next;
      context.change(toSettings(node, next));
      return true;
    },
    stop: () => gateway.stop().finally(() => connections.stop()),
  };
}

const liveChangeableOptions: ReadonlySet<string> = new Set([
  ...Object.keys(defaultLimits),
  'paused',
  'protocol',
  'tls',
  'insecure',
  'frame',
]);

/**
 * The settings that cannot change under an open connection, because they determine how it is read and who was admitted.
 */
function immutableSettings({ options, transport, protocol }: ListenerPlan): unknown {
  const { ca, crl, mutual, servername, verify } = options.tls ?? {};
  const otherOptions = Object.fromEntries(Object.entries(options).filter(([name]) => !liveChangeableOptions.has(name)));
  return [
    otherOptions,
    transport,
    ca,
    crl,
    mutual,
    servername,
    verify,
    protocol.needsLogin === true,
    protocol.hostState?.topic,
  ];
}

function toSettings(node: HostNode, { options, protocol, transport }: ListenerPlan): ComponentSettings {
  const { authenticate, paused = false } = options;
  const guarded = new GuardedProtocol(protocol, node.parts.logger);
  return {
    ...defaultLimits,
    // The device list of a Zigbee bridge is large, and a lamp that has reported `online` may be silent for days.
    ...(transport.kind === 'mqtt-client' ? { messageBytesMax: 4_194_304, onlineForMs: Infinity } : {}),
    ...options,
    paused,
    // In a cluster with data, an acknowledgement must mean that the message is stored, so none is sent for a failure.
    withholdsAcks: () => nodeSinksOf(node).isDurable,
    needsLogin: protocol.needsLogin === true,
    proxies: proxiesToRanges(options.trustedProxies ?? []),
    hasTopics: protocol.filters !== undefined,
    isJson: protocol.isJson === true,
    findRoute: protocol.findRoute && guard(node, protocol, 'findRoute', (request) => protocol.findRoute?.(request)),
    identify:
      protocol.identify &&
      guard(node, protocol, 'identify', (handshake) => checkDevice(protocol.identify?.(handshake))),
    decode: (message, client) => guarded.decode(message, client),
    subprotocols: protocol.subprotocols,
    // `limitGuesses` rate-limits failed logins, against password guessing.
    authenticate:
      authenticate && limitGuesses(guessesOf(node), 'devices', createAuthenticator(node, authenticate, transport)),
  };
}

/** Turns the option `authenticate` into a function. With `tokens`, a password without a user is an access token. */
function createAuthenticator(
  node: HostNode,
  method: Authenticate | 'directory' | 'tokens' | 'certificate',
  transport: ListenerPlan['transport'],
): Authenticate {
  if (method === 'certificate' && transport.kind === 'modems') {
    return (attempt) => admitModem(transport.polls.modems, attempt);
  }
  if (method === 'certificate') return refuseRevoked(node, admitCertificate);
  const login = openDeviceLogin(node, typeof method === 'string' ? devicesOf(node).authenticate : method);
  if (method !== 'tokens') return login;
  return (attempt) => login(attempt.user === undefined ? { ...attempt, isToken: true } : attempt);
}

/** Wraps a method of a protocol to catch and log exceptions. Its input is untrusted, and it may be user code. */
function guard<Input, Result>(
  { parts }: HostNode,
  { name }: DeviceProtocol,
  method: string,
  call: (input: Input) => Result,
): (input: Input) => Result | undefined {
  const log = new LimitedLog(parts.logger, parts.clock);
  return (input) => {
    try {
      return call(input);
    } catch (error) {
      log.error('a device protocol failed', { protocol: name, method, ...thrownToFields(error) });
      return undefined;
    }
  };
}

/** Returns the device if its name is valid. The client has chosen it. */
function checkDevice(device: DeviceRef | undefined): DeviceRef | undefined {
  if (device === undefined) return undefined;
  if (typeof device.id !== 'string') throw new TypeError('identify must return the id of a device, and not be async');
  return findDeviceByName(`${device.product}/${device.id}`);
}

/**
 * Refuses a login without a secret where the listener requires one. Validating the options cannot catch this, because
 * only a decoded message shows whether a login has a secret.
 */
function checkSecrets(decoded: Decoded, plan: ListenerPlan): Decoded {
  if ('fault' in decoded) return decoded;
  const isUnproven = 'kind' in decoded ? isLoginWithoutSecret(decoded) : decoded.some(isLoginWithoutSecret);
  if (!isUnproven || !needsSecrets(plan)) return decoded;
  const why =
    'beyond loopback a login needs secret or verify; or give the listener authenticate: certificate, or insecure: true';
  return { fault: 'payload-invalid', why };
}

function isLoginWithoutSecret(item: DecodedItem): boolean {
  return item.kind === 'login' && item.secret === undefined && item.verify === undefined;
}

/**
 * Returns a protocol that delegates to that of the current plan, so that the protocol can change while the listener
 * runs.
 */
function createDelegatingProtocol(plan: () => ListenerPlan, decode: DeviceProtocol['decode']): DeviceProtocol {
  const current = (): DeviceProtocol => plan().protocol;
  return {
    name: current().name,
    needsLogin: current().needsLogin,
    decode: (message, client) =>
      mapDecoded(message.decoded ?? decode(message, client), (decoded) => checkSecrets(decoded, plan())),
    encode: (device, command, client) => current().encode(device, command, client),
    findCommandTarget: (filter, client) => current().findCommandTarget(filter, client),
    grantsFilter: (filter, client) => current().grantsFilter?.(filter, client) === true,
  };
}
