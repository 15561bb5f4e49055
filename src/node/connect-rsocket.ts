import { GuestLinks } from '../cluster/link/guest-links.ts';
import { resolveLinkOptions } from '../cluster/link/link-options.ts';
import { connectionErrorCodes } from '../cluster/link/machine/frame.ts';
import type { RsocketLink } from '../cluster/link/rsocket-link.ts';
import type { ServerEnd } from '../cluster/rpc/remote-error.ts';
import type { ContractMethods, ServiceContract } from '../cluster/rpc/contract.ts';
import type { ClientOptions } from '../cluster/rpc/rpc-manager.ts';
import { NodeRpc } from '../cluster/rpc/node-rpc.ts';
import type { ServiceClient } from '../cluster/rpc/service-types.ts';
import { toForeignCodec } from '../cluster/rpc/foreign-codec.ts';
import { type ForeignRoute, ForeignRoutes } from '../cluster/rpc/calling/foreign-routes.ts';
import { createScalecubeRoutes, withScalecubeErrors } from '../cluster/rpc/calling/scalecube-calls.ts';
import { binaryHeaders, jsonHeaders } from '../cluster/rpc/calling/scalecube-headers.ts';
import { foreignJsonCodec } from '../io/codec/json-codec.ts';
import { createPlainMsgpackCodec } from '../io/codec/plain-msgpack-codec.ts';
import { findAddress } from '../base/address.ts';
import { ClusterError } from '../base/errors.ts';
import { waitMaxMs } from '../base/limits.ts';
import { optionError } from '../base/option-checks.ts';
import { textToBytes } from '../base/text.ts';
import { callback, choice, code, duration, having } from '../config/kinds.ts';
import { methodOptions, signal } from '../config/method-options.ts';
import type { Given, Resolved } from '../config/field.ts';
import { openUnlessAborted } from '../base/abort-listener.ts';
import type { Connection, Connections } from '../io/transport/connections.ts';
import type { Link } from '../cluster/link/api.ts';
import { GuestContext } from '../cluster/rpc/guest-context.ts';
import { createNodeEnvironment, createOptionSources } from './node-environment.ts';
import { resolveNodeOptions } from './options/node-options.ts';

export const serverOptions = methodOptions({
  /** The address of the server as `host:port` for TCP without TLS, or as a `ws://` or `wss://` URL. */
  address: having(code<string>('host:port, [ipv6]:port or ws://host:port/path', isServerAddress), { required: true }),
  /**
   * How a call names its method. `composite` is RSocket's standard, which Spring uses. `scalecube` is for ScaleCube
   * services, and `scalecube-json` for those that encode headers with Jackson.
   */
  metadata: choice(['composite', 'scalecube', 'scalecube-json'], { defaultValue: 'composite' }),
  /** How values are encoded. Methods with `raw` send their bytes as they are. */
  codec: choice(['json', 'msgpack'], { defaultValue: 'json' }),
  /** Makes the routing tag of a method, 1 to 255 bytes. @defaultValue `service/method` */
  route: callback<ForeignRoute>(),
  /** Time for the connection to open. 500ms to 10s is sensible. */
  timeoutMs: duration({ defaultValue: '2s', max: waitMaxMs, hasFractions: true }),
  /** Ends the wait for the connection with `cancelled`. It has no effect on an open connection. */
  signal: signal(),
});

/** Options of `connectRsocket`. */
export interface RsocketServerOptions extends Given<typeof serverOptions> {}

/** A connection to an RSocket server in any language. `await using` closes it. */
export interface RsocketServer extends AsyncDisposable {
  readonly address: string;
  /** False after the connection is lost. Calls then fail with `unavailable`, and the program must connect again. */
  readonly up: boolean;
  /**
   * Creates a client for a contract. Whether the server serves the contract shows at the first call. Deadlines and
   * cancellation work as between nodes. Each header is sent as a metadata entry of its own name. Errors of the server
   * have the code `remote`, or `not-executed` or `invalid-value` when RSocket says so. Throws `invalid-options` for a
   * route that is too long, and for channels and one-way methods of ScaleCube.
   */
  client<Methods extends ContractMethods>(
    contract: ServiceContract<Methods>,
    options?: ClientOptions,
  ): ServiceClient<Methods>;
  /** Closes the connection. Idempotent. */
  stop(): Promise<void>;
}

/** Connects to an RSocket server. Rejects with `unavailable` or `invalid-options`. */
export async function connectRsocket(options: RsocketServerOptions): Promise<RsocketServer> {
  const settings = serverOptions.read('connectRsocket', options);
  return openUnlessAborted(
    settings.signal,
    () => open(settings),
    (server) => server.stop(),
  );
}

