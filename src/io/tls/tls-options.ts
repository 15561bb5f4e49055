import type { Resolved } from '../../config/field.ts';
import type { certificateFields, clientTls, serverTlsFields } from './tls-fields.ts';

/** Certificates and keys, under the names that `node:tls` gives them. */
export interface Certificates extends Resolved<typeof certificateFields> {}

/** TLS options of a client. `{}` trusts the CAs built into Node.js. */
export interface ClientTls extends Resolved<typeof clientTls> {}

/** TLS options of a server. With `ca`, it requests a certificate from clients. */
export interface ServerTls extends Resolved<typeof serverTlsFields> {}

/** TLS options of a component that may listen or connect. */
export type Tls = ClientTls & Partial<ServerTls>;

/** Options for `tls.connect` of Node.js. */
export interface ConnectTls extends Certificates {
  readonly servername?: string;
  /**
   * Whether to verify the server's certificate. If unset, Node.js verifies it unless `NODE_TLS_REJECT_UNAUTHORIZED` is
   * 0.
   */
  readonly rejectUnauthorized?: boolean;
}

/** The fields that hold a PEM string or a file path. */
export const pemFields = ['cert', 'key', 'ca', 'crl'] as const;

/** Whether a field holds PEM data, as opposed to a file path. */
export function isPem(text: string): boolean {
  return text.includes('-----BEGIN ');
}

/** The files that these options name. */
export function listTlsFiles(tls: Certificates): string[] {
  // Node.js also accepts bytes, and an empty string for none.
  return pemFields
    .flatMap((name) => tls[name] ?? [])
    .filter((one) => typeof one === 'string' && one !== '' && !isPem(one));
}

/** Converts client options for `tls.connect`. It reads no files, so the certificates must already be PEM strings. */
export function toConnectTls({ verify, ...rest }: ClientTls): ConnectTls {
  return verify === undefined ? rest : { ...rest, rejectUnauthorized: verify };
}

/** Returns whether a listener requests or requires client certificates. */
export function clientCertificates(tls: Pick<Tls, 'ca' | 'mutual'> | undefined): 'none' | 'optional' | 'required' {
  if (tls?.ca === undefined) return 'none';
  return tls.mutual === false ? 'optional' : 'required';
}
