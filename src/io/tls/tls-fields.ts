/** The option `tls`, which has this shape everywhere. */
import { boolean, converted, fields, pem, secret, text } from '../../config/kinds.ts';

/** TLS fields of both clients and servers. A file is read again when it changes, and new connections then use it. */
export const certificateFields = fields({
  /** The certificate and its chain, as a PEM string or a file path. */
  cert: pem(),
  /** The private key of `cert`, as a PEM string or a file path. */
  key: pem({ secret: true }),
  /** The CA certificates used to verify the peer. Without it, a client trusts the CAs built into Node.js. */
  ca: pem(),
  /** The certificate revocation list. */
  crl: pem(),
  /** The passphrase of an encrypted `key`. */
  passphrase: secret(),
});

/** TLS options of a client. `{}` turns TLS on and trusts the CAs built into Node.js. */
export const clientTls = fields({
  ...certificateFields.shape,
  /** The host name to verify in the server's certificate. @defaultValue the host */
  servername: text(),
  /** `false` disables certificate verification, so anyone can impersonate the server. @defaultValue true */
  verify: boolean(),
});

/** The fields of `serverTls`. */
export const serverTlsFields = fields({
  ...certificateFields.shape,
  /** The certificate and its chain, as a PEM string or a file path. */
  cert: pem({ required: true }),
  /** The private key of `cert`, as a PEM string or a file path. */
  key: pem({ secret: true, required: true }),
  /** Requires a client certificate issued by `ca`. @defaultValue true, if there is a `ca` */
  mutual: boolean(),
});

/** TLS options of a server. With `ca`, it requests a certificate from clients. */
export const serverTls = converted(serverTlsFields, (tls) => {
  if (tls.mutual === true && tls.ca === undefined) throw new Error('give ca with mutual');
  return tls;
});
