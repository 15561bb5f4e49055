/**
 * Turns the options of a device listener into a plan, its validated configuration, without opening anything. A listener
 * is one address at which devices connect (`listen`), or one connection that the node makes to them (`connect`). The
 * scheme of the URL selects the transport. The checks also refuse a listener that other machines could reach without
 * authentication.
 */
import { type Address, findAddress, isLoopbackHost } from '../../../base/address.ts';
import { ClusterError } from '../../../base/errors.ts';
import { findDeviceByName } from '../gateway/frame-items.ts';
import { JsonProtocol } from '../gateway/json-protocol.ts';
import type { ModbusPlan } from '../network/modbus/modbus-plan.ts';
import type { DeviceProtocol, DeviceRef, Framing } from '../api/device.ts';
import { checkObject, optionError } from '../../../base/option-checks.ts';
import { fields } from '../../../config/kinds.ts';
import { read } from '../../../config/read.ts';
import type { Shape } from '../../../config/field.ts';
import { certificateFields, clientTls, serverTlsFields } from '../../../io/tls/tls-fields.ts';
import { framingField } from '../network/framing/framing-field.ts';
import {
  commonFields,
  type DeviceListenerOptions,
  listenerFields,
  listenerLimits,
  type ListenerSettings,
  transportShapes,
} from './options.ts';
import { planModbus } from './plan-modbus.ts';

/**
 * A transport and its specific settings. `modbus` dials a Modbus device, whereas `modems` listens for modems that dial
 * in and are then polled.
 */
export type TransportPlan =
  | { readonly kind: 'tcp'; readonly framing: Framing }
  | { readonly kind: 'tcp-client'; readonly framing: Framing }
  | { readonly kind: 'modbus'; readonly polls: ModbusPlan }
  | { readonly kind: 'modems'; readonly polls: ModbusPlan }
  | { readonly kind: 'serial'; readonly polls: ModbusPlan }
  | { readonly kind: 'mqtt-client'; readonly filters: readonly string[] }
  | { readonly kind: 'udp' | 'http' | 'ws' | 'coap' };

/** The validated configuration of a listener. */
export interface ListenerPlan {
  readonly options: ListenerSettings;
  readonly scheme: string;
  readonly address: Address;
  readonly isSecure: boolean;
  readonly protocol: DeviceProtocol;
  readonly transport: TransportPlan;
}

type Kind = TransportPlan['kind'];

export const defaultLimits = read(listenerLimits, {});

/**
 * The TLS options of a listening socket. `cert` and `key` are optional in this schema, and `checkExposure` requires
 * them.
 */
const serverTls = fields({ ...serverTlsFields.shape, ...certificateFields.shape });

/** Validates the options of a listener. Throws `invalid-options` or `insecure-address`. */
export function planListener(rawOptions: DeviceListenerOptions): ListenerPlan {
  checkObject('the options of a listener', "give an object, such as { listen: 'tcp://127.0.0.1:7000' }", rawOptions);
  const { kind, ...endpoint } = readUrl(rawOptions);
  const errorSubject = `a listener for ${endpoint.scheme}://`;
  const tls = endpoint.isSecure ? { tls: rawOptions.connect === undefined ? serverTls : clientTls } : {};
  // `read` validates an object against a schema. The first call uses the schema of this transport, only to reject the
  // options of other transports. The second one parses the values into the type that all listeners share.
  const shape: Shape = { ...commonFields.shape, ...transportShapes[kind], ...tls };
  read(fields(shape), rawOptions, { ownerName: errorSubject });
  const options: ListenerSettings = read(listenerFields, rawOptions, {
    ownerName: errorSubject,
    withoutDefaults: true,
  });
  // Only validates the name.
  if (options.device !== undefined) toDevice('option device', options.device);
  const plan = withCertificateLogin({ options, ...endpoint, ...planProtocolAndTransport(kind, options) });
  checkAuthentication(plan);
  if (options.listen !== undefined) checkExposure(plan);
  return plan;
}

