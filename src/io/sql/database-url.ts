import { findTlsMode, readDatabaseParameters } from './database-parameters.js';
import { ClusterError } from '../../core/errors.js';
import type { StoreTls } from '../../state/registry/external/store-calls.js';

/** Where a MySQL, MariaDB or PostgreSQL database is. */
export interface DatabaseOptions {
  /** Such as `jdbc:mysql://db:3306/shop` or `postgresql://db/shop`. It must name the primary server, not a replica. */
  readonly url: string;
  /** @defaultValue the user of the URL */
  readonly username?: string;
  /** A number counts as its digits. @defaultValue the password of the URL */
  readonly password?: string | number;
  /** The prefix of the table names: lower-case letters, digits and `_`. @defaultValue 'scalebus' */
  readonly namespace?: string;
  /** Time between two reads of the changes of other nodes, in milliseconds. 1 to 10000. @defaultValue 100 */
  readonly pollMs?: number;
  /** @defaultValue as the URL says */
  readonly tls?: StoreTls;
}

/** What the client libraries need to connect. */
export interface DatabaseAddress {
  readonly host: string;
  readonly port?: number;
  readonly database: string;
  readonly user: string;
  readonly password: string;
  readonly schema: string | undefined;
  readonly ssl?: StoreTls & { readonly rejectUnauthorized: boolean };
}

/** Reads a plain or JDBC URL. Parameters that only tune a Java driver are ignored. Errors never show the URL, which may have a password. */
export function readDatabaseUrl({ url: text, username, password, tls }: DatabaseOptions): DatabaseAddress {
  const url = parseUrl(text);
  const parameters = readDatabaseParameters(url.searchParams);
  const verifies = tls === undefined ? findTlsMode(parameters) : true;
  return {
    host: url.hostname.replaceAll(/[[\]]/g, ''),
    ...(url.port === '' ? {} : { port: Number(url.port) }),
    database: decode(url.pathname.slice(1)),
    user: username ?? parameters.get('user') ?? decode(url.username),
    password: String(password ?? parameters.get('password') ?? decode(url.password)),
    schema: parameters.get('currentschema'),
    ...(verifies === undefined ? {} : { ssl: { ...tls, rejectUnauthorized: verifies } }),
  };
}

function parseUrl(text: string): URL {
  const plain = text.trim().replace(/^jdbc:/i, '');
  const url =
    /^(?:mysql|mariadb|postgres(?:ql)?):\/\//i.test(plain) && URL.canParse(plain) ? new URL(plain) : undefined;
  if (url !== undefined && /^[^,]+$/.test(url.hostname) && url.pathname.length > 1) return url;
  throw new ClusterError(
    'invalid-options',
    'the url of the registry needs one host and a database, such as jdbc:mysql://db:3306/shop',
  );
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch (cause) {
    throw new ClusterError('invalid-options', 'write % as %25 in the url of the registry', { cause });
  }
}
