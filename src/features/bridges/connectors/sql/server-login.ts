import { ClusterError } from '../../../../base/errors.ts';
import type { Logger } from '../../../../base/logger.ts';
import { readDatabaseParameters, unusedWarning } from '../../../../io/sql/database-parameters.ts';
import type { DatabaseLogin } from '../../../../io/sql/sql-drivers.ts';
import { readCertificates } from '../../../../io/tls/certificates.ts';
import type { ClientTls, ConnectTls } from '../../../../io/tls/tls-options.ts';
import { withoutUndefined } from '../../../../base/option-checks.ts';
import type { BridgeServer } from '../../api/bridge.ts';
import { firstHost } from '../clients.ts';

/** Builds a database login from a bridge's server and the parameters of its URL. */
export async function serverToLogin(
  server: BridgeServer,
  defaultPort: number,
  logger: Logger | undefined,
): Promise<DatabaseLogin> {
  const [path = '', query] = server.path.split('?');
  // If the bridge configures TLS, `{}` makes TLS the default for the URL's parameters too.
  const parameters = readDatabaseParameters(new URLSearchParams(query), server.tls && {});
  if (parameters.unused.length > 0) logger?.warn(unusedWarning, { parameters: parameters.unused.join(', ') });
  return {
    ...parameters,
    ...firstHost(server, defaultPort),
    database: decodeURIComponent(path.slice(1)),
    user: server.username ?? parameters.user ?? '',
    password: server.password ?? parameters.password ?? '',
    // `false` stops the driver from using this machine's environment.
    tls: parameters.tls ? await mergeTls(parameters.tls, server.tls) : false,
  };
}

/**
 * Merges the TLS options of the URL with those of the bridge. A bridge's author may only use its own secrets, so the
 * URL may not name a key file. CA files are allowed, because they never leave the node.
 */
async function mergeTls(urlTls: ClientTls, bridgeTls: BridgeServer['tls']): Promise<ConnectTls> {
  if ((urlTls.cert ?? urlTls.key) !== undefined && bridgeTls?.cert === undefined) {
    throw new ClusterError('invalid-options', 'a bridge does not read sslcert and sslkey: give cert and key in tls');
  }
  const ca = bridgeTls?.ca === undefined ? urlTls.ca : undefined;
  const files = await readCertificates(withoutUndefined({ ca, crl: urlTls.crl, passphrase: urlTls.passphrase }));
  return { ...files, rejectUnauthorized: urlTls.verify ?? true, ...bridgeTls };
}
