// Import the whole module, because `dns.setServers` replaces its functions. Named imports and `node:dns/promises` may
// keep the old ones.
import dns from 'node:dns';
import { createReadStream } from 'node:fs';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import type { HostResolver } from '../transport/host-resolver.ts';
import type { Address } from '../../base/address.ts';
import { ClusterError } from '../../base/errors.ts';

/**
 * Resolves host names and seeds, which are the addresses at which a node joins the cluster. It uses the operating
 * system's resolver, environment variables and files, and caches nothing.
 */
export class NodeResolver implements HostResolver {
  readonly #environment: Readonly<Record<string, string | undefined>>;

  constructor(environment: Readonly<Record<string, string | undefined>> = process.env) {
    this.#environment = environment;
  }

  async resolveHost(host: string): Promise<readonly string[]> {
    const found = await promisify(dns.lookup)(host, { all: true });
    return found.map(({ address }) => address);
  }

  async resolveService(name: string): Promise<readonly Address[]> {
    const found = await promisify(dns.resolveSrv)(name);
    // The target "." means that the service does not exist (RFC 2782). Node returns it as an empty name.
    const targets = found.filter((target) => target.name !== '');
    if (targets.length === 0) {
      throw new ClusterError(
        'not-found',
        `the SRV record ${name} says that there is no such service: its target is "."`,
      );
    }
    return targets.map(({ name: host, port }) => ({ host, port }));
  }

  async readList(kind: 'env' | 'file', name: string): Promise<string> {
    if (kind === 'env') return this.#environment[name] ?? '';
    return text(createReadStream(name, { end: listBytesMax - 1 }));
  }
}

/** Maximum size of a seed list that is read. Real lists are short, but a wrong path may point to a large file. */
const listBytesMax = 65_536;
