import type { Resolved } from '../../config/field.js';
import type { certificateFields, clientTls, serverTlsFields } from './tls-fields.js';

/** Certificates and keys, under the names that `node:tls` gives them. */
export interface Certificates extends Resolved<typeof certificateFields> {}

/** TLS of the side that connects. `{}` trusts the authorities of Node.js. */
export interface ClientTls extends Resolved<typeof clientTls> {}

/** TLS of the side that listens. With `ca`, clients are asked for a certificate. */
export interface ServerTls extends Resolved<typeof serverTlsFields> {}

/** TLS of what may listen or connect. */
export type Tls = ClientTls & Partial<ServerTls>;

/** Options for `tls.connect` of Node.js. */
export interface ConnectTls extends Certificates {
  readonly servername?: string;
  /** Without it, Node.js checks the certificate unless `NODE_TLS_REJECT_UNAUTHORIZED` is 0. */
  readonly rejectUnauthorized?: boolean;
}

/** The fields that hold a PEM text or a path. */
export const pemFields = ['cert', 'key', 'ca', 'crl'] as const;

/** Says whether a field holds a certificate or key itself, and not the path of its file. */
export function isPem(text: string): boolean {
  return text.includes('-----BEGIN ');
}

/** The files that these options name. */
export function listTlsFiles(tls: Certificates): string[] {
  // Node.js also takes bytes, and an empty text for none.
  return pemFields
    .flatMap((name) => tls[name] ?? [])
    .filter((one) => typeof one === 'string' && one !== '' && !isPem(one));
}

/** Reads no file: the certificates of `tls` must be PEM texts. */
export function toConnectTls({ verify, ...rest }: ClientTls): ConnectTls {
  return verify === undefined ? rest : { ...rest, rejectUnauthorized: verify };
}

/** Says whether a listener asks its clients for a certificate. */
export function clientCertificates(tls: Pick<Tls, 'ca' | 'mutual'> | undefined): 'none' | 'optional' | 'required' {
  if (tls?.ca === undefined) return 'none';
  return tls.mutual === false ? 'optional' : 'required';
}
