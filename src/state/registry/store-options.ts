import { ClusterError, readField } from '../../core/errors.js';
import { checkInteger, checkOptionNames, checkWord, optionError } from '../../core/option-checks.js';
import type { ServerListOptions } from './external/server-list.js';
import type { DatabaseOptions } from '../../io/sql/database-url.js';
import type { ZookeeperOptions } from './external/zookeeper/zookeeper-backend.js';
import type { RegistryProvider } from './api/registry-backend.js';

/** Selects a server that you already run as the registry. Only the block that `type` names is used. */
export interface StoreOptions {
  /** `mysql` is also for MariaDB. @defaultValue the one block that is given, else 'embedded' */
  readonly type?: 'embedded' | 'zookeeper' | 'etcd' | 'mysql' | 'postgresql';
  readonly zookeeper?: ZookeeperOptions;
  readonly etcd?: ServerListOptions;
  /** Needs the package `mysql2`. */
  readonly mysql?: DatabaseOptions;
  /** Needs the package `pg`. */
  readonly postgresql?: DatabaseOptions;
}

/** The stores that `type` can name. */
export const storeTypes = ['zookeeper', 'etcd', 'mysql', 'postgresql'] as const;

/** Returns the provider of the selected store, which loads its code on first use. Throws `invalid-options`. */
export function findStore(options: StoreOptions): RegistryProvider | undefined {
  const given = storeTypes.filter((name) => options[name] !== undefined);
  const type = options.type ?? (given.length > 1 ? undefined : (given[0] ?? 'embedded'));
  checkWord('option registry.type', type, new Set(['embedded', ...storeTypes]));
  if (type === 'embedded' || type === undefined) return undefined;
  const name = `registry.${type}`;
  if (type === 'mysql' || type === 'postgresql') {
    const database = checkDatabase(name, options[type]);
    return {
      connect: async (context) => (await import('./external/sql/sql-backend.js')).connectSql(context, type, database),
    };
  }
  const servers = checkServers(name, options[type], type === 'zookeeper' ? ['requestBytesMax'] : []);
  return {
    connect: async (context) =>
      type === 'etcd'
        ? new (await import('./external/etcd/etcd-backend.js')).EtcdBackend(context, servers)
        : new (await import('./external/zookeeper/zookeeper-backend.js')).ZookeeperBackend(context, servers),
  };
}

function checkDatabase(name: string, options: DatabaseOptions | undefined): DatabaseOptions {
  if (typeof options?.url !== 'string') throw missing(`${name}.url`, 'a URL such as jdbc:mysql://db:3306/shop');
  checkCommon(name, options, ['url', 'pollMs']);
  const { namespace, pollMs } = options;
  if (pollMs !== undefined) checkInteger(`option ${name}.pollMs`, pollMs, 1, 10_000);
  if (namespace === undefined || /^[a-z][a-z\d_]{0,39}$/.test(namespace)) return options;
  throw optionError(`option ${name}.namespace`, 'give up to 40 lower-case letters, digits and _', namespace);
}

function checkServers(name: string, options: ZookeeperOptions | undefined, more: readonly string[]): ZookeeperOptions {
  if (options === undefined || [options.servers].flat().some((server) => typeof server !== 'string')) {
    throw missing(`${name}.servers`, 'host:port of each server');
  }
  checkCommon(name, options, ['servers', ...more]);
  const { namespace, requestBytesMax } = options;
  if (requestBytesMax !== undefined) {
    checkInteger(`option ${name}.requestBytesMax`, requestBytesMax, 10_000, 60_000_000);
  }
  if (namespace === undefined || /^\/?\w[\w.-]*(?:\/\w[\w.-]*)*\/?$/.test(namespace)) return options;
  throw optionError(`option ${name}.namespace`, 'give a name or a path such as apps/shop', namespace);
}

const tlsNames = new Set(['ca', 'cert', 'key', 'passphrase', 'crl', 'servername', 'verify']);

function checkCommon(name: string, options: DatabaseOptions | ServerListOptions, own: readonly string[]): void {
  checkOptionNames(options, new Set([...own, 'namespace', 'username', 'password', 'tls']), name);
  if (options.tls !== undefined) checkOptionNames(options.tls, tlsNames, `${name}.tls`);
  for (const field of ['namespace', 'username', 'password']) {
    const value = readField(options, field);
    const isDigits = field === 'password' && Number.isSafeInteger(value);
    if (value !== undefined && typeof value !== 'string' && !isDigits) throw missing(`${name}.${field}`, 'a text');
  }
}

/** Never shows the value, which may be a secret. */
function missing(option: string, expected: string): ClusterError {
  return new ClusterError('invalid-options', `option ${option} needs ${expected}`);
}
