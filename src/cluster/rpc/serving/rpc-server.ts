import { ignoringSink } from '../../link/machine/ignoring-sink.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import { must } from '../../../base/assert.ts';
import type { Codec } from '../../../io/codec/api.ts';
import {
  type IncomingStream,
  type Interaction,
  type Link,
  type Links,
  loginOf,
  type Stream,
  streamErrorCodes,
  type StreamSink,
} from '../../link/api.ts';
import {
  callerHeader,
  isSystemService,
  userHeader,
  viaHeader,
  withoutSystemHeaders,
} from '../../access/system-names.ts';
import type { MethodKind } from '../api.ts';
import type { CallHead, Route, RoutedHead } from '../call-metadata.ts';
import { readCompositeMetadata } from '../composite-metadata.ts';
import { isDefinitionsRequest, LinkCodec, type LinkCodecs } from '../link-values.ts';
import { createRawCodec, decodeData } from '../raw-codec.ts';
import type { Registration, ServedMethod } from './registration.ts';
import { writeError } from '../remote-error.ts';
import { toForeignCodec } from '../foreign-codec.ts';
import { HandlerQueue } from './handler-queue.ts';
import type { AccountCall, LinkAccounts } from './link-accounts.ts';
import { type FoundRoute, RouteCache } from './route-cache.ts';
import { acceptScalecubeCall, type AdaptingRequest } from './scalecube-call.ts';
import type { ResponsePort } from './response-port.ts';
import { ServedCall, type ServingContext } from './served-call.ts';
import { type ServingOrigin, StreamPort } from './stream-port.ts';
import { withOptionalNulls } from './optional-nulls.ts';

export interface RpcServerDeps {
  readonly links: Links;
  /** Codec for calls between nodes. */
  readonly codec: Codec;
  readonly linkCodecs: LinkCodecs;
  /**
   * Codecs for RSocket clients that are not nodes. The name of a codec is its media type, and the first is the default.
   */
  readonly foreignCodecs: readonly Codec[];
  readonly accounts?: LinkAccounts | undefined;
  readonly shared: ServingContext;
  readonly origin: ServingOrigin;
  /** See the node option `rsocketForwarding`. */
  readonly forwardsClients: boolean | undefined;
  /** Returns a method whose handler forwards a foreign client's call to another node, if one serves the route. */
  readonly findForwarder: (route: Route) => ServedMethod | undefined;
}

export interface RpcServerLimits {
  /** Maximum number of calls that this node serves at the same time. More are refused as `overloaded`. */
  readonly servedMax: number;
  /** Maximum depth of nested calls. */
  readonly depthMax: number;
}

/**
 * The serving side of a node's RPC. For each incoming call it reads the metadata, checks permissions and limits, finds
 * the method and the codec, and creates a `ServedCall`. The metadata has the *route*: the names of the service, the
 * instance and the method. Calls come from:
 *
 * - Members of the cluster, guests (programs with the cluster key that are not members, such as the command line) and
 *   edges (remote nodes that log in with an account). They use the compact metadata of `call-metadata.ts`. An edge may
 *   call only `scalebus.edge`.
 * - *Foreign* clients, which use other RSocket libraries, with composite metadata or ScaleCube's headers. Their calls
 *   may be forwarded to another node.
 * - This node itself, through `beginLocal`.
 *
 * The server is first serving, then optionally draining (`beginDrain`: the program's services accept only local and
 * one-way calls), and finally refusing (`refuse`: no new calls).
 *
 * Invariants: a call that is rejected here has not entered a handler, and its error says so, which makes a retry safe.
 * A cached method lookup is valid only for the `#revision` at which it was made.
 */
export class RpcServer {
  readonly #deps: RpcServerDeps;
  readonly #limits: RpcServerLimits;
  /** Registrations by service, then by instance id. */
  readonly #services = new Map<string, Map<string, Registration>>();
  /** The routes of each link, by link id. */
  readonly #routeCaches = new Map<number, RouteCache>();
  /** The link of the last call. Its routes are cached in `#lastRoutes`, to save a map lookup. */
  #lastLink: Link | undefined;
  #lastRoutes: RouteCache = new RouteCache(0);
  /** Incremented with each change of `#services`, and when a drain begins. This invalidates cached method lookups. */
  #revision = 0;
  readonly #rawCodec = createRawCodec();
  readonly #foreignCodecs: readonly Codec[];
  readonly #handlerQueue: HandlerQueue;
  /** Maximum open calls of one account: half of `servedMax`, which leaves capacity for the cluster's own calls. */
  readonly #accountCallsMax: number;
  #refusing = false;
  #isDraining = false;

