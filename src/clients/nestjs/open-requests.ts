import type { FeatureHost } from '../../host/feature.ts';

/** The part of Node.js's `ServerResponse` that is used here. */
interface ServerResponse {
  shouldKeepAlive: boolean;
  readonly headersSent: boolean;
  once(event: 'close', listener: () => void): unknown;
}

interface Server {
  prependListener(event: 'request', listener: (request: unknown, response: ServerResponse) => void): unknown;
}

/**
 * Tracks the open requests of a NestJS application's HTTP server, so that at shutdown the node keeps running until they
 * have their responses. It does not close the server, because an application may keep serving during its shutdown
 * hooks.
 */
export class OpenRequests {
  readonly #responses = new Set<ServerResponse>();
  #isShuttingDown = false;

  constructor(server: Server) {
    server.prependListener('request', (_request, response) => {
      if (this.#isShuttingDown) response.shouldKeepAlive = false;
      this.#responses.add(response);
      response.once('close', () => this.#responses.delete(response));
    });
  }

  /**
   * Makes the node's stop wait for the requests that are open now. It also disables keep-alive, with which a busy
   * client could keep the server from closing.
   */
  end(host: Pick<FeatureHost, 'holdStop'>): void {
    this.#isShuttingDown = true;
    for (const response of this.#responses) {
      // Do not wait for a response that has begun, such as server-sent events, which may never end.
      if (response.headersSent) continue;
      response.shouldKeepAlive = false;
      // `holdStop` delays the node's stop until the function that it returns is called.
      response.once('close', host.holdStop());
    }
  }
}
