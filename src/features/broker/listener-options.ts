import { resolve } from 'node:path';
import { type Address, addressToText, findAddress, isLoopbackHost } from '../../base/address.ts';
import { findIpRange, type IpRange } from '../../base/ip-range.ts';
import { optionError } from '../../base/option-checks.ts';
import { clientCertificates, type ServerTls } from '../../io/tls/tls-options.ts';
import type { Resolved } from '../../config/field.ts';
import type { mqttListenerFields } from './options.ts';

/** The certificates of a listener. */
export interface MqttTls extends ServerTls {}

/** The validated options of a listener. */
export interface ResolvedListener {
  readonly scheme: string;
  readonly address: Address;
  readonly path: string | undefined;
  /** The address to which other brokers redirect clients. */
  readonly advertise: string | undefined;
  readonly tls: MqttTls | undefined;
  /** Addresses of the load balancers whose PROXY protocol header is trusted. */
  readonly proxies: readonly IpRange[] | undefined;
  /** The origins from which browsers may open a WebSocket. */
  readonly origins: readonly string[] | undefined;
  /** A prefix that is added to all topics of the listener's clients. */
  readonly mountPoint?: string | undefined;
}

const defaultPorts: Readonly<Record<string, number>> = { mqtt: 1883, mqtts: 8883, ws: 8083, wss: 8084 };

/** Validates the options of a listener. Throws `invalid-options`. */
export function resolveListener(
  listener: Resolved<typeof mqttListenerFields>,
  sharedTls: MqttTls | undefined,
): ResolvedListener {
  const { url, advertise, origins, mountPoint, proxyProtocol, tls = sharedTls } = listener;
  const parsed = findListenerAddress(url);
  if (parsed === undefined) throw optionError('option listen', `give ${listenerForms}`, url);
  const isSecure = parsed.scheme === 'mqtts' || parsed.scheme === 'wss';
  if (isSecure && tls === undefined) throw optionError('option tls', `give cert and key for ${url}`, undefined);
  if (!isSecure && listener.tls !== undefined) {
    throw optionError('option listen', 'give mqtts:// or wss:// with tls', url);
  }
  if (advertise !== undefined && findAddress(advertise) === undefined) {
    throw optionError('option advertise', 'give host:port', advertise);
  }
  return {
    ...parsed,
    advertise,
    origins,
    mountPoint,
    tls: isSecure ? tls : undefined,
    proxies: proxyProtocol?.map(toRange),
  };
}

/** The valid forms of a listener address, for error messages. */
export const listenerForms = 'HOST:PORT, a URL with mqtt://, mqtts://, ws:// or wss://, or unix:PATH';

/** Parses the address of a listener. Returns `undefined` if it is invalid. */
export function findListenerAddress(url: string): Pick<ResolvedListener, 'scheme' | 'address' | 'path'> | undefined {
  const [, file] = /^unix:(?:\/\/)?(.+)$/.exec(url) ?? [];
  if (file !== undefined) return { scheme: 'unix', address: { host: resolve(file), port: 0 }, path: undefined };
  const [, scheme, host = '', path] = /^(?:(mqtts?|wss?):\/\/)?([^/]+)(?:\/|(\/.+))?$/.exec(url) ?? [];
  const address = findAddress(host, defaultPorts[scheme ?? '']);
  if (address === undefined || (path !== undefined && scheme?.startsWith('ws') !== true)) return undefined;
  return { scheme: scheme ?? 'mqtt', address, path };
}

/** Formats the URL of a listener that is bound to `address`. */
export function listenerToUrl({ scheme, path = '' }: ResolvedListener, address: Address): string {
  return scheme === 'unix' ? `unix:${address.host}` : `${scheme}://${addressToText(address)}${path}`;
}

/** Whether unauthenticated clients on other machines can send a CONNECT. */
export function isExposed({ scheme, address, proxies, tls }: ResolvedListener): boolean {
  if (clientCertificates(tls) === 'required') return false;
  return proxies !== undefined || (scheme !== 'unix' && !isLoopbackHost(address.host));
}

function toRange(text: string): IpRange {
  const range = findIpRange(text);
  if (range !== undefined) return range;
  throw optionError('option proxyProtocol', 'give IP addresses, or ranges such as 10.0.0.0/8', text);
}