const schemes: Readonly<Record<'listen' | 'connect', ReadonlyMap<string, Kind>>> = {
  listen: new Map([
    ['tcp', 'tcp'],
    ['tls', 'tcp'],
    ['udp', 'udp'],
    ['http', 'http'],
    ['https', 'http'],
    ['ws', 'ws'],
    ['wss', 'ws'],
    ['coap', 'coap'],
    ['modbus', 'modems'],
    ['modbuss', 'modems'],
  ]),
  connect: new Map([
    ['tcp', 'tcp-client'],
    ['tls', 'tcp-client'],
    ['modbus', 'modbus'],
    ['modbuss', 'modbus'],
    ['serial', 'serial'],
    ['mqtt', 'mqtt-client'],
    ['mqtts', 'mqtt-client'],
  ]),
};
const secureSchemes: ReadonlySet<string> = new Set(['tls', 'https', 'wss', 'modbuss', 'mqtts']);
const defaultPorts: Readonly<Record<string, number>> = {
  coap: 5683,
  modbus: 502,
  modbuss: 802,
  mqtt: 1883,
  mqtts: 8883,
};

function readUrl(
  options: DeviceListenerOptions,
): Pick<ListenerPlan, 'scheme' | 'address' | 'isSecure'> & { kind: Kind } {
  const side = options.connect === undefined ? 'listen' : 'connect';
  const url = String(options[side]);
  if (url.includes('@')) {
    throw new ClusterError('invalid-options', `option ${side}: give the login as user and password, not in the URL`);
  }
  const [, path] = /^serial:\/\/(.+)$/.exec(url) ?? [];
  if (path !== undefined && side === 'connect') {
    return { kind: 'serial', scheme: 'serial', address: { host: path, port: 0 }, isSecure: false };
  }
  const [, scheme = '', host = ''] = /^(\w+):\/\/([^/]+)\/?$/.exec(url) ?? [];
  const kind = schemes[side].get(scheme);
  const address = findAddress(host, defaultPorts[scheme]);
  if (kind !== undefined && address !== undefined) {
    return { kind, scheme, address, isSecure: secureSchemes.has(scheme) };
  }
  if (scheme === 'coaps') {
    throw new ClusterError(
      'invalid-options',
      `option ${side}: there is no DTLS; put a DTLS proxy in front of coap://, see docs/guide/other-protocols.md`,
    );
  }
  const hint = side === 'listen' ? '; serial lines and existing MQTT brokers need connect instead' : '';
  throw optionError(
    `option ${side}`,
    `give SCHEME://HOST:PORT with one of ${[...schemes[side].keys()].join(', ')}${hint}`,
    options[side],
  );
}

function planProtocolAndTransport(kind: Kind, options: ListenerSettings): Pick<ListenerPlan, 'protocol' | 'transport'> {
  if (kind === 'modbus' || kind === 'modems' || kind === 'serial') {
    if (kind === 'modems' && (options.units ?? options.modems) === undefined) {
      const remedy = 'give the modems that dial in; devices that wait for requests need connect instead';
      throw optionError('option modems', remedy, undefined);
    }
    const { protocol, polls } = planModbus(options, kind === 'serial');
    return { protocol, transport: { kind, polls } };
  }
  const { protocol = new JsonProtocol() } = options;
  return { protocol, transport: planTransport(kind, options, protocol) };
}

function planTransport(
  kind: Exclude<Kind, 'modbus' | 'modems' | 'serial'>,
  options: ListenerSettings,
  protocol: DeviceProtocol,
): TransportPlan {
  if (kind === 'mqtt-client') {
    const { filters = protocol.filters ?? [], share } = options;
    if (filters.length === 0) {
      throw optionError('option filters', "give the topics to subscribe to, such as ['meters/#']", options.filters);
    }
    // `hostState` is set if the node acts as a Sparkplug primary host, the application that devices report to.
    if (protocol.hostState !== undefined && options.clientId !== undefined) {
      throw new ClusterError(
        'invalid-options',
        'option clientId: remove it, because a primary host must not have a stored session',
      );
    }
    if (share === undefined) return { kind, filters: withHostState(filters, protocol) };
    if (protocol.needsAllMessages === true) {
      throw new ClusterError(
        'invalid-options',
        `option share: remove it, because ${protocol.name} needs all messages on one node`,
      );
    }
    if (!/^[\w.-]{1,64}$/.test(share)) throw optionError('option share', 'give a name of letters and digits', share);
    return { kind, filters: filters.map((filter) => `$share/${share}/${filter}`) };
  }
  if (kind !== 'tcp' && kind !== 'tcp-client') return { kind };
  // A protocol that has `filters` works with MQTT-style topics. Over TCP each of its messages is a line of text, so the
  // default is to split at line breaks. Any other protocol must be given a framing.
  const framing = options.frame ?? protocol.frame ?? (protocol.filters === undefined ? {} : { delimiter: '\n' });
  return { kind, framing: read(framingField, framing, { ownerName: 'a listener', path: ['frame'] }) };
}

