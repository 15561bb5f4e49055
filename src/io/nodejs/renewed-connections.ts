import type { Logger } from '../../core/logger.js';
import type { Connections } from '../transport/connections.js';
import { TlsConnections, type TlsConnectionsOptions } from '../transport/tls-connections.js';

/** TLS connections whose certificates are in files. The files are watched while the node listens; a node listens before it dials. */
export function createRenewedConnections(
  options: TlsConnectionsOptions & { readonly logger: Logger },
  files: readonly [cert: string, key: string, ca: string],
): Connections {
  const connections = new TlsConnections(options);
  return {
    dial: (to, dialOptions) => connections.dial(to, dialOptions),
    listen: async (local, accept) => {
      const { WatchedFiles } = await import('./watched-files.js');
      const watched = new WatchedFiles(options);
      try {
        await watched.watchPem(files, (certificate, key, authorities) =>
          connections.renew({ certificate, key, authorities }),
        );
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
