import type { Resolved } from '../../../config/field.ts';
import type { BridgeServer, BridgeTls } from '../api/bridge.ts';
import { type loginFields, serverFields } from '../options.ts';
import type { SecretReader } from './field-kinds.ts';
import type { SettingsGroup } from './settings-group.ts';
import type { SecretRedactor } from './secret-redactor.ts';
import { variableDelimiter, type ServerAddress } from './server-address.ts';

/** A server of a bridge file. Its `url` has `${NAME}` for each variable. */
export interface ServerEntry extends Pick<BridgeServer, 'url' | 'scheme'> {
  /** The address for display. It omits the query and any HTTP path, which may contain tokens. */
  readonly label: string;
  /**
   * Identifies the server by its hosts, path and user, as written in the file. The user is included because another
   * user may see different topics under the same names.
   */
  readonly serverId: string;
  /** Resolves the current secrets and certificates, and returns the complete connection settings. */
  open(isTlsScheme: boolean): Promise<BridgeServer>;
  /** Reads only the TLS settings and certificates. */
  readTls(): Promise<BridgeTls | undefined>;
}

type Login = Resolved<typeof loginFields>;

const serversMax = 32;

/**
 * Parses the servers, in order of preference. A server without a login of its own inherits the one at the top level of
 * the file.
 */
export function readServers(top: SettingsGroup, secrets: SecretRedactor): readonly [ServerEntry, ...ServerEntry[]] {
  const {
    server = [],
    backupServer = [],
    hybridServers = [],
    hybridBridging = true,
    ...common
  } = top.parseGroup(serverFields);
  const sourceTexts = new Map(top.toSortedEntries());
  const toEntry = (item: (typeof server)[number]): ServerEntry => {
    const [address, serverLogin]: [ServerAddress, Login] = 'server' in item ? [item.server, item] : [item, {}];
    // The user may be a secret that is only read on connect, so its source text in the file identifies it.
    const user =
      serverLogin.username === undefined
        ? (address.username ?? sourceTexts.get('username'))
        : sourceTexts.get('server');
    return {
      ...toServer(address, serverLogin, common, secrets),
      serverId: JSON.stringify([address.hosts, address.path, user]),
    };
  };
  const [first, ...others] = [...server, ...backupServer].map(toEntry);
  if (first === undefined) throw top.fault('server', 'give an address, such as tcp://broker:1883');
  // NanoMQ configurations often repeat the first server in this list.
  if (hybridBridging) others.push(...hybridServers.map(toEntry).filter(({ url }) => url !== first.url));
  if (others.length >= serversMax) throw top.fault('backupServer', `give at most ${serversMax} servers`);
  return [first, ...others];
}

function toServer(
  address: ServerAddress,
  serverLogin: Login,
  defaultLogin: Login,
  secrets: SecretRedactor,
): Omit<ServerEntry, 'serverId'> {
  const { scheme } = address;
  const url = address.url.replaceAll(new RegExp(`${variableDelimiter}(\\w+)${variableDelimiter}`, 'g'), '$${$1}');
  const fill = (text: string): SecretReader => fillVariables(text, secrets);
  const [username, password] = (['username', 'password'] as const).map((name) => {
    const text = address[name];
    return serverLogin[name] ?? (text === undefined ? defaultLogin[name] : fill(text));
  });
  secrets.register(address.password ?? '');
  // Redact the values of query parameters that look like credentials. `p` is InfluxDB's password.
  for (const [, value = ''] of url.matchAll(/[?&](?:p|[\w-]*(?:key|password|secret|token))=([^&]*)/gi)) {
    secrets.register(value);
  }
  const open: ServerEntry['open'] = async (isTlsScheme) => ({
    ...address,
    url: await fill(address.url)(),
    path: await fill(address.path)(),
    username: await username?.(),
    password: await password?.(),
    tls:
      (await readTls(serverLogin.tls ?? defaultLogin.tls)) ?? (isTlsScheme ? { rejectUnauthorized: true } : undefined),
  });
  const path = address.path.replace(/\?.*/, '');
  // The path of a webhook is a secret, however short. A server's error may quote the whole path or only its token.
  const hidesPath = scheme.startsWith('http') && path.length > 1;
  if (hidesPath) {
    for (const part of [path, ...path.split('/').filter(({ length }) => length >= 20)]) secrets.register(part);
  }
  const label = hidesPath ? url.replace(/^([^/]*\/\/[^/]*)\/.*$/s, '$1/***') : url.replace(/\?.*/, '');
  return { url, scheme, label, open, readTls: () => readTls(serverLogin.tls ?? defaultLogin.tls) };
}

/**
 * Returns a function that substitutes the variables in a part of an address, and registers their values for redaction.
 */
function fillVariables(text: string, secrets: SecretRedactor): SecretReader {
  const parts = text.split(variableDelimiter);
  const fill = async (part: string, at: number): Promise<string> => {
    // Literal text and variable names alternate.
    if (at % 2 === 0) return part;
    const value = secrets.register(await secrets.readPlaceholder(part));
    // Encode a value in the query, so that a password with `&` stays one parameter.
    return /\?.*=$/.test(parts.slice(0, at).join('')) ? encodeURIComponent(value) : value;
  };
  return async () => (await Promise.all(parts.map(fill))).join('');
}

async function readTls(tls: Login['tls']): Promise<BridgeTls | undefined> {
  if (typeof tls !== 'object') return tls === true ? { rejectUnauthorized: true } : undefined;
  const { verify, cacertfile, certfile, keyfile, ...rest } = tls;
  const contents: Record<string, string> = {};
  for (const [part, read] of Object.entries({ ca: cacertfile, cert: certfile, key: keyfile, ...rest })) {
    if (read !== undefined) contents[part] = await read();
  }
  return { ...contents, rejectUnauthorized: verify };
}
