import { findSystemCode } from './transport-errors.ts';

/** The cause of a TLS connection failure that requires action by an operator. */
export interface TlsError {
  /** Cause and remedy, for the log. */
  readonly text: string;
  /** The error code of Node.js or OpenSSL, such as `CERT_HAS_EXPIRED`. */
  readonly reason: string;
}

/**
 * Diagnoses a failed TLS connection. `authorization` is the `authorizationError` of its socket. Returns `undefined` for
 * failures that need no operator action: a lost connection, a port check by a load balancer, or an HTTP request.
 */
export function findTlsError(error: unknown, authorization?: unknown): TlsError | undefined {
  // Node.js reports a rejected client certificate not as an error, but as a lost connection with `authorizationError`
  // set.
  if (typeof authorization === 'string') return { text: messages.rejectedOther, reason: authorization };
  const reason = findSystemCode(error) ?? '';
  if (reason === 'ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE') return { text: messages.noCertificate, reason };
  if (reason === 'ERR_SSL_WRONG_VERSION_NUMBER') return { text: messages.noTls, reason };
  if (rejectedByPeer.test(reason)) return { text: messages.rejectedOwn, reason };
  return rejectedHere.test(reason) ? { text: messages.rejectedOther, reason } : undefined;
}

const messages = {
  rejectedOther:
    'a connection failed, because the TLS certificate of the other side is not valid here: renew it, or add its authority to tls.ca of this node',
  rejectedOwn:
    'a connection failed, because the other side rejected the TLS certificate of this node: renew it, or add its authority to tls.ca of the other side',
  noCertificate:
    'a connection was refused, because the other side has no TLS certificate: give it the options tls.cert and tls.key',
  noTls: 'a connection failed, because only one side uses TLS: give every node the option tls, or none',
} as const;

/** OpenSSL codes of the alerts with which the peer rejects our certificate. */
const rejectedByPeer = /^ERR_SSL_\w+_ALERT_(?:UNKNOWN_CA|BAD_CERTIFICATE|UNSUPPORTED_CERTIFICATE|CERTIFICATE_\w+)$/;

/** Node.js codes for a peer certificate that failed verification here. */
const rejectedHere =
  /^(?:(?:CERT|CRL|UNABLE_TO|ERROR_IN_CERT|ERROR_IN_CRL|INVALID_(?:CA|PURPOSE))(?:_\w+)?|(?:DEPTH_ZERO_)?SELF_SIGNED_CERT\w*|PATH_LENGTH_EXCEEDED|HOSTNAME_MISMATCH|ERR_TLS_CERT_ALTNAME_INVALID)$/;
