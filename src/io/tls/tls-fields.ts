/** The option `tls`, which has this shape everywhere. */
import { boolean, converted, fields, pem, secret, text } from '../../config/kinds.js';

/** What both sides may have. A file is read again when it changes, and new connections then use it. */
export const certificateFields = fields({
  /** The certificate of this side with its chain: a PEM text, or the path of its file. */
  cert: pem(),
  /** The private key of `cert`: a PEM text, or the path of its file. */
  key: pem({ secret: true }),
  /** The authorities that the certificate of the other side must come from. A side that connects trusts those of Node.js without it. */
  ca: pem(),
  /** The list of revoked certificates. */
  crl: pem(),
  /** The passphrase of an encrypted `key`. */
  passphrase: secret(),
});

/** TLS of the side that connects. `{}` turns TLS on and trusts the authorities of Node.js. */
export const clientTls = fields({
  ...certificateFields.shape,
  /** The name that the certificate of the server must have. @defaultValue the host */
  servername: text(),
  /** `false` accepts every certificate, so anybody can pose as the server. @defaultValue true */
  verify: boolean(),
});

/** The fields of `serverTls`. */
export const serverTlsFields = fields({
  ...certificateFields.shape,
  /** The certificate of this side with its chain: a PEM text, or the path of its file. */
  cert: pem({ required: true }),
  /** The private key of `cert`: a PEM text, or the path of its file. */
  key: pem({ secret: true, required: true }),
  /** Refuses clients without a certificate of `ca`. @defaultValue true, if there is a `ca` */
  mutual: boolean(),
});

/** TLS of the side that listens. With `ca`, clients are asked for a certificate. */
export const serverTls = converted(serverTlsFields, (tls) => {
  if (tls.mutual === true && tls.ca === undefined) throw new Error('give ca with mutual');
  return tls;
});
