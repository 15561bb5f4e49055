import { mock } from 'node:test';
import { sleep } from '../../src/base/time/waiting.ts';
import { HttpClient, type HttpRequest } from '../../src/io/http-client/http-client.ts';
import type { SimCluster } from '../../src/testing/sim-cluster.ts';
import { sentToText } from '../console/sent-text.ts';

/** Time for a request to reach the server, and for its response to return. Nodes often stop in between. */
const oneWayMs = 100;

const ignore = (): void => undefined;

/** The user's web server, at which all webhooks and HTTP bridges of a simulation arrive. Only one can exist at a time. */
export class WebServer {
  readonly requests: { readonly path: string; readonly headers: HttpRequest['headers']; readonly body: unknown }[] = [];

  constructor({ simulator: clock, network }: SimCluster) {
    // A bridge opens a plain connection to see whether its server is up.
    void network.machine('web').connections.listen({ host: 'web', port: 80 }, (connection) => {
      connection.listen({ onBytes: ignore, onDrain: ignore, onClosed: ignore });
    });
    mock.method(HttpClient.prototype, 'request', async ({ path, headers, body, signal }: HttpRequest) => {
      await sleep(clock, oneWayMs);
      this.requests.push({ path, headers, body: JSON.parse(sentToText(body ?? 'null')) });
      await sleep(clock, oneWayMs);
      signal?.throwIfAborted();
      return { status: 200, contentType: '', text: '', bytes: new Uint8Array() };
    });
  }

  stop(): void {
    // After `restore` alone, the tracker would keep the stub, and with it the whole cluster.
    mock.reset();
  }
}