async function open(options: Resolved<typeof serverOptions>): Promise<RsocketServer> {
  const { address, timeoutMs, route = defaultRoute, metadata } = options;
  // The client reuses the RPC layer of a node, set up as a guest (a non-member) whose only peer is the server.
  const environment = createNodeEnvironment({}, resolveNodeOptions({ name: 'guest' }, createOptionSources()));
  const { clock, callClock = clock, random, secrets, connections, logger, metrics } = environment;
  const self = { name: `guest-${random.below(0x1_0000_0000).toString(36)}`, epoch: clock.wallMs() };
  const links = new GuestLinks({ self, clock, secrets, connections, logger, metrics }, resolveLinkOptions());
  const codec = toForeignCodec(options.codec === 'msgpack' ? createPlainMsgpackCodec() : foreignJsonCodec);
  const connection = await dial(connections, address, timeoutMs);
  // Spring reads the media type from SETUP only. A URL may contain a token, so the link is named after the host.
  const link = links.linkRsocket(connection, isWebsocketUrl(address) ? connection.remote : address, codec.name);
  const context = new GuestContext(self, link.peer);
  const { membership, tables } = context;
  // `headers` is the header encoding of ScaleCube, or `undefined` for standard RSocket metadata.
  const headers = { composite: undefined, scalecube: binaryHeaders, 'scalecube-json': jsonHeaders }[metadata];
  const routes = headers === undefined ? new ForeignRoutes(route) : createScalecubeRoutes(route, headers);
  const deps = {
    links: headers === undefined ? links : withScalecubeErrors(links, link, headers),
    membership,
    tables,
    clock: callClock,
    random,
    codec,
    foreignCodecs: [],
    routes,
    findServerEnd: () => findServerEnd(link),
    metrics,
    logger,
  };
  const rpc = new NodeRpc(deps);
  await rpc.start();
  return new ConnectedServer({ route, link, context, rpc, links, isScalecube: headers !== undefined });
}

/**
 * Returns why the server closed the connection. RSocket does not acknowledge SETUP, so a refusal can only be reported
 * through the errors of calls.
 */
function findServerEnd({ end, peer }: RsocketLink): ServerEnd | undefined {
  if (end?.by !== 'peer') return undefined;
  const { invalidSetup, rejectedSetup } = connectionErrorCodes;
  const isRefusal = end.code >= invalidSetup && end.code <= rejectedSetup;
  const why = end.text === '' ? 'it gave no reason' : end.text;
  return { isRefusal, message: `${peer.name} has ${isRefusal ? 'refused' : 'ended'} the connection: ${why}` };
}

async function dial(connections: Connections, address: string, timeoutMs: number): Promise<Connection> {
  const tcp = isWebsocketUrl(address) ? undefined : findAddress(address);
  if (tcp !== undefined) return connections.dial(tcp, { timeoutMs });
  const { dialRsocketWebsocket } = await import('../io/transport/rsocket-websocket.ts');
  return dialRsocketWebsocket(address, timeoutMs);
}

function isWebsocketUrl(address: string): boolean {
  return /^wss?:\/\/[^#]+$/.test(address) && URL.canParse(address);
}

function isServerAddress(address: unknown): boolean {
  return typeof address === 'string' && (isWebsocketUrl(address) || findAddress(address) !== undefined);
}

function defaultRoute(service: string, method: string): string {
  return `${service}/${method}`;
}

class ConnectedServer implements RsocketServer {
  readonly #parts: ServerParts;
  #stopping: Promise<void> | undefined;

  constructor(parts: ServerParts) {
    this.#parts = parts;
  }

  get address(): string {
    return this.#parts.link.peer.address;
  }

  get up(): boolean {
    return this.#parts.link.up;
  }

  client<Methods extends ContractMethods>(
    contract: ServiceContract<Methods>,
    options: ClientOptions = {},
  ): ServiceClient<Methods> {
    for (const [method, { kind }] of Object.entries(contract.methods)) {
      this.#checkRouteLength(contract.name, method);
      if (this.#parts.isScalecube && kind !== 'call' && kind !== 'stream') {
        throw optionError(`the method ${method}`, 'ScaleCube services are called with call() or stream()', kind);
      }
    }
    // A foreign server announces no services, so register the contract as served by it, under a fixed instance id.
    this.#parts.context.addService(contract, 'stock');
    return this.#parts.rpc.client(contract, options);
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #checkRouteLength(service: string, method: string): void {
    const { length } = textToBytes(this.#parts.route(service, method));
    if (length > 0 && length <= tagBytesMax) return;
    throw new ClusterError(
      'invalid-options',
      `the route of ${service}.${method} takes ${length} of 1 to ${tagBytesMax} bytes`,
    );
  }

  async #stop(): Promise<void> {
    await this.#parts.rpc.stop();
    await this.#parts.links.stop(0);
  }
}

/** The length field of a routing tag is one byte (RSocket, Routing Metadata Extension). */
const tagBytesMax = 255;

interface ServerParts {
  readonly route: ForeignRoute;
  readonly link: Link;
  readonly context: GuestContext;
  readonly rpc: NodeRpc;
  readonly links: GuestLinks;
  readonly isScalecube: boolean;
}
