import { isDeepStrictEqual } from 'node:util';
import { LimitedLog } from '../../../base/limited-log.js';
import { ComponentContext, type ComponentSettings } from '../network/clients/component-context.js';
import { copiesOptionOf } from '../../../host/copies.js';
import type { Authenticate, Decoded, DecodedItem, DeviceProtocol } from '../api/device.js';
import type { HostNode } from '../../../host/host-node.js';
import { createGateway, type NodeGateway } from '../api/gateway.js';
import { createComponent } from './create-component.js';
import { defaultLimits, type ListenerPlan, needsSecrets, trustsAllCertificates } from './listener-plan.js';
import { admitCertificate } from './admit-certificate.js';
import { ListenerSockets } from './listener-sockets.js';
import { devicesOf } from '../api/directory.js';
import { gatewayLimits } from '../api/gateway-options.js';
import { guessesOf } from '../../../host/node-guesses.js';
import { limitGuesses } from '../api/limit-guesses.js';
import { openDeviceLogin } from '../api/provisioning.js';
import { refuseRevoked } from '../api/refuse-revoked.js';
import { proxiesToRanges } from '../../../io/transport/proxies-field.js';
import { thrownToFields } from '../../../base/handler-bugs.js';

/** A listener on one socket. */
export interface OpenDeviceListener {
  readonly gateway: NodeGateway;
  readonly plan: ListenerPlan;
  /** Takes new options while the devices stay connected. Returns false, and changes nothing, if that is not possible. */
  change(plan: ListenerPlan): Promise<boolean>;
  stop(): Promise<void>;
}

/** Rejects with `address-in-use`, `unavailable` or `invalid-options`; nothing stays open then. */
export async function openDeviceListener(node: HostNode, first: ListenerPlan): Promise<OpenDeviceListener> {
  let plan = first;
  const context = new ComponentContext(node.parts, toSettings(node, plan));
  const connections = new ListenerSockets(node.parts);
  // Only these transports name the format of a body.
  const hasFormats = plan.transport.kind === 'coap' || plan.transport.kind === 'http';
  const formats = hasFormats ? await import('../formats/decode-formats.js') : undefined;
  const protocol = followProtocol(
    () => plan,
    (message, client) =>
      message.format === undefined || plan.protocol.isJson !== true || formats === undefined
        ? plan.protocol.decode(message, client)
        : formats.decodeFormats((json) => plan.protocol.decode(json, client), message, node.parts.clock.wallMs()),
  );
  const gateway = createGateway(node, {
    ...Object.fromEntries(Object.entries(plan.options).filter(([name]) => name in gatewayLimits.shape)),
    protocol,
    component: await createComponent({ node, plan, context, connections, protocol }),
  });
  try {
    await connections.use(plan);
    await gateway.start();
  } catch (error) {
    connections.stop();
    throw error;
  }
  if (trustsAllCertificates(plan) && plan.protocol.needsLogin !== true) {
    const todo = 'give it authenticate: certificate, or insecure: true if all clients are gateways that you trust';
    node.parts.logger.warn('at a listener, each certificate may speak for every device', {
      listen: plan.options.listen,
      todo,
    });
  }
  return {
    gateway,
    get plan() {
      return plan;
    },
    change: async (next) => {
      if (!isDeepStrictEqual(fixedPart(plan), fixedPart(next))) return false;
      await connections.use(next);
      plan = next;
      context.change(toSettings(node, next));
      return true;
    },
    stop: () => gateway.stop().finally(() => connections.stop()),
  };
}

const changeable: ReadonlySet<string> = new Set([
  ...Object.keys(defaultLimits),
  'paused',
  'protocol',
  'tls',
  'insecure',
  'frame',
]);

/** What a connection depends on: how it is read, and who was admitted. */
function fixedPart({ options, transport, protocol }: ListenerPlan): unknown {
  const { ca, crl, mutual, servername, verify } = options.tls ?? {};
  const rest = Object.fromEntries(Object.entries(options).filter(([name]) => !changeable.has(name)));
  return [
    rest,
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
  return {
    ...defaultLimits,
    // The device list of a Zigbee bridge is large, and a lamp that has said `online` may be quiet for days.
    ...(transport.kind === 'mqtt-client' ? { messageBytesMax: 4_194_304, onlineForMs: Infinity } : {}),
    ...options,
    paused,
    withholdsAcks: copiesOptionOf(node) !== undefined,
    needsLogin: protocol.needsLogin === true,
    proxies: proxiesToRanges(options.trustedProxies ?? []),
    hasTopics: protocol.filters !== undefined,
    isJson: protocol.isJson === true,
    findRoute: protocol.findRoute && guardRoutes(node, protocol),
    authenticate: authenticate && limitGuesses(guessesOf(node), 'devices', openLogin(node, authenticate)),
  };
}

function openLogin(node: HostNode, given: Authenticate | 'directory' | 'tokens' | 'certificate'): Authenticate {
  if (given === 'certificate') return refuseRevoked(node, admitCertificate);
  const login = openDeviceLogin(node, typeof given === 'string' ? devicesOf(node).authenticate : given);
  if (given !== 'tokens') return login;
  return (attempt) => login(attempt.user === undefined ? { ...attempt, isToken: true } : attempt);
}

/** A path comes from anybody, and the function may come from a program. */
function guardRoutes({ parts }: HostNode, protocol: DeviceProtocol): DeviceProtocol['findRoute'] {
  const log = new LimitedLog(parts.logger, parts.clock);
  return (request) => {
    try {
      return protocol.findRoute?.(request);
    } catch (error) {
      log.error('a device protocol failed', { protocol: protocol.name, method: 'findRoute', ...thrownToFields(error) });
      return undefined;
    }
  };
}

/** Only a message shows whether the logins of a protocol have a secret, so the check of the options cannot. */
function checkSecrets(decoded: Decoded, plan: ListenerPlan): Decoded {
  if ('fault' in decoded) return decoded;
  const isUnproven = 'kind' in decoded ? lacksSecret(decoded) : decoded.some(lacksSecret);
  if (!isUnproven || !needsSecrets(plan)) return decoded;
  const why = 'beyond loopback a login needs secret or verify; or give the listener tls with a ca, or insecure: true';
  return { fault: 'payload-invalid', why };
}

function lacksSecret(item: DecodedItem): boolean {
  return item.kind === 'login' && item.secret === undefined && item.verify === undefined;
}

function followProtocol(plan: () => ListenerPlan, decode: DeviceProtocol['decode']): DeviceProtocol {
  const current = (): DeviceProtocol => plan().protocol;
  return {
    name: current().name,
    needsLogin: current().needsLogin,
    decode: (message, client) => checkSecrets(decode(message, client), plan()),
    encode: (device, command, client) => current().encode(device, command, client),
    findCommandTarget: (filter, client) => current().findCommandTarget(filter, client),
    grantsFilter: (filter, client) => current().grantsFilter?.(filter, client) === true,
  };
}
