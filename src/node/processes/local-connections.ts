import { existsSync, rmSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import type { Address } from '../../base/address.ts';
import type { Logger } from '../../base/logger.ts';
import type { Connection, Connections, ConnectionServer, DialOptions } from '../../io/transport/connections.ts';

/**
 * Uses Unix sockets, which are cheaper than TCP, for links between the processes of one machine. Each socket file is
 * named after its TCP port.
 */
export class LocalConnections implements Connections {
  readonly #tcp: Connections;
  readonly #directory: string;
  readonly #logger: Logger;
  readonly #advertised: Address | undefined;
  /** The addresses of this machine, which `listen` determines. Only dials to them can use a Unix socket. */
  #ownHosts: readonly string[] = [];

  constructor(tcp: Connections, directory: string, logger: Logger, advertised: Address | undefined) {
    this.#tcp = tcp;
    this.#directory = directory;
    this.#logger = logger;
    this.#advertised = advertised;
  }

  get tls(): Connections['tls'] {
    return this.#tcp.tls;
  }

  get encrypt(): Connections['encrypt'] {
    return this.#tcp.encrypt;
  }

  async listen(local: Address, accept: (connection: Connection) => void): Promise<ConnectionServer> {
    const server = await this.#tcp.listen(local, accept);
    const ownAddress = this.#advertised ?? server.local;
    const isWildcard = ownAddress.host === '0.0.0.0' || ownAddress.host === '::';
    this.#ownHosts = isWildcard
      ? Object.values(networkInterfaces()).flatMap((all = []) => all.map(({ address }) => address))
      : [ownAddress.host];
    const path = join(this.#directory, String(ownAddress.port));
    try {
      // This process holds the port, so an existing file was left by a killed process.
      rmSync(path, { force: true });
      const unix = await this.#tcp.listen({ host: path, port: 0 }, accept);
      return {
        local: server.local,
        close: async () => {
          await Promise.all([unix.close(), server.close()]);
        },
      };
    } catch (error) {
      this.#logger.warn('the processes of this machine use TCP, because a Unix socket could not be opened', {
        path,
        error,
      });
      return server;
    }
  }

  dial(to: Address, options: DialOptions): Promise<Connection> {
    const path = join(this.#directory, String(to.port));
    if (!this.#ownHosts.includes(to.host) || !existsSync(path)) return this.#tcp.dial(to, options);
    // Fall back to TCP: the file may be left by a killed process whose port another program now uses.
    return this.#tcp.dial({ host: path, port: 0 }, options).catch(() => this.#tcp.dial(to, options));
  }
}
