import type { IncomingMessage, RequestListener, Server, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { type Address, addressToText, findAddress } from '../base/address.ts';
import { after } from '../base/clock.ts';
import { ClusterError } from '../base/errors.ts';
import type { Unlisten } from '../base/listeners.ts';
import type { LogFields } from '../base/logger.ts';
import { bindError } from '../io/transport/transport-errors.ts';
import type { ClusterNode } from '../node/cluster-node.ts';
import { consoleFields, type ConsoleOptions, type ConsoleSettings } from './console-options.ts';
import type { OpenConsole } from './open-console.ts';
import { read } from '../config/read.ts';
import { requestDrainsOf } from '../host/node-modules.ts';
import { hostOf } from '../host/host-of.ts';
import { toLoginUrl } from '../node/logins/console-token-file.ts';
import { chooseLogger } from '../io/nodejs/choose-logger.ts';
import { NodeLogger } from '../node/telemetry/node-logger.ts';
import { ConsoleToken } from './access/console-token.ts';
import { checkRunning } from '../host/running-node.ts';

/** The console of one node. `await using` stops it. */
export interface NodeConsole extends AsyncDisposable {
  /** `http://host:port/`. Throws `not-started` before `start` has resolved. */
  readonly url: string;
  /** The link that logs in with `token`, or `url` if the console has another login. Throws like `url`. */
  readonly loginUrl: string;
  /**
   * A bearer token with all permissions. It is valid only while the console has no other login: neither an account
   * with a console permission, nor `users`, `login`, `authenticate` or `oidc`.
   */
  readonly token: string;
  /** Handles requests in the program's own server: `app.use('/console', console.handler)`. It needs no `start`. */
  readonly handler: RequestListener;
  /** Accepts the clients of `scalebus/browser` in the program's own server: `server.on('upgrade', console.upgrade)`. */
  readonly upgrade: (request: IncomingMessage, socket: Duplex, head: Uint8Array) => void;
  /** Starts to listen. Rejects with `address-in-use`. */
  start(): Promise<void>;
  /** Ends all responses and stops listening. Idempotent. The node calls it when it stops. */
  stop(): Promise<void>;
}

/** Time that running requests get to finish when the console stops. */
const stopGraceMs = 2000;

/**
 * Creates the console of a running node: its state for people, programs, probes and Prometheus. Throws
 * `invalid-options`, `not-started` or `stopped`.
 */
export function createConsole(node: ClusterNode, rawOptions: ConsoleOptions = {}): NodeConsole {
  checkRunning(node);
  const options = read(consoleFields, rawOptions, { ownerName: 'createConsole' });
  return new ConsoleOnNode(node, readListen(options), options);
}

class ConsoleOnNode implements NodeConsole {
  readonly #node: ClusterNode;
  readonly #listen: Address;
  readonly #options: ConsoleSettings;
  readonly #token: ConsoleToken;
  readonly #removeStopHooks: Unlisten;
  #loading: Promise<OpenConsole> | undefined;
  #server: Server | undefined;
  #starting: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;

  constructor(node: ClusterNode, listen: Address, options: ConsoleSettings) {
    this.#node = node;
    this.#listen = listen;
    this.#options = options;
    this.#token = new ConsoleToken(hostOf(node), options);
    // A stopping node only finishes the running requests, and ends the live responses. The server closes afterwards, so
    // that probes get responses until the node has stopped.
    const drain = async (limitMs: number): Promise<void> => (await this.#findLoaded())?.app.close(limitMs);
    requestDrainsOf(node).add(drain);
    const removeStopHook = node.parts.onStop('console', () => this.#endLiveResponses());
    // `members$` completes when the node has stopped.
    const nodeStopped = node.members$.subscribe({ complete: () => void this.stop() });
    this.#removeStopHooks = () => {
      requestDrainsOf(node).delete(drain);
      removeStopHook();
      this.#token.stop();
      nodeStopped.unsubscribe();
    };
  }

  get url(): string {
    const bound = this.#server?.address();
    if (bound === undefined || bound === null || typeof bound === 'string') {
      throw new ClusterError('not-started', 'the console has no address yet; await start() first');
    }
    const scheme = this.#options.tls === undefined ? 'http' : 'https';
    return `${scheme}://${addressToText({ host: bound.address, port: bound.port })}/`;
  }

  get loginUrl(): string {
    return this.#token.hasEnded ? this.url : toLoginUrl(this.url, this.token);
  }

  get token(): string {
    return this.#token.value;
  }

  readonly handler: RequestListener = (request, response) => void this.#handle(request, response);

  readonly upgrade: NodeConsole['upgrade'] = (request, socket, head) => {
    // The HTTP server has removed its own error listener, so a connection reset would crash the process.
    socket.on('error', () => socket.destroy());
    if (this.#stopping === undefined) {
      this.#loadForRequest()
        .then(({ sockets }) => sockets.upgrade(request, socket, head))
        .catch((error: unknown) => {
          this.#node.parts.logger.error('the console could not take a WebSocket client', { error });
          socket.destroy();
        });
    } else socket.destroy();
  };

  start(): Promise<void> {
    this.#starting ??= this.#start();
    return this.#starting;
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const [loaded] = this.#stopping === undefined ? await Promise.allSettled([this.#loadForRequest()]) : [];
    if (loaded?.status === 'fulfilled') return loaded.value.listener.handle(request, response);
    if (loaded !== undefined) {
      this.#node.parts.logger.error('the console could not be loaded', { error: loaded.reason });
    }
    response.writeHead(503, { connection: 'close' }).end('the console does not run\n');
    return undefined;
  }

  async #start(): Promise<void> {
    checkRunning(this.#node);
    const server = await (await this.#load()).createServer();
    server.on('request', this.handler).on('upgrade', this.upgrade);
    await bind(server, this.#listen);
    server.on('error', (error) =>
      this.#node.parts.logger.warn('the console could not accept a connection: check the limit of open files', {
        error,
      }),
    );
    this.#server = server;
    this.#showLogin('open this link to log in to the console', { url: this.loginUrl });
  }

  /**
   * Prints the token on standard error. It bypasses the node's logger, whose lines can be followed by accounts and may
   * be shipped elsewhere by the program. Of several processes, which share the token, the first one prints it.
   */
  #showLogin(text: string, fields: LogFields): void {
    const { name, parts } = this.#node;
    const { logger } = parts;
    if (!(logger instanceof NodeLogger) || logger.isSilent || (process.env['SCALEBUS_PROCESS'] ?? '1') !== '1') return;
    this.#token.whenValid(() => {
      const printer = logger.printer ?? chooseLogger(undefined, name);
      printer.info(text, { ...fields, requested: true });
    });
  }

  /** Closes the event streams and WebSockets, which would otherwise never end. */
  async #endLiveResponses(): Promise<void> {
    (await this.#findLoaded())?.stop();
  }

  async #findLoaded(): Promise<OpenConsole | undefined> {
    // If the start failed, its caller already has the error.
    const [loaded] = await Promise.allSettled([this.#loading, this.#starting]);
    return loaded.status === 'fulfilled' ? loaded.value : undefined;
  }

  async #stop(): Promise<void> {
    this.#removeStopHooks();
    await this.#endLiveResponses();
    const server = this.#server;
    if (server === undefined) return;
    const { clock } = this.#node.parts;
    // Browsers open connections in advance, which never count as idle, so close all connections after the grace period.
    const cancel = clock.setTimer(after(clock.now(), this.#node.state === 'stopped' ? 0 : stopGraceMs), () =>
      server.closeAllConnections(),
    );
    await new Promise<void>((resolve) => {
      server.close(() => resolve());
      server.closeIdleConnections();
    });
    cancel();
  }

  /** A request finds the console unloaded only if it is mounted in another server, whose URL it does not know. */
  #loadForRequest(): Promise<OpenConsole> {
    if (this.#loading === undefined) {
      this.#showLogin('to log in, add this to the URL of the console', { fragment: `#token=${this.token}` });
    }
    return this.#load();
  }

  /** Loads the console's modules on first use, so that nodes without a console never load them. */
  #load(): Promise<OpenConsole> {
    this.#loading ??= import('./open-console.ts').then(({ openConsole }) =>
      openConsole(this.#node, this.#options, this.#token),
    );
    return this.#loading;
  }
}

function bind(server: Server, listen: Address): Promise<void> {
  return new Promise((resolve, reject) => {
    const fail = (error: Error): void => reject(bindError(listen, error));
    server.once('error', fail);
    server.listen(listen.port, listen.host, () => {
      server.off('error', fail);
      resolve();
    });
  });
}

function readListen({ listen: text = '127.0.0.1:7780' }: ConsoleOptions): Address {
  const address = findAddress(text);
  if (address === undefined) {
    throw new ClusterError('invalid-options', `option listen is ${JSON.stringify(text)}: give host:port`);
  }
  return address;
}
