import { type Address, addressToText, findAddress } from '../../../base/address.ts';
import { must } from '../../../base/assert.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { ClientTls } from '../../../io/tls/tls-options.ts';
import type { ServerListOptions } from '../store-options.ts';

/**
 * The addresses of the etcd or ZooKeeper servers that hold the registry. The current one is used until it fails, and
 * then the next one.
 */
export class ServerList {
  /** The path of the namespace, such as `/apps/scalebus`. */
  readonly root: string;
  readonly tls: ClientTls | undefined;
  readonly #addresses: readonly Address[];
  #index = 0;

  /** Throws `invalid-options`. */
  constructor({ servers, namespace = 'scalebus', tls }: ServerListOptions, defaultPort: number) {
    const text = [servers].flat().join(',');
    // Strip URL schemes and trailing slashes. What follows the first remaining slash is a ZooKeeper-style chroot, a
    // path prefix for all keys.
    const [hosts = '', ...chroot] = text.replaceAll(/https?:\/\/|\/(?=\s*,)/g, '').split('/');
    this.root = `/${[...chroot, ...namespace.split('/')].filter((name) => name !== '').join('/')}`;
    this.tls = tls ?? (text.includes('https://') ? {} : undefined);
    this.#addresses = hosts.split(',').map((host) => {
      const address = findAddress(/:\d+\s*$/.test(host) ? host.trim() : `${host.trim()}:${defaultPort}`);
      if (address !== undefined) return address;
      throw new ClusterError(
        'invalid-options',
        `give the servers of the registry as one:${defaultPort},two:${defaultPort}`,
      );
    });
  }

  get count(): number {
    return this.#addresses.length;
  }

  get current(): Address {
    return must(this.#addresses[this.#index], 'a server');
  }

  /** Switches to the next server, unless another call has already done so. Returns the failed address as a string. */
  markFailed(address: Address): string {
    if (address === this.current) this.#index = (this.#index + 1) % this.count;
    return addressToText(address);
  }
}
