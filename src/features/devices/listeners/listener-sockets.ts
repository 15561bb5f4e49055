import { must } from '../../../base/assert.ts';
import type { Connections } from '../../../io/transport/connections.ts';
import { type Layer, LayeredListener } from '../../../io/transport/layered-listener.ts';
import { TlsLayer } from '../../../io/transport/tls-layer.ts';
import type { HostParts } from '../../../host/host-parts.ts';
import { defaultLimits, type ListenerPlan } from './listener-plan.ts';
import { WatchedFiles } from '../../../io/nodejs/watched-files.ts';
import { watchCertificates } from '../../../io/tls/certificates.ts';
import { clientCertificates, toConnectTls } from '../../../io/tls/tls-options.ts';
import { TlsConnections } from '../../../io/transport/tls-connections.ts';
import { findRemoteIp, isInRange } from '../../../base/ip-range.ts';
import { proxiesToRanges } from '../../../io/transport/proxies-field.ts';
import { createProxyLayer } from '../../../io/transport/proxy-layer.ts';

/**
 * Opens the TCP sockets of one device listener, incoming or outgoing, and adds the PROXY protocol and TLS if its
 * options require them. Certificate files are watched, and new certificates apply to new connections.
 */
export class ListenerSockets implements Connections {
  readonly #parts: HostParts;
  #handshakeMs = defaultLimits.connectTimeoutMs;
  #proxy: Layer | undefined;
  #files: WatchedFiles | undefined;
  /** Returns the TLS layer with the current certificates. Set only for a secure listener that accepts connections. */
  #getServerTls: (() => TlsLayer) | undefined;
  /** Returns the TLS dialer with the current certificates. Set only for a secure listener that connects out. */
  #getClientTls: (() => TlsConnections) | undefined;

  constructor(parts: HostParts) {
    this.#parts = parts;
  }

  /**
   * Applies the proxy and TLS options of a plan. If it rejects with `invalid-options`, the previous certificates stay
   * in use.
   */
  async use({ isSecure, options }: ListenerPlan): Promise<void> {
    const proxies = options.proxyProtocol && proxiesToRanges(options.proxyProtocol);
    this.#proxy =
      proxies && createProxyLayer((remote) => proxies.some((range) => isInRange(findRemoteIp(remote), range)));
    this.#handshakeMs = options.connectTimeoutMs ?? defaultLimits.connectTimeoutMs;
    if (!isSecure) return;
    const { clock, logger, metrics } = this.#parts;
    const { tls = {} } = options;
    const files = new WatchedFiles(this.#parts);
    if (options.listen === undefined) {
      this.#getClientTls = await watchCertificates(files, tls, (certificates) => {
        const secure = toConnectTls({ ...tls, ...certificates });
        return new TlsConnections({ ...secure, clock, logger, metrics, minVersion: 'TLSv1.2' });
      });
    } else {
      this.#getServerTls = await watchCertificates(files, tls, (certificates) => {
        const layer = new TlsLayer(clientCertificates(tls), clock);
        layer.use(certificates);
        return layer;
      });
    }
    // Stop watching the previous certificate files, now that the new ones have loaded.
    this.stop();
    this.#files = files;
  }

  readonly listen: Connections['listen'] = (local, accept) => {
    const layers = this.#proxy === undefined ? [] : [this.#proxy];
    if (this.#getServerTls !== undefined) {
      layers.push((arrival, exit) => must(this.#getServerTls, 'certificates')().layer(arrival, exit));
    }
    if (layers.length === 0) return this.#parts.deviceConnections.listen(local, accept);
    return new LayeredListener({
      ...this.#parts,
      layers,
      handshakeMs: this.#handshakeMs,
      handshakesMax: 20_480,
      port: 'devices',
    }).listen(local, accept);
  };

  readonly dial: Connections['dial'] = (to, options) =>
    (this.#getClientTls?.() ?? this.#parts.deviceConnections).dial(to, options);

  stop(): void {
    this.#files?.stop();
  }
}
