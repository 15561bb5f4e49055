import type { Address } from '../../base/address.ts';

/**
 * Resolves seeds, the addresses at which a node tries to join the cluster. It is called for each attempt, because the
 * addresses of containers change. A rejection counts as an empty result.
 */
export interface HostResolver {
  /** Returns the IPv4 and IPv6 addresses of a host name. */
  resolveHost(host: string): Promise<readonly string[]>;
  /** Returns the targets of an SRV record. */
  resolveService(name: string): Promise<readonly Address[]>;
  /** Returns the list of seeds in an environment variable or a file. Empty if it does not exist yet. */
  readList(kind: 'env' | 'file', name: string): Promise<string>;
}
