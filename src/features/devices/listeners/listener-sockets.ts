import { must } from '../../../core/assert.js';
import { withoutUndefined } from '../../../core/option-checks.js';
import type { Connections } from '../../../io/transport/connections.js';
import { LayeredListener } from '../../../io/transport/layered-listener.js';
import { TlsConnections } from '../../../io/transport/tls-connections.js';
import { TlsLayer } from '../../../io/transport/tls-layer.js';
import { clientCertificates, type MqttTls } from '../../../io/tls/listener-options.js';
import { isPem, WatchedFiles } from '../../../io/nodejs/watched-files.js';
import type { NodeParts } from '../../../host/node-parts.js';
import { defaultLimits, type ListenerPlan } from './listener-plan.js';

/** The TCP connections of one listener, with TLS if its URL says so. New certificates apply to new connections. */
export class ListenerSockets implements Connections {
  readonly #parts: NodeParts;
  #handshakeMs = defaultLimits.connectTimeoutMs;
  #files: WatchedFiles | undefined;
  #server: (() => TlsLayer) | undefined;
  #client: (() => TlsConnections) | undefined;

  constructor(parts: NodeParts) {
    this.#parts = parts;
  }

  /** Rejects with `invalid-options`, and keeps the earlier certificates then. */
  async use({ isSecure, options }: ListenerPlan): Promise<void> {
    if (!isSecure) return;
    const { clock, logger, metrics } = this.#parts;
    const { tls = {}, connectTimeoutMs = defaultLimits.connectTimeoutMs } = options;
    const files = new WatchedFiles(this.#parts);
    if (options.listen === undefined) {
      this.#client = await watch(
        files,
        tls,
        ([certificate, key, authorities]) =>
          new TlsConnections({
            clock,
            logger,
            metrics,
            minVersion: 'TLSv1.2',
            ...withoutUndefined({ certificate, key, authorities }),
          }),
      );
    } else {
      this.#server = await watch(files, tls, ([cert = '', key = '', ca, crl]) => {
        const layer = new TlsLayer(clientCertificates({ ...tls, cert, key }));
        layer.use({ cert, key, ca, crl });
        return layer;
      });
    }
    this.stop();
    this.#files = files;
    this.#handshakeMs = connectTimeoutMs;
  }

  readonly listen: Connections['listen'] = (local, accept) => {
    if (this.#server === undefined) return this.#parts.deviceConnections.listen(local, accept);
    return new LayeredListener({
      ...this.#parts,
      layers: [(arrival, exit) => must(this.#server, 'certificates')().layer(arrival, exit)],
      handshakeMs: this.#handshakeMs,
      handshakesMax: 4096,
    }).listen(local, accept);
  };

  readonly dial: Connections['dial'] = (to, options) =>
    (this.#client?.() ?? this.#parts.deviceConnections).dial(to, options);

  stop(): void {
    this.#files?.stop();
  }
}

function watch<T>(
  files: WatchedFiles,
  { cert, key, ca, crl }: Partial<MqttTls>,
  read: (pems: readonly (string | undefined)[]) => T,
): Promise<() => T> {
  const given = [cert, key, ca, crl];
  const paths = given.filter((value) => value !== undefined).filter((value) => !isPem(value));
  return files.watch(paths, (...texts) => {
    if (!texts.every(isPem)) throw new TypeError('expected PEM text, which begins with -----BEGIN');
    return read(given.map((value) => texts[paths.indexOf(value ?? '')] ?? value));
  });
}
