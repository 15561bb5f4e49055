import { constants } from 'node:crypto';
import type { Duplex } from 'node:stream';
import { connect, createSecureContext, type SecureContext, TLSSocket } from 'node:tls';

let sharedContext: SecureContext | undefined;

/**
 * Runs TLS 1.3 with a pre-shared key over a connected socket. The handshake includes a key exchange, so recorded
 * traffic stays private if the key is stolen later. The result accepts writes immediately, and fails with an error
 * unless the other side has the same key.
 */
export function startPskTls(socket: Duplex, psk: Uint8Array, isClient: boolean): TLSSocket {
  const secureContext = (sharedContext ??= createPskContext());
  if (!isClient) {
    // A variable, because the declarations of this constructor omit `pskCallback`.
    const options = { isServer: true, secureContext, pskCallback: () => psk };
    return new TLSSocket(socket, options);
  }
  return connect({ socket, secureContext, rejectUnauthorized: true, pskCallback: () => ({ psk, identity: 'link' }) });
}

function createPskContext(): SecureContext {
  return createSecureContext({
    minVersion: 'TLSv1.3',
    // OpenSSL uses a pre-shared key only with the suites of SHA-256.
    ciphers: 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256',
    // A server may ignore the key and present a certificate instead. No authority is trusted, so that always fails.
    ca: [],
    // With a session ticket of one connection, a client could enter another one without its key.
    secureOptions: constants.SSL_OP_NO_TICKET,
  });
}
