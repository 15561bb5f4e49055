import { converted, lateSecret } from '../../../config/kinds.ts';
import type { BridgeServer } from '../api/bridge.ts';

/** A parsed server address. In its strings, each variable name is enclosed in `variableDelimiter`. */
export type ServerAddress = Omit<BridgeServer, 'tls'>;

/** Delimiter of variable names. It cannot occur in a valid address. */
export const variableDelimiter = '\0';

const expected = 'an address, such as tcp://broker:1883';

/**
 * Field type of a server address. Variables are allowed in the login, the path and the query. Errors never quote the
 * address, which may contain a password.
 */
export const serverAddress = converted(lateSecret({ expected, required: true }), (parts): ServerAddress => {
  if (parts.some((part) => typeof part !== 'string' && part.source === 'file')) throw new Error(`give ${expected}`);
  const text = parts
    .map((part) => (typeof part === 'string' ? part : variableDelimiter + part.name + variableDelimiter))
    .join('');
  const [, rawScheme, login, hostList = '', path = ''] =
    /^(?:jdbc:)?([a-z][\w+.-]*):\/\/(?:([^/?]*)@)?([^/?@]+)([/?].*)?$/i.exec(text.trim()) ?? [];
  // A variable must not stand for the scheme or a host.
  const [, variable] = (rawScheme === undefined ? text : hostList).split(variableDelimiter);
  if (variable !== undefined) {
    throw new Error(
      `write the scheme and the host; ${variable} can stand for a user, a password or a part of the path`,
    );
  }
  if (rawScheme === undefined) throw new Error('give an address with its scheme, such as tcp://broker:1883');
  const scheme = rawScheme.toLowerCase();
  if (scheme.endsWith('quic')) {
    throw new Error('Node.js has no QUIC: use the TLS port of this server, with tls+mqtt-tcp://');
  }
  if (login?.includes('%00') === true) throw new Error('give a user and a password without %00');
  const [username, ...passwordParts] = login?.split(':').map(decodeURIComponent) ?? [];
  return {
    url: `${scheme}://${hostList}${path}`,
    scheme,
    hosts: hostList.split(',').map(readHost),
    path,
    username: username === '' ? undefined : username,
    password: passwordParts.length === 0 ? undefined : passwordParts.join(':'),
  };
});

function readHost(text: string): BridgeServer['hosts'][number] {
  const [, inBrackets, name, digits] = /^(?:\[([\w:.%]+)\]|([\w.-]+))(?::(\d+))?$/.exec(text.trim()) ?? [];
  const host = inBrackets ?? name;
  const port = digits === undefined ? undefined : Number(digits);
  if (host === undefined || port === 0 || (port ?? 0) > 0xffff) {
    throw new Error('give a host, and a port from 1 to 65535');
  }
  return { host, port };
}
