import { resolve } from 'node:path';
import { ClusterError } from '../core/errors.js';
import type { TlsOptions } from '../node/options/node-options.js';
import { isPem } from '../io/tls/tls-options.js';

/** The files for TLS on links, or `undefined` if none is given. Throws `invalid-options` if only some are. */
export function toLinkTls(
  cert: string | undefined,
  key: string | undefined,
  ca: string | undefined,
): TlsOptions | undefined {
  if ((cert ?? key ?? ca) === undefined) return undefined;
  if (cert === undefined || key === undefined || ca === undefined) {
    const text = 'TLS on links needs three files: SCALEBUS_TLS_CERT, SCALEBUS_TLS_KEY and SCALEBUS_TLS_CA';
    throw new ClusterError('invalid-options', text);
  }
  return { cert: toPath(cert), key: toPath(key), ca: toPath(ca) };
}

/** A variable may also hold the PEM text itself. */
function toPath(given: string): string {
  return isPem(given) ? given : resolve(given);
}
