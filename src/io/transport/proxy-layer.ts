import type { Layer } from './layered-listener.ts';
import { readProxyHeader } from './proxy-header.ts';

/**
 * Creates a layer, one handshake of a `LayeredListener`, that reads the client's address from the PROXY protocol header
 * that a load balancer sends first. `isTrusted` decides which peers may send one.
 */
export function createProxyLayer(isTrusted: (remote: string) => boolean): Layer {
  return (arrival, { pass, refuse }) => {
    const { stream, remote } = arrival;
    if (!isTrusted(remote)) {
      refuse('its address is not in the option proxyProtocol');
      return;
    }
    let bytes = Buffer.alloc(0);
    const onData = (chunk: Buffer): void => {
      bytes = Buffer.concat([bytes, chunk]);
      const header = readProxyHeader(bytes);
      if (header === 'incomplete') return;
      stream.off('data', onData).pause();
      if (header === 'malformed') {
        refuse('it sent no valid PROXY header; turn that on in the load balancer');
        return;
      }
      if (header.length < bytes.length) stream.unshift(bytes.subarray(header.length));
      pass({ ...arrival, remote: header.remote ?? remote });
    };
    stream.on('data', onData);
  };
}
