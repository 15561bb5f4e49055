import type { BridgeServer, BridgeTls } from '../api/bridge.js';
import type { Fields } from './fields.js';
import type { SecretKeeper } from './secret-keeper.js';

/** A server of a bridge file. */
export interface ServerEntry extends Pick<BridgeServer, 'url' | 'scheme'> {
  /** Its address for people, without the query and the long parts of an HTTP path, which may be tokens. */
  readonly label: string;
  /** Reads the current secrets. */
  open(isTlsScheme: boolean): Promise<BridgeServer>;
}

type Read<Value> = (() => Promise<Value>) | undefined;

interface Login {
  readonly username: Read<string>;
  readonly password: Read<string>;
  readonly tls: Read<BridgeTls | undefined>;
}

const serversMax = 32;

/** The servers in their order of preference. Each has the login at the top of the file, unless it has its own. */
export function readServers(top: Fields, secrets: SecretKeeper): readonly [ServerEntry, ...ServerEntry[]] {
  const common = readLogin(top);
  const read = (name: string): ServerEntry[] =>
    top.groups(name, 'server').map((fields) => readServer(fields, common, secrets));
  const [first, ...others] = [...read('server'), ...read('backup_server')];
  if (first === undefined) throw top.fault('server', 'give an address, such as tcp://broker:1883');
  // Files of NanoMQ often repeat the first server in this list.
  const hybrid = read('hybrid_servers').filter(({ url }) => url !== first.url);
  if (top.flag('hybrid_bridging') !== false) others.push(...hybrid);
  if (others.length >= serversMax) throw top.fault('backup_server', `give at most ${serversMax} servers`);
  return [first, ...others];
}

function readServer(fields: Fields, common: Login, secrets: SecretKeeper): ServerEntry {
  const address = fields.parse('server', readAddress);
  if (address === undefined) throw fields.fault('server', 'give an address, such as tcp://broker:1883');
  const own = readLogin(fields);
  const { url, scheme } = address;
  secrets.keep(address.password ?? '');
  for (const [, value = ''] of url.matchAll(/[?&](?:p|[\w-]*(?:key|password|secret|token))=([^&]*)/gi)) {
    secrets.keep(value);
  }
  const open: ServerEntry['open'] = async (isTlsScheme) => {
    const read = async (name: 'username' | 'password'): Promise<string | undefined> =>
      own[name]?.() ?? address[name] ?? common[name]?.();
    const tls = (await (own.tls ?? common.tls)?.()) ?? (isTlsScheme ? { rejectUnauthorized: true } : undefined);
    return { ...address, username: await read('username'), password: await read('password'), tls };
  };
  const path = address.path.replace(/\?.*/, '');
  const tokens = scheme.startsWith('http') ? path.split('/').filter(({ length }) => length >= 20) : [];
  const label = tokens.reduce((text, token) => text.replace(secrets.keep(token), '***'), url.replace(/\?.*/, ''));
  return { url, scheme, label, open };
}

/** Its errors do not quote the address, which may hold a password. */
function readAddress(text: string): Omit<BridgeServer, 'tls'> {
  const [, given, login, list = '', path = ''] =
    /^(?:jdbc:)?([a-z][\w+.-]*):\/\/(?:([^/?]*)@)?([^/?@]+)([/?].*)?$/i.exec(text.trim()) ?? [];
  if (given === undefined) throw new Error('give an address with its scheme, such as tcp://broker:1883');
  const scheme = given.toLowerCase();
  if (scheme.endsWith('quic')) {
    throw new Error('Node.js has no QUIC: use the TLS port of this server, with tls+mqtt-tcp://');
  }
  const [username, ...rest] = login?.split(':').map(decodeURIComponent) ?? [];
  const password = rest.length === 0 ? undefined : rest.join(':');
  return {
    url: `${scheme}://${list}${path}`,
    scheme,
    hosts: list.split(',').map(readHost),
    path,
    username: username === '' ? undefined : username,
    password,
  };
}

function readHost(text: string): BridgeServer['hosts'][number] {
  const [, inBrackets, name, digits] = /^(?:\[([\w:.%]+)\]|([\w.-]+))(?::(\d+))?$/.exec(text.trim()) ?? [];
  const host = inBrackets ?? name;
  const port = digits === undefined ? undefined : Number(digits);
  if (host === undefined || port === 0 || (port ?? 0) > 0xffff) {
    throw new Error('give a host, and a port from 1 to 65535');
  }
  return { host, port };
}

function readLogin(fields: Fields): Login {
  return { username: fields.source('username'), password: fields.secret('password'), tls: readTls(fields) };
}

function readTls(fields: Fields): Login['tls'] {
  const name = fields.has('tls') ? 'tls' : 'ssl';
  if (!fields.isGroup(name)) {
    const isOn = fields.flag(name);
    return isOn === undefined ? undefined : () => Promise.resolve(isOn ? { rejectUnauthorized: true } : undefined);
  }
  const group = fields.section(name);
  const rejectUnauthorized = group.flag('verify') ?? group.flag('verify_peer') ?? true;
  const parts = Object.entries({
    ca: group.source('ca') ?? group.outside('cacertfile', 'file'),
    cert: group.source('cert') ?? group.outside('certfile', 'file'),
    key: group.secret('key') ?? group.outside('keyfile', 'file'),
    passphrase: group.secret('passphrase') ?? group.secret('key_password'),
    crl: group.source('crl'),
    servername: group.source('servername') ?? group.source('server_name'),
  });
  return async () => {
    const texts: Record<string, string> = {};
    for (const [part, read] of parts) if (read !== undefined) texts[part] = await read();
    return { ...texts, rejectUnauthorized };
  };
}
