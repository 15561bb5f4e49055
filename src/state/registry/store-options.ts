import type { Resolved } from '../../config/field.ts';
import { isRecord } from '../../config/field-errors.ts';
import { choice, code, duration, either, fields, having, list, secret, size, text } from '../../config/kinds.ts';
import { isBytes } from '../../base/data.ts';
import { bytesToText } from '../../base/text.ts';
import { clientTls } from '../../io/tls/tls-fields.ts';
import { isPem, pemFields } from '../../io/tls/tls-options.ts';

/** Turns a missing value into an empty string, because a config file may have nothing after the colon. */
const orEmpty = (value: unknown): unknown => value ?? '';

const loginFields = {
  /** The user name at the server. */
  username: text({ min: 0, prepare: orEmpty }),
  /** The password of `username`. A number is converted to a string. */
  password: either([secret({ min: 0 }), code<number>('a number', Number.isSafeInteger)], {
    expected: 'a string',
    prepare: orEmpty,
  }),
  /** TLS options. @defaultValue determined by the URL */
  tls: having(clientTls, { prepare: withPemStrings }),
};

/**
 * Converts PEM values to strings. Programs pass what `node:tls` takes: bytes, a list of authorities, or an empty string
 * for none.
 */
function withPemStrings(tls: unknown): unknown {
  if (!isRecord(tls)) return tls;
  const changed = pemFields.flatMap((name): [string, string | undefined][] => {
    const value = tls[name];
    if (value === '') return [[name, undefined]];
    const parts = [value].flat().map((part: unknown) => (isBytes(part) ? bytesToText(part) : part));
    const arePems = parts.length > 0 && parts.every((part) => typeof part === 'string' && isPem(part));
    return arePems && typeof value !== 'string' ? [[name, parts.join('\n')]] : [];
  });
  return changed.length === 0 ? tls : { ...tls, ...Object.fromEntries(changed) };
}

const etcdFields = fields({
  /**
   * `host:port` of each server, as an array or a comma-separated string. A trailing path, as in `a:PORT,b:PORT/apps`,
   * is prepended to the namespace.
   */
  servers: either([text(), list(text())], { required: true, expected: 'host:port of each server' }),
  /** All keys are stored below this path. @defaultValue `scalebus` */
  namespace: text({ pattern: /^\/?\w[\w.-]*(?:\/\w[\w.-]*)*\/?$/, expected: 'a name or a path such as apps/shop' }),
  ...loginFields,
});

const zookeeperFields = fields({
  ...etcdFields.shape,
  /** Maximum request size. Keep it 10 % below `jute.maxbuffer` of the servers. @defaultValue 950000 */
  requestBytesMax: size({ min: 10_000, max: 60_000_000 }),
});

const databaseFields = fields({
  /**
   * The URL of the database, such as `jdbc:mysql://db:3306/shop` or `postgresql://db/shop`. It must name the primary
   * server, not a replica.
   */
  url: secret({ required: true, expected: 'a URL such as jdbc:mysql://db:3306/shop' }),
  /** The prefix of the table names. @defaultValue `scalebus` */
  namespace: text({ pattern: /^[a-z][a-z\d_]{0,39}$/, expected: 'up to 40 lower-case letters, digits and _' }),
  /** The interval at which changes from other nodes are polled. @defaultValue 100ms */
  pollMs: duration({ max: '10s' }),
  ...loginFields,
});

/** The stores that `type` can name. */
export const storeTypes = ['zookeeper', 'etcd', 'mysql', 'postgresql'] as const;

/** Selects a server that you already run as the registry. */
export const storeFields = fields({
  /** The store that is used; the other blocks are ignored. `mysql` is also for MariaDB. @defaultValue the one block that is given, else `embedded` */
  type: choice(['embedded', ...storeTypes]),
  /** A ZooKeeper ensemble. */
  zookeeper: zookeeperFields,
  /** An etcd cluster. */
  etcd: etcdFields,
  /** A MySQL or MariaDB database. Needs the package `mysql2`. */
  mysql: databaseFields,
  /** A PostgreSQL database. Needs the package `pg`. */
  postgresql: databaseFields,
});

/** Where the servers of an etcd store are. */
export type ServerListOptions = Resolved<typeof etcdFields>;

/** Where the servers of a ZooKeeper store are. */
export type ZookeeperOptions = Resolved<typeof zookeeperFields>;

/** Where a MySQL, MariaDB or PostgreSQL store is. */
export type DatabaseOptions = Resolved<typeof databaseFields>;

/** Omits the blocks that `type` does not name. They may be incomplete, or name variables that are not set here. */
export function withoutOtherStores(options: unknown): unknown {
  if (!isRecord(options) || typeof options['type'] !== 'string') return options;
  const type = options['type'].toLowerCase();
  const isOther = (name: string): boolean => name !== type && storeTypes.some((store) => store === name);
  return Object.fromEntries(Object.entries(options).filter(([name]) => !isOther(name)));
}
