import type { Logger } from '../../base/logger.ts';
import type { Connections } from '../transport/connections.ts';
import { TlsConnections, type TlsConnectionsOptions } from '../transport/tls-connections.ts';
import { type Certificates, listTlsFiles } from './tls-options.ts';
import { registerCertificates, readValidities } from './used-certificates.ts';

/**
 * Creates the TLS connections between nodes. Certificate files are loaded by `listen` and watched until its server
 * closes. That suffices, because a node listens before it dials.
 */
export function createLinkConnections(
  options: TlsConnectionsOptions & { readonly logger: Logger },
  tls: Certificates,
): Connections {
  if (listTlsFiles(tls).length === 0) {
    const validities = readValidities(tls);
    registerCertificates(options.clock, () => validities);
    return new TlsConnections({ ...options, ...tls });
  }
  const connections = new TlsConnections(options);
  return {
    dial: (to, dialOptions) => connections.dial(to, dialOptions),
    get tls() {
      return connections.tls;
    },
    listen: async (local, accept) => {
      const { WatchedFiles } = await import('../nodejs/watched-files.ts');
      const { watchCertificates } = await import('./certificates.ts');
      const watched = new WatchedFiles(options);
      try {
        await watchCertificates(watched, tls, (certificates) => connections.renew(certificates));
        const server = await connections.listen(local, accept);
        return {
          ...server,
          close: () => {
            watched.stop();
            return server.close();
          },
        };
      } catch (error) {
        watched.stop();
        throw error;
      }
    },
  };
}
