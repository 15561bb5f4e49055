import { after } from '../../base/clock.ts';
import type { Connection } from '../../io/transport/connections.ts';
import type { IncomingStream, LinkPeer, StreamSink } from './api.ts';
import type { Membership } from '../membership/api.ts';
import type { Setup, SetupRefusal } from './machine/setup.ts';
import { ForeignSetup } from './foreign-setup.ts';
import { HelloAcceptor, type AuthenticatedHello } from './hello-acceptor.ts';
import { type HelloConnection, type HelloDeps, isCertifiedAs } from './hello-dialer.ts';
import { guestNamePrefix } from './hello-message.ts';
import type { LinkErrorLog } from './link-error-log.ts';
import { type LinkHub, refuse } from './link-hub.ts';
import type { LinkOptions } from './link-options.ts';
import type { RsocketLink } from './rsocket-link.ts';
import { type HelloVerdict, judgeHello, type CurrentLinkState } from './tie-break.ts';
import {
  type UnauthenticatedDropReason,
  UnauthenticatedLimit,
  type UnauthenticatedLimitDeps,
} from '../../io/transport/unauthenticated-limit.ts';
import type { createWebSocketDetector } from '../../io/transport/websocket-detector.ts';
import type { GuessLimit } from '../access/guess-limit.ts';

export interface LinkAcceptorDeps extends UnauthenticatedLimitDeps {
  readonly membership: Membership;
  readonly hub: LinkHub;
  readonly hello: HelloDeps;
  /** Logs link errors that an operator must fix. */
  readonly errorLog: LinkErrorLog;
  /** Rate-limits wrong keys and passwords. */
  readonly guesses: GuessLimit;
  /** Without it, RSocket clients must use TCP. */
  readonly createWebSocketDetector?: typeof createWebSocketDetector | undefined;
}

/** The owner of the links. */
export interface LinkAcceptorOwner {
  /** True if this node is stopping. */
  isLeaving(): boolean;
  /** True if this node is dialing the node of that name. */
  isDialing(name: string): boolean;
  /** Makes a connection the link of its peer. */
  install(link: RsocketLink, peer: LinkPeer): void;
}

/**
 * Decides which incoming connections on a node's cluster port become *links*, the authenticated RSocket connections
 * that carry calls and events. They come from members, from *guests* (scalebus programs that are not members), and from
 * other RSocket clients, which have the role `stock`. An *exchange* is an additional connection that does not become
 * the regular link of its peer.
 *
 * Members and guests authenticate in a handshake, the *hello*, and RSocket clients with their SETUP frame. Until then,
 * a connection counts against the limit of unauthenticated clients. When two members dial each other, `judgeHello`
 * decides which connection stays.
 */
export class LinkAcceptor {
  readonly #deps: LinkAcceptorDeps;
  readonly #options: LinkOptions;
  readonly #owner: LinkAcceptorOwner;
  readonly #foreignSetup: ForeignSetup;
  /** Lets a connection use WebSocket. Only a node that accepts RSocket clients has it. */
  readonly #detectWebSocket: ((connection: Connection) => Connection) | undefined;
  readonly #pendingHellos = new Map<RsocketLink, HelloAcceptor>();
  readonly #unauthenticatedLimit: UnauthenticatedLimit;
  /** For each peer whose hello `#deferHello` has deferred, the function that decides it. */
  readonly #deferredHellos = new Map<string, () => void>();

