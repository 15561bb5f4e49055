// The whole module: `dns.setServers` replaces its functions. Named imports, and those of `node:dns/promises`, may keep the old ones.
import dns from 'node:dns';
import { readFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import type { HostResolver } from '../transport/host-resolver.js';
import type { Address } from '../../base/address.js';
import { ClusterError } from '../../base/errors.js';

/** Looks up seeds and host names with the operating system's name service, its environment and its files. Caches nothing. */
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
    const bytes = await readFile(name);
    return bytes.subarray(0, listBytesMax).toString('utf8');
  }
}

/** A list of seeds is short, but a wrong path may name a large file. */
const listBytesMax = 65_536;