  constructor(deps: RpcServerDeps, limits: RpcServerLimits) {
    this.#deps = deps;
    this.#limits = limits;
    this.#accountCallsMax = Math.ceil(limits.servedMax / 2);
    this.#handlerQueue = new HandlerQueue(deps.shared);
    this.#foreignCodecs = deps.foreignCodecs.map(toForeignCodec);
  }

  /** Accepts streams of kind `rpc` until the returned function is called. */
  listen(): Unlisten {
    const unserve = this.#deps.links.serve('rpc', (incoming) => this.#accept(incoming));
    const unlisten = this.#deps.links.listen((event) => {
      if (event.kind === 'down') this.#forget(event.link);
    });
    return () => {
      unserve();
      unlisten();
    };
  }

  /** Adds a registration. Returns false when the service has one with this id. */
  add(registration: Registration): boolean {
    const { name } = registration.contract;
    const registrationsById = this.#services.get(name) ?? new Map<string, Registration>();
    if (registrationsById.has(registration.id)) return false;
    this.#services.set(name, registrationsById.set(registration.id, registration));
    this.#revision += 1;
    return true;
  }

  /** Removes a registration. Its running calls continue, and its queued calls are rejected when they are dequeued. */
  remove(registration: Registration): void {
    const registrationsById = this.#services.get(registration.contract.name);
    if (registrationsById?.get(registration.id) !== registration) return;
    registrationsById.delete(registration.id);
    registration.state.isStopped = true;
    this.#revision += 1;
    if (registrationsById.size === 0) this.#services.delete(registration.contract.name);
  }

  /**
   * From now on the program's services reject remote callers. Local calls are still served, because running handlers
   * may need them.
   */
  beginDrain(): void {
    this.#isDraining = true;
    this.#revision += 1;
  }

  /** From now on new calls are refused as `not-executed`. */
  refuse(): void {
    this.#refusing = true;
  }

  /** Begins a call of this node to itself. Returns an error when that is not possible. */
  beginLocal(cachedRoute: FoundRoute, kind: MethodKind, head: CallHead, port: ResponsePort): ServedCall | ClusterError {
    const found = this.#findCached(cachedRoute, kind, head, true);
    if (found instanceof ClusterError) return found;
    if (!isForExternalClient(head)) return new ServedCall(this.#deps.shared, found, head, port);
    // Clients in other languages send `null` for unset fields, so such fields count as absent.
    return new ServedCall(this.#deps.shared, withOptionalNulls(found), withCaller(head, true), port);
  }

  #accept(incoming: IncomingStream): StreamSink {
    const { stream, payload } = incoming;
    if (incoming.metadataForm === 'composite') return this.#acceptForeign(incoming);
    if (isDefinitionsRequest(payload)) return this.#acceptDefinitions(stream, payload);
    const request = this.#routesOf(stream.link).read(payload);
    if (request === undefined) return refuseMalformed(stream);
    const kind = methodKindByInteraction[incoming.interaction];
    const method = findAccountError(stream.link, request.route.service) ?? this.#findCached(request, kind, request);
    if (method instanceof ClusterError) return this.#refuse(stream, method);
    const codec = method.raw ? this.#rawCodec : this.#codecOf(stream.link);
    if (!isForExternalClient(request)) return this.#startCall(incoming, method, request, codec);
    return this.#startCall(
      incoming,
      withOptionalNulls(method),
      withCaller(request, stream.link.peer.role === 'peer'),
      codec,
    );
  }

  #acceptForeign(incoming: IncomingStream): StreamSink {
    if (incoming.stream.link.peer.isScalecube === true) {
      return acceptScalecubeCall(incoming, (translated, request) => this.#acceptForeignRequest(translated, request));
    }
    const request = readCompositeMetadata(incoming.payload.metadata());
    return request === undefined ? refuseMalformed(incoming.stream) : this.#acceptForeignRequest(incoming, request);
  }

  #acceptForeignRequest(incoming: IncomingStream, metadata: AdaptingRequest): StreamSink {
    const { stream, interaction } = incoming;
    const request = this.#toForeignCall(stream.link, metadata);
    const { account } = stream.link.peer;
    if (account !== undefined) return this.#acceptForAccount(incoming, request, account);
    const name = loginOf(stream.link.peer);
    // The built-in services trust their callers like members.
    const method = isSystemService(request.route.service)
      ? new ClusterError('unauthorized', `${name} may not call ${request.route.service}`)
      : this.#findForForeignClient(request, methodKindByInteraction[interaction]);
    if (method instanceof ClusterError) return this.#refuse(stream, method);
    const codec = method.raw ? this.#rawCodec : request.codec;
    if (codec === undefined) return this.#refuse(stream, this.#unknownType(request.dataType));
    const headers = { ...withoutSystemHeaders(request.headers ?? {}, 'client'), [userHeader]: name };
    return this.#startCall(incoming, method, { ...request, headers }, codec);
  }

  /**
   * Accepts the call of a foreign client with an account. The permission is checked first, so that an account does not
   * learn which other services exist.
   */
  #acceptForAccount(
    { stream, payload, interaction }: IncomingStream,
    request: ForeignCall,
    account: string,
  ): StreamSink {
    const { accounts, shared, origin } = this.#deps;
    let accountCall: AccountCall | undefined;
    try {
      if (accounts === undefined) throw new ClusterError('unauthorized', 'this node has no accounts');
      accounts.require(account, request.route.service);
      // The connection's own login may restrict the services further.
      stream.link.peer.requireCall?.(request.route.service);
      accountCall = accounts.openCall(account, this.#accountCallsMax, request.headers);
      const method = this.#findForForeignClient(
        request,
        methodKindByInteraction[interaction],
        accounts.mayCallAll(account),
      );
      if (method instanceof ClusterError) throw method;
      accountCall.isRaw = method.raw;
      const codec = method.raw ? this.#rawCodec : request.codec;
      if (codec === undefined) throw this.#unknownType(request.dataType);
      const port = new StreamPort(stream, codec, origin, accountCall);
      const hasInput = method.kind !== 'channel' || payload.dataLength > 0;
      // `port.read` checks the account's quota for each value. A request without a value must be counted too.
      if (!hasInput) accountCall.check(payload, codec);
      const input = hasInput ? port.read(payload) : undefined;
      if (input !== undefined) accountCall.chargeValue(input);
      const head = { ...request, headers: accountCall.toHeaders(request.headers) };
      port.call = new ServedCall(accountCall.toContext(shared), method, head, port);
      port.call.start(input);
      return port;
    } catch (error) {
      accountCall?.end();
      return this.#refuse(stream, ClusterError.from(error, 'invalid-value'));
    }
  }

  /** Creates the served call, decodes its input and starts it. Returns the listener for the stream's further frames. */
  #startCall(incoming: IncomingStream, method: ServedMethod, request: CallHead, codec: Codec): StreamSink {
    const { stream, payload } = incoming;
    if (stream.link.peer.account !== undefined && codec instanceof LinkCodec) {
      return this.#startEdgeCall(incoming, method, request, codec);
    }
    // A channel whose request has no data begins without an item.
    const hasInput = method.kind !== 'channel' || payload.dataLength > 0;
    let input: unknown;
    try {
      if (hasInput) input = decodeData(codec, payload);
    } catch (error) {
      return this.#refuse(stream, ClusterError.from(error, 'invalid-value'));
    }
    const port = new StreamPort(stream, codec, this.#deps.origin);
    const call = new ServedCall(this.#deps.shared, method, request, port);
    port.call = call;
    if (method.kind === 'one-way') this.#handlerQueue.startOneWay(call, input, stream.link.reads);
    else this.#handlerQueue.start(call, input, stream.link.reads);
    return port;
  }

  /** Like `#startCall`, but charges the call and its values to the account of an edge. */
  #startEdgeCall({ stream, payload }: IncomingStream, method: ServedMethod, head: CallHead, codec: Codec): StreamSink {
    const { accounts, shared, origin } = this.#deps;
    let accountCall: AccountCall | undefined;
    try {
      const account = must(stream.link.peer.account, 'the account of an edge');
      accountCall = accounts?.openCall(account, this.#accountCallsMax, head.headers);
      const port = new StreamPort(stream, codec, origin, accountCall);
      const input = method.kind !== 'channel' || payload.dataLength > 0 ? port.read(payload) : undefined;
      if (input !== undefined) accountCall?.chargeValue(input);
      port.call = new ServedCall(accountCall?.toContext(shared) ?? shared, method, head, port);
      port.call.start(input);
      return port;
    } catch (error) {
      accountCall?.end();
      return this.#refuse(stream, ClusterError.from(error, 'invalid-value'));
    }
  }

  /**
   * Handles a request that is not a call, but defines field names and other repeated parts, to which the peer's later
   * values refer by number. The empty response confirms them.
   */
  #acceptDefinitions(stream: Stream, payload: PayloadView): StreamSink {
    if (this.#deps.linkCodecs.define(stream.link, payload)) stream.nextAndComplete(emptyBytes, emptyBytes);
    else stream.fail(streamErrorCodes.invalid, emptyBytes);
    return ignoringSink;
  }

  #codecOf(link: Link): Codec {
    return this.#deps.linkCodecs.codecFor(link, this.#deps.codec);
  }

  #routesOf(link: Link): RouteCache {
    if (link === this.#lastLink) return this.#lastRoutes;
    let routes = this.#routeCaches.get(link.id);
    if (routes === undefined) this.#routeCaches.set(link.id, (routes = new RouteCache(link.peer.wireVersion)));
    this.#lastLink = link;
    this.#lastRoutes = routes;
    return routes;
  }

  #forget(link: Link): void {
    this.#routeCaches.delete(link.id);
    if (this.#lastLink === link) this.#lastLink = undefined;
  }

  #toForeignCall(link: Link, request: AdaptingRequest): ForeignCall {
    const { route, headers, adaptTo } = request;
    const dataType = request.dataType ?? link.peer.dataType;
    // `application/octet-stream` in the request itself selects raw bytes. In the connection's SETUP frame it is only
    // the default that libraries send.
    const codec = request.dataType === this.#rawCodec.name ? this.#rawCodec : this.#findForeignCodec(dataType);
    return { route, codec, dataType, remainingMs: 0, depth: 1, headers, adaptTo };
  }

  #findForeignCodec(dataType: string | undefined): Codec | undefined {
    const type = dataType?.split(';', 1)[0]?.trim().toLowerCase() ?? '';
    if (unspecifiedTypes.has(type)) return this.#foreignCodecs[0];
    const name = mediaTypeAliases[type] ?? type;
    return this.#foreignCodecs.find((codec) => codec.name === name);
  }

  #unknownType(dataType: string | undefined): ClusterError {
    const names = this.#foreignCodecs.map(({ name }) => name).join(' or ');
    return new ClusterError('invalid-value', `data must be ${names}, not ${dataType ?? 'of an unknown type'}`);
  }

  /**
   * Finds the method of a call, or the reason to reject it. Reuses the lookup cached in `cachedRoute` while the
   * registrations are unchanged.
   */
  #findCached(cachedRoute: FoundRoute, kind: MethodKind, head: CallHead, isLocal = false): ServedMethod | ClusterError {
    const { method } = cachedRoute;
    const isCacheValid = method?.kind === kind && cachedRoute.revision === this.#revision;
    const hasCapacity = !this.#refusing && this.#deps.shared.activeCalls.size < this.#limits.servedMax;
    if (isCacheValid && hasCapacity && head.depth === 1) return method;
    const found =
      this.#findRefusal(cachedRoute.route, kind, head, isLocal) ??
      checkKind(this.#findLocalMethod(cachedRoute.route), kind);
    if (found instanceof ClusterError) return found;
    cachedRoute.method = found;
    cachedRoute.revision = this.#revision;
    return found;
  }

  /**
   * Finds the method for a foreign client. Such a client knows only this node, so methods of other nodes are forwarded,
   * if `forwardsClients` is true, or is unset and the account may call all services.
   */
  #findForForeignClient(request: ForeignCall, kind: MethodKind, mayCallAll = false): ServedMethod | ClusterError {
    const { route } = request;
    const refusal = this.#findRefusal(route, kind, request, false);
    const found = refusal ?? this.#findOnAnyNode(route, this.#deps.forwardsClients ?? mayCallAll);
    return found instanceof ClusterError ? found : checkKind(found, request.adaptTo?.(found) ?? kind);
  }

  #findOnAnyNode(route: Route, mayForward: boolean): ServedMethod | ClusterError {
    const localMethod = this.#findLocalMethod(route);
    if (!(localMethod instanceof ClusterError)) return withOptionalNulls(localMethod);
    if (!mayForward) return localMethod;
    try {
      return this.#deps.findForwarder(route) ?? localMethod;
    } catch (error) {
      return ClusterError.from(error, 'not-found');
    }
  }

  #findRefusal(route: Route, kind: MethodKind, head: CallHead, isLocal: boolean): ClusterError | undefined {
    // One-way calls are served during a drain, because their caller would not learn of a rejection.
    const isRejectedByDrain = this.#isDraining && !isLocal && kind !== 'one-way' && !isSystemService(route.service);
    if (this.#refusing || isRejectedByDrain) return new ClusterError('not-executed', 'this node is stopping');
    const excess = this.#deps.shared.activeCalls.size - this.#limits.servedMax;
    // Calls that wait in the handler queue count towards `servedMax`, so a flood of them could block the built-in
    // services that carry replication. For those services, the queued calls are therefore not counted.
    if (excess >= 0 && (excess >= this.#handlerQueue.size || !isSystemService(route.service))) {
      return new ClusterError('overloaded', `${this.#limits.servedMax} calls are served already`);
    }
    if (head.depth > this.#limits.depthMax) {
      return new ClusterError('call-depth', `more than ${this.#limits.depthMax} calls led to this one`);
    }
    return undefined;
  }

  /** Finds a method among this node's registrations. An empty `instanceId` selects the first instance. */
  #findLocalMethod(route: Route): ServedMethod | ClusterError {
    const registrationsById = this.#services.get(route.service);
    const registration =
      route.instanceId === '' ? firstOf(registrationsById) : registrationsById?.get(route.instanceId);
    if (registration === undefined) {
      // The caller's list of instances is out of date. It may try another node.
      return new ClusterError('not-executed', `${route.service} is not served here`);
    }
    const method = registration.methods.get(route.method);
    return method ?? new ClusterError('not-found', `${route.service} has no method ${route.method}`);
  }

  #refuse(stream: Stream, error: ClusterError): StreamSink {
    const { code, data } = writeError(error, false, this.#deps.origin);
    stream.fail(code, data);
    return ignoringSink;
  }
}

