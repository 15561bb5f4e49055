import assert from 'node:assert/strict';
import { findTlsError } from '../../../src/io/transport/tls-errors.ts';

const coded = (code: string): Error => Object.assign(new Error('it failed'), { code });

describe('TLS connection errors', () => {
  it('name the side whose certificate is wrong', () => {
    const rejectedHere = ['CERT_HAS_EXPIRED', 'UNABLE_TO_VERIFY_LEAF_SIGNATURE', 'DEPTH_ZERO_SELF_SIGNED_CERT'];
    for (const code of rejectedHere) {
      assert.match(findTlsError(coded(code))?.text ?? '', /certificate of the other side is not valid here/, code);
      // A server learns it from the socket only: the error is that of a lost connection.
      assert.deepEqual(findTlsError(coded('ECONNRESET'), code), findTlsError(coded(code)), code);
    }
    for (const code of ['ERR_SSL_TLSV1_ALERT_UNKNOWN_CA', 'ERR_SSL_SSLV3_ALERT_CERTIFICATE_EXPIRED']) {
      assert.match(findTlsError(coded(code))?.text ?? '', /rejected the TLS certificate of this node/, code);
    }
  });

  it('are not reported when a connection was lost, checked by a load balancer, or spoke HTTP', () => {
    for (const code of ['ECONNRESET', 'ERR_TLS_HANDSHAKE_TIMEOUT', 'ERR_SSL_HTTP_REQUEST', 'ECONNREFUSED']) {
      assert.equal(findTlsError(coded(code), null), undefined, code);
    }
  });
});
