import type { Resolved } from '../../config/field.ts';
import { ClusterError } from '../../base/errors.ts';
import type { RegistryProvider } from './api/registry-backend.ts';
import { type storeFields, storeTypes } from './store-options.ts';
import type { Certificates } from '../../io/tls/tls-options.ts';

/**
 * Selects the external store that holds the registry (etcd, ZooKeeper, MySQL or PostgreSQL) from the node's options.
 * Returns its provider, which loads its code on first use, or `undefined` for the embedded registry. Throws
 * `invalid-options`.
 */
export function findStore(options: Resolved<typeof storeFields>): RegistryProvider | undefined {
  const configuredTypes = storeTypes.filter((name) => options[name] !== undefined);
  if (options.type === undefined && configuredTypes.length > 1) {
    throw missingOptionError('type', `one of ${configuredTypes.join(', ')}`);
  }
  const type = options.type ?? configuredTypes[0] ?? 'embedded';
  if (type === 'embedded') return undefined;
  if (type === 'mysql' || type === 'postgresql') {
    const database = options[type];
    if (database === undefined) throw missingOptionError(`${type}.url`, 'a URL such as jdbc:mysql://db:3306/shop');
    return {
      connect: async (context) => {
        await checkFiles(database.tls);
        return (await import('./external/sql/sql-backend.ts')).connectSql(context, type, database);
      },
    };
  }
  const servers = options[type];
  if (servers === undefined) throw missingOptionError(`${type}.servers`, 'host:port of each server');
  return {
    connect: async (context) => {
      await checkFiles(servers.tls);
      return type === 'etcd'
        ? new (await import('./external/etcd/etcd-backend.ts')).EtcdBackend(context, servers)
        : new (await import('./external/zookeeper/zookeeper-backend.ts')).ZookeeperBackend(context, servers);
    },
  };
}

/** Reads the TLS files before connecting, so that a wrong path is not reported as an unreachable store. */
async function checkFiles(tls: Certificates | undefined): Promise<void> {
  if (tls !== undefined) await (await import('../../io/tls/certificates.ts')).readCertificates(tls);
}

function missingOptionError(option: string, expected: string): ClusterError {
  return new ClusterError('invalid-options', `option registry.${option}: it is missing; give ${expected}`);
}
