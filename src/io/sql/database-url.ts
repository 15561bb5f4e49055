/** Parses database URLs. Errors never include the URL, because it may contain a password. */
import { parseIntoClientConfig } from 'pg-connection-string';
import { ClusterError } from '../../base/errors.ts';
import type { ClientTls } from '../tls/tls-options.ts';
import { findDatabaseKind, withoutJdbc } from './database-kind.ts';
import { type DatabaseParameters, isDatabaseParameter, readDatabaseParameters } from './database-parameters.ts';

/** A database URL, and the options that override its parts. */
export interface DatabaseUrlOptions {
  readonly url: string;
  readonly username?: string;
  readonly password?: string | number;
  readonly tls?: ClientTls;
}

/** A parsed database URL. An empty string selects the driver's default. */
export interface DatabaseAddress extends DatabaseParameters {
  readonly host: string;
  readonly port: number | undefined;
  readonly database: string;
  readonly user: string;
  readonly password: string;
  /** The URL with only those parameters that the driver must interpret. */
  readonly driverUrl?: string;
}

/**
 * Parses a URL, which must have one host and a database. Driver tuning parameters are ignored, because scalebus tunes
 * these connections itself.
 */
export function readDatabaseUrl(options: DatabaseUrlOptions): DatabaseAddress {
  const url = findDatabaseKind(options.url) === undefined ? undefined : new URL(withoutJdbc(options.url));
  if (url === undefined || !/^[^,]+$/.test(url.hostname) || url.pathname.length < 2) {
    const text = 'the url of a database needs one host and a database, such as jdbc:mysql://db:3306/shop';
    throw new ClusterError('invalid-options', text);
  }
  const parameters = readDatabaseParameters(url.searchParams, options.tls);
  return {
    ...parameters,
    host: url.hostname.replaceAll(/[[\]]/g, ''),
    port: url.port === '' ? undefined : Number(url.port),
    database: decode(url.pathname.slice(1)),
    user: options.username ?? parameters.user ?? decode(url.username),
    password: String(options.password ?? parameters.password ?? decode(url.password)),
  };
}

/**
 * Parses the URL of a connection pool. A JDBC URL is parsed like any other. A plain URL may use anything that the
 * driver (`pg` or `mysql2`) supports, such as a Unix socket, so the parameters that this project does not handle are
 * passed on in `driverUrl`.
 */
export function readPoolUrl(text: string, tls: ClientTls | undefined): DatabaseAddress {
  if (/^\s*jdbc:/i.test(text)) return readDatabaseUrl({ url: text, ...(tls && { tls }) });
  const url = new URL(text);
  const query = new URLSearchParams(url.search);
  const parameters = readDatabaseParameters(query, tls);
  if (findDatabaseKind(text) === 'postgresql') {
    const strict = (tls === undefined ? findStrictPgParameters(query) : undefined) ?? parameters;
    // `sslnegotiation` is not reported as ignored, because it is passed on to the driver.
    return { ...readForDriver(url, strict), unused: strict.unused.filter((name) => name !== 'sslnegotiation') };
  }
  // mysql2 interprets `ssl` as JSON options, or as the name of a CA bundle.
  const hasDriverTls = tls === undefined && /^\s*\{|^Amazon RDS$/.test(query.get('ssl') ?? '');
  const address = hasDriverTls
    ? readForDriver(url, { ...parameters, tls: undefined }, 'ssl')
    : readForDriver(url, parameters);
  // `serverPublicKey` is the key with which the password is encrypted on a connection without TLS. If it is given, TLS
  // is not tried: over TLS, mysql2 would ignore that key and send the password to an unverified server.
  const optionalTls = hasDriverTls || query.has('serverPublicKey') ? undefined : parameters.optionalTls;
  return { ...address, optionalTls, database: decode(url.pathname.slice(1)) };
}

/**
 * Builds an address whose `driverUrl` has only the parameters that `readDatabaseParameters` does not handle, plus
 * `retainedName`.
 */
function readForDriver(url: URL, parameters: DatabaseParameters, retainedName?: string): DatabaseAddress {
  const driverUrl = new URL(url);
  for (const name of url.searchParams.keys()) {
    if (isDatabaseParameter(name) && name !== retainedName) driverUrl.searchParams.delete(name);
  }
  const { host = '', port, database = '', user = '', password = '' } = parseIntoClientConfig(driverUrl.href);
  const login = { user: parameters.user ?? user, password: parameters.password ?? String(password) };
  return { ...parameters, ...login, host, port, database, driverUrl: driverUrl.href };
}

/**
 * The driver `pg` interprets `sslmode` more strictly than libpq, PostgreSQL's own client library: even `prefer`
 * requires TLS and verifies the certificate, unless `uselibpqcompat` is true. A URL that was written for `pg` must not
 * become less safe here, so this returns the parameters as `pg` would read them. Returns `undefined` if the two agree.
 */
function findStrictPgParameters(query: URLSearchParams): DatabaseParameters | undefined {
  const mode = query.get('sslmode');
  const isLibpq = query.get('uselibpqcompat') === 'true';
  if (mode === null || /^(?:disable|no-verify)/i.test(mode)) return undefined;
  if (isLibpq && (mode === 'require' || mode === 'verify-ca')) return undefined;
  // Passing TLS options, even empty ones, makes TLS required.
  return readDatabaseParameters(query, isLibpq && mode === 'prefer' ? { verify: false } : {});
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch (cause) {
    throw new ClusterError('invalid-options', 'write % as %25 in the url of a database', { cause });
  }
}
