/** Reads the request that opens a WebSocket, and decides which device and subprotocol the connection has. */
import type { IncomingMessage } from 'node:http';
import type { DeviceRef, WebSocketHandshake } from '../../api/device.ts';
import type { Credentials } from '../clients/request-clients.ts';

/** Returns the handshake as a login gets it, with all headers. */
export function readHandshake({ url = '', headers }: IncomingMessage): WebSocketHandshake {
  const [path = ''] = url.split('?', 1);
  return {
    path,
    headers: Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, String(value)])),
    subprotocols: headers['sec-websocket-protocol']?.split(',').map((name) => name.trim()) ?? [],
  };
}

/** Returns the handshake as a protocol gets it. A protocol that copies the headers into an event then leaks no login. */
export function withoutCredentials(handshake: WebSocketHandshake): WebSocketHandshake {
  const { authorization: _login, 'proxy-authorization': _proxyLogin, cookie: _cookie, ...headers } = handshake.headers;
  return { ...handshake, headers };
}

/**
 * Makes `product/id` the user of a client that gives only the id of its device as its user, as in OCPP, or that has no
 * credentials. Any other user, and a token, may belong to an account that has several devices.
 */
export function withDeviceUser(credentials: Credentials, device: DeviceRef | undefined): Credentials {
  const { user, password } = credentials;
  const isDevice = device !== undefined && (user === device.id || (user ?? password) === undefined);
  return isDevice ? { ...credentials, user: `${device.product}/${device.id}` } : credentials;
}

/**
 * Chooses among the subprotocols that a client offers: that of the login, or else the first of those that the protocol
 * speaks. Returns `undefined` if none fits. If neither has a preference, the client's first one is taken, because
 * browsers and most libraries fail unless one is confirmed.
 */
export function chooseSubprotocol(
  offered: readonly string[],
  ofLogin: string | undefined,
  ofProtocol: readonly string[] | undefined,
): string | undefined {
  const candidates = ofLogin === undefined ? (ofProtocol ?? offered) : [ofLogin];
  return candidates.find((name) => offered.includes(name));
}