  constructor(deps: LinkAcceptorDeps, owner: LinkAcceptorOwner) {
    this.#deps = deps;
    this.#options = deps.hello.options;
    this.#owner = owner;
    const { pendingHellosMax: connectionsMax, helloTimeoutMs: timeoutMs } = this.#options;
    this.#unauthenticatedLimit = new UnauthenticatedLimit(deps, { port: 'cluster', connectionsMax, timeoutMs });
    const { logIn, authenticate, helloBytesMax: unauthenticatedBytesMax } = this.#options;
    // The hook `authenticate` may trust an address or a certificate, which a browser lends to every page that it shows.
    const detection = { unauthenticatedBytesMax, allowsBrowsers: logIn !== undefined };
    this.#detectWebSocket =
      (logIn ?? authenticate) === undefined ? undefined : deps.createWebSocketDetector?.(deps, detection);
    this.#foreignSetup = new ForeignSetup(this.#options, deps.guesses, {
      findRefusal: (name) => {
        if (this.#isNameTaken(name, 'stock')) return 'the name is taken';
        return this.#isAtGuestLimit() ? 'too many clients are connected' : undefined;
      },
      bringUp: (link, peer) => this.#bringUp(link, peer, true),
      onRefused: () => deps.hub.metrics.count('refused-stock'),
    });
  }

  accept(connection: Connection): void {
    const { hub, hello, guesses, errorLog } = this.#deps;
    const { remote } = connection;
    const drop = (why: UnauthenticatedDropReason): void => {
      hub.metrics.count(why === 'late' ? 'hello-timeout' : 'refused-full');
      current.link.close('silent');
    };
    // At the limit, `makeSpace` may drop another unauthenticated connection in favour of this one.
    const hasCapacity = !this.#owner.isLeaving() && (!this.#isFull() || this.#unauthenticatedLimit.makeSpace(remote));
    const unauthenticated = hasCapacity ? this.#unauthenticatedLimit.enter({ remote, drop }) : undefined;
    if (unauthenticated === undefined) {
      hub.metrics.count('refused-full');
      connection.destroy();
      return;
    }
    hub.metrics.count('accepted');
    const current = {
      link: hub.create(this.#detectWebSocket?.(connection) ?? connection, false),
      encrypt: (encrypt, psk) => {
        // The successor takes over the entry, so the end of the plain link must not release it.
        current.link.unauthenticatedEntry = undefined;
        current.link = hub.encrypt(current.link, encrypt, psk);
        unauthenticated.restartTimeout(this.#options.helloTimeoutMs);
        awaitHello();
      },
    } satisfies HelloConnection;
    const helloDeps = { ...hello, guesses, errorLog, remote, connection: current };
    const acceptor = new HelloAcceptor(helloDeps, (proved) => this.#onAuthenticated(current.link, proved));
    const awaitHello = (): void => {
      current.link.unauthenticatedEntry = unauthenticated;
      this.#pendingHellos.set(current.link, acceptor);
    };
    awaitHello();
  }

  onSetup(link: RsocketLink, setup: Setup): 'accept' | 'wait' | SetupRefusal {
    return this.#foreignSetup.onSetup(link, setup);
  }

  onHello(link: RsocketLink, stream: IncomingStream): StreamSink {
    return this.#pendingHellos.get(link)?.onRequest(stream) ?? refuse(stream, 'hello is for acceptors');
  }

  /** Decides a hello that was deferred until this node's own dial to that peer ended. */
  onDialEnded(name: string): void {
    this.#deferredHellos.get(name)?.();
  }

  /** Releases the state of a connection that has ended. */
  onEnded(link: RsocketLink): void {
    this.#endHello(link);
    this.#foreignSetup.onEnded(link);
  }

  #endHello(link: RsocketLink): void {
    link.unauthenticatedEntry?.leave();
    link.unauthenticatedEntry = undefined;
    this.#pendingHellos.delete(link);
  }

  /** Collects the state of the existing link to a node, for `judgeHello`. */
  describeLink(name: string, isDialing: boolean): CurrentLinkState {
    const linkEpoch = this.#deps.hub.findLink(name)?.peer.epoch;
    return { linkEpoch, knownEpoch: this.#deps.membership.findMember(name)?.epoch, isDialing };
  }

  #onAuthenticated(link: RsocketLink, hello: AuthenticatedHello): void {
    const { message, peer } = hello;
    const { errorLog } = this.#deps;
    // With TLS, a peer's certificate must contain its name. A guest without an account is exempt, because its name is
    // random. For it, the issuer check that TLS has already made is enough.
    const isAnonymous = message.role === 'guest' && peer.account === undefined && peer.name.startsWith(guestNamePrefix);
    // An *edge* is a node or cluster at another site that connects with an account. Its link may be named
    // `account/node`, and all its nodes may share the certificate of their account.
    const names = [peer.name, peer.account ?? peer.name];
    if (!isAnonymous && !names.some((name) => isCertifiedAs(link, name, this.#options))) {
      errorLog.report('wrong-certificate', peer.name, { certificate: link.connection.certificate?.names });
      hello.refuse('unauthorized');
    } else if (message.name === this.#deps.hello.self.name) {
      hello.refuse('name-taken');
    } else if (this.#owner.isLeaving()) {
      hello.refuse('leaving');
    } else if (message.purpose === 'exchange') {
      hello.welcome();
      this.#bringUp(link, peer, false);
    } else if (message.role === 'guest') {
      this.#onGuest(link, hello);
    } else {
      this.#decideHello(link, hello);
    }
  }

  #onGuest(link: RsocketLink, hello: AuthenticatedHello): void {
    if (this.#isNameTaken(hello.peer.name, 'guest')) {
      hello.refuse('name-taken');
    } else if (this.#isAtGuestLimit()) {
      hello.refuse('full');
    } else {
      hello.welcome();
      // A guest normally has no listening address, so use its remote address for the log and the audit log.
      this.#bringUp(link, { ...hello.peer, address: hello.peer.address || link.connection.remote }, true);
    }
  }

  #decideHello(link: RsocketLink, hello: AuthenticatedHello): void {
    const { peer, message } = hello;
    const { self, epochs } = this.#deps.hello;
    // An *epoch* comes from the clock, and must be higher with each start of a node. If the peer remembers a higher one
    // for this node's name, this node's clock was set back. Adopt a higher epoch and refuse the hello, so that the peer
    // dials again and sees the new one.
    if (epochs !== undefined && message.lastEpoch > self.epoch) {
      epochs.learn(message.lastEpoch);
      hello.refuse('stale');
      return;
    }
    const currentLink = this.describeLink(peer.name, this.#owner.isDialing(peer.name));
    const verdict: HelloVerdict = judgeHello(self, message, currentLink);
    switch (verdict) {
      case 'hold':
        this.#deferHello(link, hello);
        return;
      case 'duplicate':
      case 'stale':
        hello.refuse(verdict);
        return;
      case 'take':
      case 'replace':
        hello.welcome();
        this.#bringUp(link, peer, true);
    }
  }

  /**
   * Handles the verdict `hold`, given when both nodes dial each other. Defers the decision until this node's own dial
   * ends, but for at most half of the other side's handshake timeout.
   */
  #deferHello(link: RsocketLink, hello: AuthenticatedHello): void {
    const { clock } = this.#deps;
    const { name } = hello.peer;
    let isDecided = false;
    const decide = (): void => {
      if (isDecided) return;
      isDecided = true;
      cancelTimer();
      if (this.#deferredHellos.get(name) === decide) this.#deferredHellos.delete(name);
      if (link.isEnded) return;
      const verdict = judgeHello(this.#deps.hello.self, hello.message, this.describeLink(name, false));
      if (verdict === 'take' || verdict === 'replace') {
        hello.welcome();
        this.#bringUp(link, hello.peer, true);
      } else {
        hello.refuse(verdict === 'stale' ? 'stale' : 'duplicate');
      }
    };
    const cancelTimer = clock.setTimer(after(clock.now(), this.#options.helloTimeoutMs / 2), decide);
    this.#deferredHellos.get(name)?.();
    this.#deferredHellos.set(name, decide);
  }

  /**
   * Completes the handshake. With `isRegularLink`, the connection becomes the link of its peer, which an exchange does
   * not.
   */
  #bringUp(link: RsocketLink, peer: LinkPeer, isRegularLink: boolean): void {
    this.#endHello(link);
    if (isRegularLink) this.#owner.install(link, peer);
    else this.#deps.hub.bringUp(link, peer, false);
  }

  /** True if a guest or RSocket client may not use a name, because a member or a link of another role has it. */
  #isNameTaken(name: string, role: 'guest' | 'stock'): boolean {
    const { hub, membership, hello } = this.#deps;
    const existingLink = hub.findLink(name);
    const isMember = name === hello.self.name || membership.findMember(name) !== undefined;
    return isMember || (existingLink !== undefined && existingLink.peer.role !== role);
  }

  #isAtGuestLimit(): boolean {
    const { hub, hello, errorLog } = this.#deps;
    const guests = hub.links().filter(({ peer }) => peer.role !== 'peer').length;
    if (guests < this.#options.acceptedMax) return false;
    errorLog.report('guests-full', hello.self.name, { guests });
    return true;
  }

  /**
   * True if no more connections fit. The limit leaves room for every member and for pending handshakes, however many
   * guests are connected.
   */
  #isFull(): boolean {
    const { hub, membership } = this.#deps;
    const guestsMax = this.#options.acceptedMax + this.#options.pendingHellosMax;
    const { size } = hub.connections;
    // The first comparison only avoids building the member list for each connection.
    return size >= guestsMax && size >= guestsMax + membership.members().length;
  }
}
