import { ignoringSink } from './machine/ignoring-sink.ts';
import { assert } from '../../base/assert.ts';
import type { Clock } from '../../base/clock.ts';
import { hashText } from '../../base/hash.ts';
import type { NodeId } from '../../base/ids.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { textToBytes } from '../../base/text.ts';
import type { Connection, EncryptConnection } from '../../io/transport/connections.ts';
import {
  type IncomingStream,
  type LinkEndReason,
  type LinkEvent,
  type LinkPeer,
  type StreamAcceptor,
  type StreamKind,
  type StreamSink,
  streamErrorCodes,
} from './api.ts';
import type { Metrics } from '../../io/metrics/api.ts';
import type { UnreadBytes } from '../../io/transport/unread-bytes.ts';
import { SlabPool } from './machine/send-buffer.ts';
import type { Setup, SetupRefusal } from './machine/setup.ts';
import { ClientScheduler } from './client-scheduler.ts';
import { createOwnEngine, type EngineFactory } from './link-engine.ts';
import { LinkErrorLog } from './link-error-log.ts';
import { LinkMetrics } from './link-metrics.ts';
import type { LinkOptions } from './link-options.ts';
import { type LinkOwner, RsocketLink, type SetupMimes } from './rsocket-link.ts';
import { findKind, helloByte, kindBytes } from './stream-kinds.ts';

/**
 * The core that `LinkManager` (for a member of the cluster) and `GuestLinks` (for a program that connects without
 * joining, such as the command line) share. A link is an RSocket connection to one peer. The hub tracks all connections
 * and the current link of each peer, and notifies link listeners.
 *
 * It also dispatches incoming streams. The first byte of a request's metadata is its kind, such as `rpc` or `bus`, and
 * each kind has one acceptor: the function that a module has registered with `serve`.
 */
export class LinkHub implements LinkOwner {
  readonly self: NodeId;
  readonly metrics: LinkMetrics;
  readonly #deps: LinkHubDeps;
  readonly #options: LinkOptions;
  readonly #events: HubEvents;
  readonly #pool = new SlabPool();
  readonly #scheduler: ClientScheduler;
  readonly #errorLog: LinkErrorLog;
  readonly #listeners = new Listeners<LinkEvent>();
  /** Stream acceptors, indexed by kind byte. An array, because every request needs a lookup. */
  readonly #acceptors: (StreamAcceptor | undefined)[] = [];
  readonly #currentLinks = new Map<string, RsocketLink>();
  readonly #connections = new Set<RsocketLink>();
  #nextId = 1;

  constructor(deps: LinkHubDeps, options: LinkOptions, events: HubEvents) {
    this.self = deps.self;
    this.metrics = new LinkMetrics(deps.metrics);
    this.#deps = deps;
    this.#options = options;
    this.#events = events;
    this.#scheduler = new ClientScheduler(deps.clock);
    this.#errorLog = new LinkErrorLog(deps.clock, deps.logger);
  }

  /** Every connection that has not ended: in its handshake, up, or draining. */
  get connections(): ReadonlySet<RsocketLink> {
    return this.#connections;
  }

