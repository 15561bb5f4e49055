import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { addressToText, findAddress } from '../../../base/address.ts';
import { must } from '../../../base/assert.ts';
import { remoteToSource } from '../../../base/ip-range.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { WatchedFiles } from '../../../io/nodejs/watched-files.ts';
import { watchCertificates } from '../../../io/tls/certificates.ts';
import { clientCertificates } from '../../../io/tls/tls-options.ts';
import { connectionToDuplex } from '../../../io/transport/connection-duplex.ts';
import type { Connection, Connections } from '../../../io/transport/connections.ts';
import { LayeredListener } from '../../../io/transport/layered-listener.ts';
import { throttleRequests } from '../../../io/transport/throttled-requests.ts';
import { type UnauthenticatedConnection, UnauthenticatedLimit } from '../../../io/transport/unauthenticated-limit.ts';
import { TlsLayer } from '../../../io/transport/tls-layer.ts';
import type { FilesHostOptions } from '../options.ts';
import type { SignedContents } from '../signed-contents.ts';
import { DownloadHandler } from './download-handler.ts';

type PortOptions = NonNullable<FilesHostOptions['files']>;

/** An HTTP port that serves signed URLs. */
export interface FilePort {
  /** Base of the port's URLs, as far as this node can tell. */
  readonly url: string;
  close(): Promise<void>;
}

/**
 * Limits for unauthenticated connections. A connection counts as one whenever no request with a valid token is being
 * served on it.
 */
const unauthenticatedLimits = { port: 'files', connectionsMax: 4096, timeoutMs: 30_000 } as const;

interface Client {
  readonly remote: string;
  /**
   * The connection's entry in the limit for unauthenticated connections. It is `undefined` while a download is served.
   */
  unauthenticated: UnauthenticatedConnection | undefined;
  /** Completion of the last request. The requests of one connection are served in order. */
  lastResponse: Promise<void>;
}

/** Opens the port of `options.listen`, if there is one. Rejects with `address-in-use`. */
export async function openFilePort(
  host: FeatureHost,
  { listen, tls }: PortOptions,
  contents: SignedContents,
): Promise<FilePort | undefined> {
  if (listen === undefined) return undefined;
  const local = must(findAddress(listen), 'a checked address');
  const fileServer = new FileServer(host, contents);
  const watched = new WatchedFiles(host.parts);
  try {
    const connections = tls === undefined ? host.parts.deviceConnections : await createTlsListener(host, tls, watched);
    const server = await connections.listen(local, (connection) => fileServer.add(connection));
    const isEveryAddress = local.host === '0.0.0.0' || local.host === '::';
    const name = isEveryAddress ? (findAddress(host.clusterParts.address)?.host ?? local.host) : local.host;
    return {
      url: `${tls === undefined ? 'http' : 'https'}://${addressToText({ host: name, port: server.local.port })}`,
      close: async () => {
        watched.stop();
        await server.close();
        fileServer.stop();
      },
    };
  } catch (error) {
    watched.stop();
    throw error;
  }
}

/** Creates a listener that wraps connections in TLS, and reloads the certificates when their files change. */
async function createTlsListener(
  { parts }: FeatureHost,
  tls: NonNullable<PortOptions['tls']>,
  watched: WatchedFiles,
): Promise<Pick<Connections, 'listen'>> {
  const current = await watchCertificates(watched, tls, (certificates) => {
    const layer = new TlsLayer(clientCertificates(tls), parts.clock);
    layer.use(certificates);
    return layer;
  });
  const { clock, logger, metrics, unread } = parts;
  const { port, connectionsMax: handshakesMax, timeoutMs: handshakeMs } = unauthenticatedLimits;
  const layer: TlsLayer['layer'] = (arrival, exit) => current().layer(arrival, exit);
  return new LayeredListener({ clock, logger, metrics, unread, layers: [layer], port, handshakesMax, handshakeMs });
}

/** Parses the HTTP requests of the port's connections. It enforces its own timeouts, on the node's clock. */
class FileServer {
  readonly #server = createServer({ keepAliveTimeout: 0, requireHostHeader: false, maxHeaderSize: 4096 });
  readonly #clients = new Map<Duplex, Client>();
  readonly #unauthenticated: UnauthenticatedLimit;
  readonly #handler: DownloadHandler;

  constructor({ parts }: FeatureHost, contents: SignedContents) {
    this.#unauthenticated = new UnauthenticatedLimit(parts, unauthenticatedLimits);
    this.#handler = new DownloadHandler(parts, contents);
    throttleRequests(this.#server, parts.clock, 1);
    this.#server.on('request', (request, response) => {
      const client = this.#clients.get(request.socket);
      if (client !== undefined) {
        client.lastResponse = client.lastResponse.then(() => this.#serve(client, request, response));
      }
    });
  }

  add(connection: Connection): void {
    const stream = connectionToDuplex(connection);
    const client: Client = { remote: connection.remote, unauthenticated: undefined, lastResponse: Promise.resolve() };
    this.#clients.set(stream, client);
    stream.once('close', () => {
      this.#clients.delete(stream);
      client.unauthenticated?.leave();
    });
    this.#server.emit('connection', stream);
    stream.on('data', (bytes: Uint8Array) => client.unauthenticated?.addReceivedBytes(bytes.length));
    this.#markUnauthenticated(client, stream);
  }

  stop(): void {
    for (const stream of this.#clients.keys()) stream.destroy();
  }

  #markUnauthenticated(client: Client, stream: Duplex): void {
    if (stream.destroyed) return;
    client.unauthenticated ??= this.#unauthenticated.enter({ remote: client.remote, drop: () => stream.destroy() });
    // No entry means that the limit has refused the connection.
    if (client.unauthenticated === undefined) stream.destroy();
  }

  async #serve(client: Client, request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (!request.socket.writable) return;
    await this.#handler.handle(request, response, remoteToSource(client.remote), () => {
      client.unauthenticated?.leave();
      client.unauthenticated = undefined;
    });
    this.#markUnauthenticated(client, request.socket);
  }
}