/** Adds the topic on which a Sparkplug primary host publishes its own state, unless a filter already covers it. */
function withHostState(filters: readonly string[], { hostState }: DeviceProtocol): readonly string[] {
  return hostState === undefined || filters.some((filter) => hostState.isInFilter(filter))
    ? filters
    : [...filters, hostState.topic];
}

/** Throws if the chosen way of authenticating is impossible on the transport. */
function checkAuthentication({ options, protocol, scheme, transport: { kind } }: ListenerPlan): void {
  if (protocol.needsLogin === true && ['http', 'coap', 'mqtt-client'].includes(kind)) {
    throw new ClusterError(
      'invalid-options',
      `option protocol: needsLogin is for connections, which devices do not have with ${scheme}://`,
    );
  }
  if (options.authenticate === 'certificate' && !demandsCertificates(options)) {
    throw new ClusterError(
      'invalid-options',
      'option authenticate: certificate needs tls with a ca, and without mutual: false',
    );
  }
  const needsPassword = options.authenticate === 'directory' || options.authenticate === 'tokens';
  if (needsPassword && ['tcp', 'udp', 'modems'].includes(kind)) {
    throw new ClusterError(
      'invalid-options',
      `option authenticate: ${scheme}:// carries no password; ${kind === 'modems' ? 'give a function' : 'use a protocol with needsLogin'}`,
    );
  }
}

function demandsCertificates({ tls }: ListenerSettings): boolean {
  return tls?.ca !== undefined && tls.mutual !== false;
}

/**
 * Confines each client to the device in its certificate, if nothing else says who it is. Otherwise any certificate of
 * the CA could send for any device.
 */
function withCertificateLogin(plan: ListenerPlan): ListenerPlan {
  const { options, protocol } = plan;
  const isUnchecked = options.authenticate === undefined && options.insecure !== true && protocol.needsLogin !== true;
  const isNeeded = isUnchecked && options.listen !== undefined && demandsCertificates(options);
  return isNeeded ? { ...plan, options: { ...options, authenticate: 'certificate' } } : plan;
}

/**
 * Whether the device protocol is the only thing that can authenticate the clients of a listener that other machines can
 * reach, directly or through a proxy. The login messages of the protocol must then contain a secret.
 */
export function needsSecrets({ options, address }: ListenerPlan): boolean {
  const { listen, authenticate, insecure } = options;
  const isExposed = (options.proxyProtocol ?? options.trustedProxies) !== undefined || !isLoopbackHost(address.host);
  return listen !== undefined && authenticate === undefined && insecure !== true && isExposed;
}

/** Throws if a listening socket lacks its TLS certificate, or is reachable from other machines without any login. */
function checkExposure(plan: ListenerPlan): void {
  const { options, protocol, isSecure } = plan;
  const { tls = {}, listen } = options;
  if (isSecure && (tls.cert === undefined || tls.key === undefined)) {
    throw new ClusterError('invalid-options', `option tls: give cert and key for ${listen}`);
  }
  if (protocol.needsLogin === true || !needsSecrets(plan)) return;
  const loginHint = plan.transport.kind === 'modems' ? '' : ' a protocol with needsLogin,';
  const remedy = `give authenticate,${loginHint} tls with a ca, or insecure: true`;
  throw new ClusterError(
    'insecure-address',
    `option listen: everybody who reaches ${listen} could speak for any device; ${remedy}`,
  );
}

function toDevice(option: string, name: string): DeviceRef {
  const device = findDeviceByName(name);
  if (device === undefined) throw optionError(option, 'give product/id', name);
  return device;
}