  /**
   * The current link of each peer. Leaves out exchanges (short-lived connections for one request) and direct links
   * (private connections of one module).
   */
  links(): readonly RsocketLink[] {
    return [...this.#connections].filter((link) => link.up && this.#currentLinks.get(link.peer.name) === link);
  }

  findLink(name: string): RsocketLink | undefined {
    return this.#currentLinks.get(name);
  }

  listen(listener: (event: LinkEvent) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  serve(kind: StreamKind, accept: StreamAcceptor): Unlisten {
    const byte = kindBytes[kind];
    assert(this.#acceptors[byte] === undefined, `one acceptor for streams of kind ${kind}`);
    this.#acceptors[byte] = accept;
    return () => {
      if (this.#acceptors[byte] === accept) this.#acceptors[byte] = undefined;
    };
  }

  /**
   * Creates the link of a connection and starts it. The side that dialed (`isDialer`) sends SETUP, with `mimes` as its
   * media types.
   */
  create(connection: Connection, isDialer: boolean, mimes?: SetupMimes): RsocketLink {
    const isEncrypted = connection.certificate !== undefined;
    return this.#start({ id: this.#nextId++, isDialer, connection, isEncrypted }, mimes);
  }

  /**
   * Ends a link in its handshake, and returns its successor, which has the same id and runs over TLS. A new engine
   * ensures that no byte from before the encryption can become part of a later frame.
   */
  encrypt(plain: RsocketLink, encrypt: EncryptConnection, psk: Uint8Array): RsocketLink {
    const { id, isDialer } = plain;
    const connection = encrypt(plain.releaseConnection(), psk, isDialer);
    return this.#start({ id, isDialer, connection, isEncrypted: true });
  }

  /** The id of the next connection. Earlier ones have smaller ids. */
  get nextId(): number {
    return this.#nextId;
  }

  #start(own: Pick<RsocketLink, 'id' | 'isDialer' | 'connection' | 'isEncrypted'>, mimes?: SetupMimes): RsocketLink {
    const { clock } = this.#deps;
    const link = new RsocketLink({
      ...own,
      owner: this,
      clock,
      pool: this.#pool,
      scheduler: this.#scheduler,
      unread: this.#deps.unread,
      options: this.#options,
      // Derived from the node's name, so that the keep-alives of different nodes do not coincide.
      tickPhaseMs: hashText(this.self.name) % this.#options.keepAliveMs,
      createEngine: this.#deps.createEngine ?? createOwnEngine,
    });
    this.#connections.add(link);
    link.start(mimes);
    return link;
  }

  /**
   * Marks a connection as up, with its peer. `isCurrentLink` makes it the peer's current link, which `findLink` returns
   * and listeners see. It is false for an exchange or a direct link.
   */
  bringUp(link: RsocketLink, peer: LinkPeer, isCurrentLink: boolean): void {
    link.bringUp(peer);
    // Private connections between members carry the traffic of the registry, the cluster's Raft store. Reserve time for
    // reading them. Under overload, its heartbeats would otherwise wait behind the data of all peers, and each node's
    // registry session would expire.
    if (!isCurrentLink && peer.role === 'peer') link.connection.reserveReadTime?.();
    if (!isCurrentLink) return;
    this.#currentLinks.set(peer.name, link);
    this.metrics.count('up');
    this.#deps.logger.info('link up', { node: peer.name, epoch: peer.epoch, role: peer.role, address: peer.address });
    this.#listeners.tell({ kind: 'up', link });
  }

  /** Removes a link from `findLink` and reports it as down. */
  takeDown(link: RsocketLink, reason: LinkEndReason): void {
    if (this.#currentLinks.get(link.peer.name) !== link) return;
    this.#currentLinks.delete(link.peer.name);
    this.metrics.count('down');
    const { name, epoch, role } = link.peer;
    const why = link.end?.text;
    this.#deps.logger.info('link down', { node: name, epoch, reason, why });
    if (reason === 'protocol' && role === 'peer') this.#errorLog.report('protocol-error', name, { why });
    this.#listeners.tell({ kind: 'down', link, reason });
  }

  /**
   * Retires a link that another one replaces. It is reported as down, opens no more streams, and ends when its streams
   * have ended.
   */
  retire(link: RsocketLink): void {
    link.drain('replaced');
    this.takeDown(link, 'replaced');
  }

  /** Number of open streams of these kinds, over all connections. */
  streamCount(kinds: readonly StreamKind[]): number {
    let count = 0;
    for (const link of this.#connections) for (const kind of kinds) count += link.engine.countOf(kindBytes[kind]);
    return count;
  }

  // Implementation of `LinkOwner`.

  onSetup(link: RsocketLink, setup: Setup): 'accept' | 'wait' | SetupRefusal {
    return this.#events.onSetup(link, setup);
  }

  onRequest(link: RsocketLink, stream: IncomingStream): StreamSink {
    // Clients other than scalebus send composite metadata without a kind byte, and can only make calls.
    if (stream.metadataForm === 'composite') return this.#accept(link, stream, kindBytes.rpc);
    const view = stream.payload;
    const byte = view.metadataLength > 0 ? view.bytes[view.metadataStart] : undefined;
    view.metadataStart += byte === undefined ? 0 : 1;
    if (!link.up) return byte === helloByte ? this.#events.onHello(link, stream) : refuse(stream, 'hello comes first');
    return byte === undefined ? refuse(stream, 'unknown kind of stream') : this.#accept(link, stream, byte);
  }

  onCallbackFailed(link: RsocketLink, error: unknown): void {
    this.metrics.count('callback-failed');
    const text = error instanceof Error ? (error.stack ?? error.message) : String(error);
    this.#deps.logger.error('a callback of a stream threw', { node: link.peer.name, error: text });
  }

  onProgress(): void {
    this.#events.onProgress();
  }

  onTick(link: RsocketLink): void {
    this.metrics.collect(link.engine.counters);
    this.#events.onTick(link);
  }

  onEnded(link: RsocketLink, reason: LinkEndReason): void {
    this.#connections.delete(link);
    this.metrics.collect(link.engine.counters);
    this.takeDown(link, reason);
    this.#events.onEnded(link, reason);
  }

  #accept(link: RsocketLink, stream: IncomingStream, byte: number): StreamSink {
    const isLimited = link.peer.account !== undefined && byte !== kindBytes.rpc;
    if (isLimited) return refuse(stream, 'an account may only make calls');
    const accept = this.#acceptors[byte];
    if (accept !== undefined) {
      link.engine.mark(stream, byte);
      return accept(stream);
    }
    const kind = findKind(byte);
    return refuse(stream, kind === undefined ? 'unknown kind of stream' : `nobody takes streams of kind ${kind} here`);
  }
}

export interface LinkHubDeps {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Accounts for the output that clients have not read yet, so that slow readers cannot fill the memory. */
  readonly unread?: UnreadBytes | undefined;
  /** Creates the engine of each connection. @defaultValue the built-in engine */
  readonly createEngine?: EngineFactory;
}

/** Callbacks from a hub to its owner. */
export interface HubEvents {
  /**
   * Decides on the SETUP frame of an accepted connection. `'wait'` postpones the decision, while a login is checked.
   */
  onSetup(link: RsocketLink, setup: Setup): 'accept' | 'wait' | SetupRefusal;
  /** Handles a handshake request on a connection that is not up yet. */
  onHello(link: RsocketLink, stream: IncomingStream): StreamSink;
  /** A connection made progress with streams or bytes, so it may have become idle. */
  onProgress(): void;
  /** Called once per keep-alive period of a connection. */
  onTick(link: RsocketLink): void;
  onEnded(link: RsocketLink, reason: LinkEndReason): void;
}

/** Rejects a stream as not executed. */
export function refuse(incoming: IncomingStream, why: string): StreamSink {
  incoming.stream.fail(streamErrorCodes.rejected, textToBytes(why));
  return ignoringSink;
}
