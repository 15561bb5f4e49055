import { ClusterError } from '../../../../base/errors.js';
import type { Logger } from '../../../../base/logger.js';
import { readDatabaseParameters, unusedWarning } from '../../../../io/sql/database-parameters.js';
import type { DatabaseLogin } from '../../../../io/sql/sql-drivers.js';
import { readCertificates } from '../../../../io/tls/certificates.js';
import type { ClientTls, ConnectTls } from '../../../../io/tls/tls-options.js';
import { withoutUndefined } from '../../../../base/option-checks.js';
import type { BridgeServer } from '../../api/bridge.js';
import { firstHost } from '../clients.js';

/** Builds a database login from a bridge's server and the parameters of its URL. */
export async function serverToLogin(
  server: BridgeServer,
  defaultPort: number,
  logger: Logger | undefined,
): Promise<DatabaseLogin> {
  const [path = '', query] = server.path.split('?');
  // If the bridge configures TLS, `{}` makes TLS the default for the URL's parameters too.
  const read = readDatabaseParameters(new URLSearchParams(query), server.tls && {});
  if (read.unused.length > 0) logger?.warn(unusedWarning, { parameters: read.unused.join(', ') });
  return {
    ...read,
    ...firstHost(server, defaultPort),
    database: decodeURIComponent(path.slice(1)),
    user: server.username ?? read.user ?? '',
    password: server.password ?? read.password ?? '',
    // `false` stops the driver from using this machine's environment.
    tls: read.tls ? await joinTls(read.tls, server.tls) : false,
  };
}

/**
 * Merges the TLS options of the URL with those of the bridge. A bridge's author may only use its own secrets, so the
 * URL may not name a key file. CA files are allowed, because they never leave the node.
 */
async function joinTls(ofAddress: ClientTls, own: BridgeServer['tls']): Promise<ConnectTls> {
  if ((ofAddress.cert ?? ofAddress.key) !== undefined && own?.cert === undefined) {
    throw new ClusterError('invalid-options', 'a bridge does not read sslcert and sslkey: give cert and key in tls');
  }
  const ca = own?.ca === undefined ? ofAddress.ca : undefined;
  const files = await readCertificates(withoutUndefined({ ca, crl: ofAddress.crl, passphrase: ofAddress.passphrase }));
  return { ...files, rejectUnauthorized: ofAddress.verify ?? true, ...own };
}