/** The metadata of a call from a foreign client. Its `remainingMs` is 0, which means no deadline. */
interface ForeignCall extends RoutedHead, Pick<AdaptingRequest, 'adaptTo'> {
  /** `undefined` when the client named a media type that is not known here. */
  readonly codec: Codec | undefined;
  readonly dataType: string | undefined;
}

/** Media types that say nothing about the data: libraries send them by default. */
const unspecifiedTypes: ReadonlySet<string> = new Set(['', '*/*', 'application/octet-stream', 'application/binary']);

/** Aliases of the MessagePack media type. */
const mediaTypeAliases: Readonly<Record<string, string>> = {
  'application/x-msgpack': 'application/msgpack',
  'application/vnd.msgpack': 'application/msgpack',
};

const methodKindByInteraction: Readonly<Record<Interaction, MethodKind>> = {
  'fire-and-forget': 'one-way',
  response: 'call',
  stream: 'stream',
  channel: 'channel',
};

function refuseMalformed(stream: Stream): StreamSink {
  stream.fail(streamErrorCodes.invalid, emptyBytes);
  return ignoringSink;
}

function checkKind(found: ServedMethod | ClusterError, kind: MethodKind): ServedMethod | ClusterError {
  if (found instanceof ClusterError || found.kind === kind) return found;
  return new ClusterError('incompatible', `${found.service}.${found.name} is a ${found.kind}, not a ${kind}`);
}

