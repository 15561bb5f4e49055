import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';

/** Stands for the systems that the cluster delivers to. It keeps each JSON body before it answers. */
export class OutsideServer {
  readonly #posts: Array<{ readonly path: string | undefined; readonly body: unknown }> = [];
  readonly #server = createServer((request, response) => {
    // A bridge probes its server with requests that have no body.
    (request.method === 'POST' ? json(request) : Promise.resolve()).then(
      (body) => {
        this.#posts.push({ path: request.url, body });
        return response.end();
      },
      (error: unknown) => response.writeHead(400).end(String(error)),
    );
  });

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async start(): Promise<void> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
  }

  bodiesOf(path: string): readonly unknown[] {
    return this.#posts.filter((post) => post.path === path).map(({ body }) => body);
  }

  stop(): void {
    this.#server.close().closeAllConnections();
  }
}
