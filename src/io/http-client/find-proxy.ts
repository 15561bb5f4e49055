/** Selects the proxy for a request. */
import { type Address, findAddress, isLoopbackHost } from '../../base/address.ts';
import { ClusterError } from '../../base/errors.ts';
import { findIp, findIpRange, isInRange } from '../../base/ip-range.ts';

/** A forward proxy for HTTP. */
export interface HttpProxy extends Address {
  /** Whether the connection to the proxy itself uses TLS. */
  readonly isSecure: boolean;
  /** The header `Proxy-Authorization`. */
  readonly authorization: string | undefined;
}

type Variables = Readonly<Record<string, string | undefined>>;

const proxyFlag = '--use-env-proxy';

/**
 * Parses the URL of a proxy. Throws `invalid-options` with `name`, the source of the URL. The error omits the URL,
 * which may contain a password.
 */
export function urlToProxy(text: string, name: string): HttpProxy {
  const fullUrl = text.includes('://') ? text : `http://${text}`;
  const url = URL.canParse(fullUrl) ? new URL(fullUrl) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol)) {
    throw new ClusterError('invalid-options', `${name}: give the address of an HTTP proxy, such as http://proxy:3128`);
  }
  const isSecure = url.protocol === 'https:';
  const login = `${url.username}:${url.password}`;
  // Percent-decode to one character per byte, as `btoa` expects.
  const bytes = login.replaceAll(/%([\da-f]{2})/gi, (_, hex: string) => String.fromCodePoint(Number.parseInt(hex, 16)));
  return {
    host: url.hostname.replaceAll(/[[\]]/g, ''),
    port: Number(url.port === '' ? (isSecure ? 443 : 80) : url.port),
    isSecure,
    authorization: login === ':' ? undefined : `Basic ${btoa(bytes)}`,
  };
}

/**
 * Returns the proxy from `HTTP_PROXY` or `HTTPS_PROXY`, unless `NO_PROXY` excludes the server. As in Node.js, the
 * variables apply only with `NODE_USE_ENV_PROXY=1` or `--use-env-proxy`: many machines set them for other programs,
 * while their nodes reach the servers directly.
 */
export function findProxy(server: Address, isSecure: boolean, variables: Variables): HttpProxy | undefined {
  const hasFlag = process.execArgv.includes(proxyFlag) || variables['NODE_OPTIONS']?.includes(proxyFlag) === true;
  if (variables['NODE_USE_ENV_PROXY'] !== '1' && !hasFlag) return undefined;
  const read = (name: string): string => variables[name.toLowerCase()] ?? variables[name] ?? '';
  const name = isSecure ? 'HTTPS_PROXY' : 'HTTP_PROXY';
  const exceptions =
    read('NO_PROXY')
      .toLowerCase()
      .match(/[^\s,]+/g) ?? [];
  const isDirect = isLoopbackHost(server.host) || exceptions.some((entry) => matchesNoProxyEntry(entry, server));
  return isDirect || read(name) === '' ? undefined : urlToProxy(read(name), name);
}

function matchesNoProxyEntry(entry: string, { host, port }: Address): boolean {
  if (entry === '*') return true;
  const excluded = (findIpRange(entry) === undefined ? findAddress(entry, port) : undefined) ?? { host: entry, port };
  if (excluded.port !== port) return false;
  const range = findIpRange(excluded.host);
  if (range !== undefined) return isInRange(findIp(host), range);
  return `.${host.toLowerCase()}`.endsWith(`.${excluded.host.replace(/^\*?\./, '')}`);
}