/** Says whether a node makes the call for a client of HTTP, WebSocket or RSocket. */
function isForExternalClient({ headers }: CallHead): boolean {
  return headers !== undefined && (userHeader in headers || callerHeader in headers);
}

/**
 * When a node calls on behalf of an external client, a header names that client. This moves the name into `caller`, and
 * removes the header, so that a handler does not forward it. The name is trusted only if a member of this cluster sent
 * it, and the call has no `via` header, which shows that it came from another cluster.
 */
function withCaller(head: CallHead, isMember: boolean): CallHead {
  const { [callerHeader]: caller, ...headers } = head.headers ?? {};
  if (caller === undefined) return head;
  return { ...head, headers, ...(isMember && !(viaHeader in headers) && { caller }) };
}

function firstOf<T>(items: ReadonlyMap<string, T> | undefined): T | undefined {
  for (const item of items?.values() ?? []) return item;
  return undefined;
}

/**
 * Rejects an account's call to any service but `scalebus.edge`, which checks permissions itself. All other services
 * trust their callers to be members or guests that know the cluster key.
 */
function findAccountError({ peer }: Link, service: string): ClusterError | undefined {
  if (peer.account === undefined || service === 'scalebus.edge') return undefined;
  return new ClusterError('unauthorized', `account ${peer.account} may not call ${service}`);
}
