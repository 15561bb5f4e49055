import http from 'node:http';
import https from 'node:https';
import { ClusterError, readField } from '../../core/errors.js';
import type { BridgeServer } from '../../features/bridges/api/bridge.js';
import { firstHost } from '../../features/bridges/ends/clients.js';

/** One request. */
export interface HttpRequest {
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
}

/** One answer. */
export interface HttpAnswer {
  readonly status: number;
  readonly text: string;
}

const answerBytesMax = 32 * 1024 * 1024;

/** Sends requests to one server over a connection that stays open. It follows no redirects, which could take the login elsewhere. */
export class HttpClient {
  readonly #server: BridgeServer;
  readonly #agent: http.Agent;
  #isClosed = false;

  constructor(server: BridgeServer) {
    this.#server = server;
    this.#agent =
      server.tls === undefined
        ? new http.Agent({ keepAlive: true })
        : new https.Agent({ keepAlive: true, ...server.tls });
  }

  async request(request: HttpRequest): Promise<HttpAnswer> {
    const response = await this.#start(request);
    const chunks: Uint8Array[] = [];
    let size = 0;
    for await (const chunk of response as AsyncIterable<Uint8Array>) {
      size += chunk.length;
      if (size > answerBytesMax) {
        throw new ClusterError('too-large', `the answer of the server has more than ${answerBytesMax} bytes`);
      }
      chunks.push(chunk);
    }
    return { status: response.statusCode ?? 0, text: Buffer.concat(chunks).toString() };
  }

  close(): void {
    this.#isClosed = true;
    this.#agent.destroy();
  }

  #start(request: HttpRequest): Promise<http.IncomingMessage> {
    const { body, ...head } = request;
    const [library, port] = this.#server.tls === undefined ? [http, 80] : [https, 443];
    return new Promise((resolve, reject) => {
      if (this.#isClosed) throw new ClusterError('cancelled', 'the connection was closed');
      let isAnswered = false;
      const sent = library.request({ ...head, ...firstHost(this.#server, port), agent: this.#agent }, (response) => {
        isAnswered = true;
        resolve(response);
      });
      sent.on('error', (error) => {
        // The server may close an idle connection just when it is used again.
        if (!isAnswered && sent.reusedSocket && readField(error, 'code') === 'ECONNRESET') {
          resolve(this.#start(request));
        } else reject(error);
      });
      sent.end(body);
    });
  }
}
