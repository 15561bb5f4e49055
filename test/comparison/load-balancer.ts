import { CancelSource } from '../../src/base/cancel.ts';
import type { Clock } from '../../src/base/clock.ts';
import { ClusterError } from '../../src/base/errors.ts';
import { textToBytes } from '../../src/base/text.ts';
import { sleep } from '../../src/base/time/waiting.ts';
import { bodyToError, ConsoleRequests } from '../../src/clients/http/console-requests.ts';
import type { ConsoleApp } from '../../src/console/console-app.ts';
import type { ConsoleResponse } from '../../src/console/http-message.ts';
import { openConsole } from '../../src/console/open-console.ts';
import type { ClusterNode } from '../../src/node/cluster-node.ts';
import { sentToText } from '../console/sent-text.ts';
import { everybody } from '../console/everybody.ts';

/**
 * An HTTP load balancer in front of the consoles of simulated nodes. It sends requests to the ready nodes in turn, and
 * replaces the transport of `scalebus/client`.
 */
export class LoadBalancer extends ConsoleRequests {
  /** The balancer ends each response after this long, as Envoy does after 15 s. */
  responseLimitMs = Infinity;
  readonly #backends = new Map<ClusterNode, ConsoleApp>();
  /** The open event streams, with the node that serves each. */
  readonly #responses = new Map<CancelSource, ClusterNode>();
  #turn = 0;

  constructor(clock: Clock) {
    super('http://127.0.0.1', {}, clock);
  }

  /** Opens the console of a node. It stops with the node, like one from `createConsole`. */
  async add(node: ClusterNode): Promise<void> {
    const opened = await openConsole(node, everybody);
    this.#backends.set(node, opened.app);
    node.parts.onStop('console', async () => {
      this.#backends.delete(node);
      opened.stop();
      for (const [response, server] of this.#responses) if (server === node) response.cancel();
    });
  }

  /** Breaks all open event streams, as a reload of the balancer does. */
  endResponses(): void {
    for (const response of this.#responses.keys()) response.cancel();
  }

  get<Result>(path: string): Promise<Result> {
    return this.request(path, undefined);
  }

  post<Result>(path: string, body: unknown): Promise<Result> {
    return this.request(path, JSON.stringify(body));
  }

  override async request<Result>(path: string, body: string | undefined): Promise<Result> {
    const gone = new CancelSource();
    const [, response] = await this.#forward(path, body, gone);
    if (!('body' in response)) throw new TypeError(`${path} responds with events`);
    return JSON.parse(sentToText(response.body));
  }

  override async follow(
    path: string,
    body: string,
    abort: AbortController,
    receive: (name: string, json: string) => void,
  ): Promise<void> {
    const gone = new CancelSource();
    abort.signal.addEventListener('abort', () => gone.cancel());
    const [node, response] = await this.#forward(path, body, gone);
    if ('body' in response) throw new TypeError(`${path} does not respond with events`);
    const errors: unknown[] = [];
    const send = (sent: string | Uint8Array): boolean => {
      try {
        for (const [, name = '', json = ''] of sentToText(sent).matchAll(/^event: (.*)\ndata: (.*)/gm)) {
          if (!gone.cancelled) receive(name, json);
        }
      } catch (error) {
        errors.push(error);
        gone.cancel();
      }
      return true;
    };
    this.#responses.set(gone, node);
    if (this.responseLimitMs < Infinity) void sleep(this.clock, this.responseLimitMs).then(() => gone.cancel());
    await response.run(send, gone);
    this.#responses.delete(gone);
    const wasCut = gone.cancelled;
    gone.cancel();
    if (errors.length > 0) throw errors[0];
    if (wasCut) throw new ClusterError('link-lost', 'the balancer has ended the response');
  }

  async #forward(path: string, body: string | undefined, gone: CancelSource): Promise<[ClusterNode, ConsoleResponse]> {
    await sleep(this.clock, 1);
    const ready = [...this.#backends].filter(([node]) => node.state === 'running');
    const backend = ready[this.#turn++ % ready.length];
    if (backend === undefined) throw new ClusterError('link-lost', 'HTTP 503: no node is ready');
    const [node, app] = backend;
    const url = new URL(path, 'http://localhost/api/');
    const response = await app.respond({
      method: body === undefined ? 'GET' : 'POST',
      path: url.pathname,
      query: url.searchParams,
      headers: { host: 'localhost', 'content-type': 'application/json' },
      from: '127.0.0.1',
      isSecure: false,
      body: textToBytes(body ?? ''),
      gone,
    });
    if ('body' in response && response.status >= 400) throw bodyToError(JSON.parse(sentToText(response.body)).error);
    return [node, response];
  }
}
