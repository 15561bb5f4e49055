/** The dependencies of `LinkManager`. */
import { findAddress } from '../../base/address.ts';
import { after, type Clock } from '../../base/clock.ts';
import type { NodeId } from '../../base/ids.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import type { Random } from '../../base/random.ts';
import type { Connection, Connections, DialFailure } from '../../io/transport/connections.ts';
import type {
  ExchangeRequest,
  Link,
  LinkEndReason,
  LinkEvent,
  LinkPeer,
  Links,
  StreamAcceptor,
  StreamKind,
} from './api.ts';
import type { LinkEvidence, Member, MemberEvent, Membership } from '../membership/api.ts';
import type { Metrics } from '../../io/metrics/api.ts';
import type { UnreadBytes } from '../../io/transport/unread-bytes.ts';
import type { Secrets } from '../../base/secrets.ts';
import type { DialDeps, DialOutcome } from './dial.ts';
import { DirectLinks } from './direct-links.ts';
import { Exchanger } from './exchanger.ts';
import { type EpochMemory, type HelloDeps, type HelloRefusal, type Introduction } from './hello-dialer.ts';
import { StreamDrain } from './stream-drain.ts';
import { type HubEvents, LinkHub } from './link-hub.ts';
import type { EngineFactory } from './link-engine.ts';
import { type LinkErrorKind, LinkErrorLog } from './link-error-log.ts';
import type { LinkOptions } from './link-options.ts';
import { LinkWatch } from './link-watch.ts';
import { type DialTarget, PeerDialer } from './peer-dialer.ts';
import type { RsocketLink } from './rsocket-link.ts';
import { LinkAcceptor, type LinkAcceptorDeps } from './link-acceptor.ts';
import { judgeHello } from './tie-break.ts';
import type { GuessLimit } from '../access/guess-limit.ts';

export interface LinkManagerDeps extends Pick<LinkAcceptorDeps, 'createWebSocketDetector'> {
  /** This node; `address` is the one that others dial. */
  readonly self: Omit<Introduction, 'role'>;
  readonly clock: Clock;
  readonly random: Random;
  readonly secrets: Secrets;
  readonly connections: Connections;
  readonly membership: Membership;
  /** Limits how often a wrong key or password may be tried. */
  readonly guesses: GuessLimit;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly unread?: UnreadBytes | undefined;
  /** Creates an alternative to the built-in RSocket engine, such as `rsocketJsEngines`. */
  readonly createEngine?: EngineFactory;
}

/**
 * Implements `Links` for a member of the cluster, keeping one link (an RSocket connection) to every other member. The
 * owner listens for connections and passes each to `accept`. A connection becomes a link after a handshake, in which
 * the dialer's hello states its name and its epoch, a number that is higher for each later run of a node.
 * `docs/internals/links.md` describes the protocol.
 *
 * It follows the membership: each alive or suspect member has a `PeerDialer`, which redials while there is no link.
 * Incoming connections go through `LinkAcceptor`, and `LinkWatch` routes silent links through a relay, which is a third
 * member. In return, what the links observe (data, resets, refused dials) is reported to the membership as evidence.
 *
 * Invariants:
 * - Each peer name has at most one current link. Either side may dial, and both resolve duplicates by the same rule,
 *   the tie-break (`judgeHello`).
 * - A link belongs to one epoch of each side. When this node's epoch changes, it replaces all links to members.
 * - A replaced link to the same epoch may finish its calls. One to an older epoch is closed immediately.
 * - After `withdraw`, no link is installed and incoming streams are rejected.
 */
export class LinkManager implements Links {
  /**
   * This node. Its epoch rises while it runs if a peer remembers a higher one for its name, for example after the clock
   * was set back.
   */
  readonly self: Introduction;
  /** Dials private connections that belong to one module, beside the shared links. */
  readonly direct: DirectLinks;
  /** Detects silent links, and routes them through a relay. */
  readonly watch: LinkWatch;
  /** Logs link errors that an operator must fix. */
  readonly errorLog: LinkErrorLog;
  readonly #deps: LinkManagerDeps;
  readonly #options: LinkOptions;
  readonly #hub: LinkHub;
  readonly #hello: HelloDeps;
  readonly #dialDeps: DialDeps;
  /** Sends single requests, over a short-lived connection (an exchange) if there is no link. */
  readonly #exchanger: Exchanger;
  readonly #acceptor: LinkAcceptor;
  readonly #drain: StreamDrain;
  readonly #dialers = new Map<string, PeerDialer>();
  /**
   * Members whose last link ended with a *bare FIN*: a TCP close without the RSocket ERROR frame that a running node
   * sends first. The operating system closes connections this way when a process exits.
   */
  readonly #closedByFin = new Map<string, LinkPeer>();
  readonly #exitListeners = new Listeners<LinkPeer>();
  #unlisten: Unlisten | undefined;
  /** Connections with a smaller id are from before the last change of this node's epoch, and may have announced the old one. */
  #firstIdOfEpoch = 0;
  #epoch: number;
  /** True while there are more members than `linksMax`, so that the warning is logged once. */
  #isAboveLinksMax = false;
  #isLeaving = false;

  constructor(deps: LinkManagerDeps, options: LinkOptions) {
    const { name, epoch, address } = deps.self;
    this.#epoch = epoch;
    const readEpoch = (): number => this.#epoch;
    this.self = {
      name,
      address,
      role: 'peer',
      get epoch() {
        return readEpoch();
      },
    };
    this.#deps = deps;
    this.#options = options;
    this.#hub = new LinkHub({ ...deps, self: deps.self }, options, this.#createHubEvents());
    const { encrypt } = deps.connections;
    this.#hello = { self: this.self, secrets: deps.secrets, encrypt, options, epochs: this.#createEpochMemory() };
    this.#dialDeps = { hub: this.#hub, clock: deps.clock, connections: deps.connections, hello: this.#hello };
    this.watch = new LinkWatch({
      dial: this.#dialDeps,
      membership: deps.membership,
      logger: deps.logger,
      welcome: (link, peer, insists) => this.#onWelcome(link, peer, insists),
      onRouteChanged: (peer) => this.direct.redial(peer),
    });
    this.direct = new DirectLinks(this.#dialDeps, (peer) => this.watch.findRelay(peer));
    this.#exchanger = new Exchanger(this.#dialDeps, options);
    this.errorLog = new LinkErrorLog(deps.clock, deps.logger);
    this.#acceptor = new LinkAcceptor(
      { ...deps, hub: this.#hub, hello: this.#hello, errorLog: this.errorLog },
      {
        isLeaving: () => this.#isLeaving,
        isDialing: (peer) => this.#dialers.get(peer)?.isDialing ?? false,
        install: (link, peer) => this.#install(link, peer),
      },
    );
    this.#drain = new StreamDrain(deps.clock, (kinds) => this.#hub.streamCount(kinds) === 0);
  }

  /** Starts to dial the current members and those that join later. */
  start(): void {
    this.#unlisten = this.#deps.membership.listen((event) => this.#onMember(event));
    this.#reconcile();
  }

  /** Handles an incoming connection. */
  accept(connection: Connection): void {
    this.#acceptor.accept(connection);
  }

  /** Starts rejecting new connections, and incoming streams as not executed. Links stay up. */
  withdraw(): void {
    this.#isLeaving = true;
    this.watch.stop();
    for (const link of this.#hub.connections) link.engine.refuseRequests();
  }

  /** Resolves true when no stream of these kinds is open, false after `timeoutMs`. */
  drained(timeoutMs: number, kinds: readonly StreamKind[] = ['rpc', 'swim']): Promise<boolean> {
    return this.#drain.wait(timeoutMs, kinds);
  }

  /** Withdraws, waits up to `drainMs` for running calls, and closes every link as `left`. Idempotent. */
  async stop(drainMs: number): Promise<void> {
    this.withdraw();
    this.#unlisten?.();
    for (const dialer of this.#dialers.values()) dialer.stop();
    this.#dialers.clear();
    if (drainMs > 0) await this.drained(drainMs);
    this.#exchanger.stop();
    this.direct.stop();
    for (const link of this.#hub.connections) link.close(link.up ? 'left' : 'stopped');
    await this.#drain.waitForEnd(() => this.#hub.connections.size === 0);
  }

  /** Number of open streams of these kinds, over all connections. */
  streamCount(kinds: readonly StreamKind[]): number {
    return this.#hub.streamCount(kinds);
  }

  /**
   * Every connection of a client that has logged in with this account. `links` would miss short-lived connections for
   * one request, and replaced ones that still finish their calls.
   */
  connectionsOf(account: string): readonly RsocketLink[] {
    return [...this.#hub.connections].filter(({ peer }) => peer.account === account);
  }

  closeAccount(account: string): void {
    for (const link of this.connectionsOf(account)) link.close('closed');
  }

  /**
   * Returns, for each member with a link, the time since data last arrived. If all have been quiet for `pingAfterMs`,
   * also sends each a KEEPALIVE.
   */
  measureSilence(pingAfterMs: number): readonly number[] {
    const links = this.#deps.membership.members().flatMap(({ name }) => this.#hub.findLink(name) ?? []);
    if (links.every(({ quietMs }) => quietMs >= pingAfterMs)) for (const { engine } of links) engine.keepAlive();
    return links.map(({ quietMs }) => quietMs);
  }

  links(): readonly Link[] {
    return this.#hub.links();
  }

  findLink(name: string): Link | undefined {
    return this.#hub.findLink(name);
  }

  listen(listener: (event: LinkEvent) => void): Unlisten {
    return this.#hub.listen(listener);
  }

  /**
   * Calls the listener when a member's process has evidently exited: its link ended with a bare FIN, and its port then
   * refused a dial.
   */
  listenExit(listener: (peer: LinkPeer) => void): Unlisten {
    return this.#exitListeners.add(listener);
  }

  serve(kind: StreamKind, accept: StreamAcceptor): Unlisten {
    return this.#hub.serve(kind, accept);
  }

  exchange(request: ExchangeRequest, done: (response: Uint8Array | undefined) => void): void {
    this.#exchanger.exchange(request, done);
  }

  #createHubEvents(): HubEvents {
    return {
      onSetup: (link, setup) => this.#acceptor.onSetup(link, setup),
      onHello: (link, stream) => this.#acceptor.onHello(link, stream),
      onProgress: () => this.#drain.check(),
      onTick: (link) => {
        if (link.takeReceivedFlag()) this.#reportEvidence(link.peer, 'heard', link.quietMs);
      },
      onEnded: (link, reason) => this.#onEnded(link, reason),
    };
  }

  #createEpochMemory(): EpochMemory {
    const { membership } = this.#deps;
    return {
      // 0 means that no earlier epoch is reported, as for a node to which there is a link.
      findLast: (name) => (this.#hub.findLink(name) === undefined ? (membership.findLastEpoch?.(name) ?? 0) : 0),
      learn: (epoch) => {
        membership.learnOwnEpoch?.(epoch);
        this.#onOwnEpoch(membership.self.epoch);
      },
    };
  }

  // Links to members.

  #onMember(event: MemberEvent): void {
    const { member, kind } = event;
    const { clock } = this.#deps;
    if (member.name === this.self.name) this.#onOwnEpoch(member.epoch);
    if (kind === 'failed') this.#closeLinkUpToEpoch(member);
    // Do not close the link of a leaving member yet. The gossip that it has left can arrive before its last responses,
    // and it closes its links itself after those.
    if (kind === 'left') clock.setTimer(after(clock.now(), leftDrainMs), () => this.#closeLinkUpToEpoch(member));
    this.#reconcile();
  }

  /**
   * Replaces all links to members if this node's epoch has changed, because peers identify it by the epoch from the
   * handshake.
   */
  #onOwnEpoch(epoch: number): void {
    if (epoch === this.#epoch) return;
    this.#epoch = epoch;
    this.#firstIdOfEpoch = this.#hub.nextId;
    for (const link of this.#hub.links()) if (link.peer.role === 'peer') link.close('replaced');
  }

  /** Closes the link to a node, unless the link belongs to a later epoch. */
  #closeLinkUpToEpoch({ name, epoch }: NodeId): void {
    const link = this.#hub.findLink(name);
    if (link !== undefined && link.peer.epoch <= epoch) link.close('closed');
  }

  /** Dials each member without a link, and stops dialing nodes that are no longer members. */
  #reconcile(): void {
    if (this.#isLeaving) return;
    const { membership } = this.#deps;
    for (const [name, dialer] of this.#dialers) {
      const member = membership.findMember(name);
      if (member !== undefined && isPresent(member)) continue;
      dialer.stop();
      this.#dialers.delete(name);
      this.#closedByFin.delete(name);
    }
    let count = 0;
    for (const member of membership.members()) {
      if (member.name === this.self.name || !isPresent(member)) continue;
      count += 1;
      this.#ensureLink(member);
    }
    this.#checkSize(count);
    this.watch.watch(this.#dialers.keys());
  }

  #checkSize(members: number): void {
    const { linksMax } = this.#options;
    const isLarge = members > linksMax;
    if (isLarge && !this.#isAboveLinksMax) this.#deps.logger.warn(largeClusterMessage, { members, linksMax });
    this.#isAboveLinksMax = isLarge;
  }

  #ensureLink(member: Member): void {
    let dialer = this.#dialers.get(member.name);
    if (dialer === undefined) {
      const { self, clock, random } = { self: this.self, clock: this.#deps.clock, random: this.#deps.random };
      const onOutcome = (target: DialTarget, outcome: DialOutcome): void => this.#onDialed(target, outcome);
      const memberCount = (): number => this.#deps.membership.members().length;
      const deps = { self, clock, random, options: this.#options, dial: this.#dialDeps, memberCount, onOutcome };
      dialer = new PeerDialer(deps, member);
      this.#dialers.set(member.name, dialer);
    }
    dialer.retarget(member);
    const link = this.#hub.findLink(member.name);
    if (link === undefined || link.peer.epoch < member.epoch) dialer.dialWhenDue();
  }

  #onDialed(target: DialTarget, outcome: DialOutcome): void {
    const dialer = this.#dialers.get(target.name);
    if (outcome.kind === 'welcome') {
      this.#onWelcome(outcome.link, outcome.peer, false);
      dialer?.onLinked();
    } else if (outcome.kind === 'unreachable') {
      this.#hub.metrics.count('dial-failed');
      if (outcome.fault === 'refused') this.#onPortClosed(target);
      const { tlsReason: reason } = outcome;
      if (reason === undefined) this.#onUnreachable(target, outcome.fault);
      else this.errorLog.report('tls-failed', target.name, { address: target.address, reason });
    } else if (outcome.why !== 'duplicate') {
      this.#onRefused(target, outcome.why);
    }
    // A hello that was deferred until the end of this dial can be decided now.
    this.#acceptor.onDialEnded(target.name);
    if (this.#hub.findLink(target.name) === undefined && !this.#isLeaving) dialer?.dialWhenDue();
  }

  /** Handles a dial that the member's port refused. After a bare FIN, that proves that its process has exited. */
  #onPortClosed(target: DialTarget): void {
    const peer = this.#closedByFin.get(target.name);
    this.#closedByFin.delete(target.name);
    if (peer !== undefined) this.#exitListeners.tell(peer);
    this.#reportEvidence(target, 'refused');
    this.watch.onPortRefused(target.name);
  }

  /**
   * Reports a member that stays alive but cannot be dialed: it is behind a firewall, or has a wrong address. A crashed
   * member would have become `failed` by then.
   */
  #onUnreachable({ name, address }: Omit<DialTarget, 'epoch'>, failure: DialFailure | HelloRefusal): void {
    const isAlive = this.#deps.membership.findMember(name)?.status === 'alive';
    const failingMs = this.#dialers.get(name)?.failingMs ?? 0;
    if (isAlive && failingMs >= unreachableMs) this.errorLog.report('unreachable', name, { address, fault: failure });
  }

  #onRefused({ name, address }: DialTarget, why: HelloRefusal): void {
    const failure = refusalErrors[why];
    if (failure !== undefined) {
      this.errorLog.report(failure, name, { address });
      return;
    }
    this.#deps.logger.info('hello refused', { node: name, address, why });
    // `stale` means that the peer remembers a higher epoch for this node's name. A node whose clock was set back is
    // refused only once and then raises its epoch, so lasting refusals mean a duplicate name.
    const failingMs = this.#dialers.get(name)?.failingMs ?? 0;
    if (why === 'stale' && failingMs >= unreachableMs) this.errorLog.report('same-name', name, { address });
    if (why === 'no-node' || why === 'silent' || why === 'reset') this.#onUnreachable({ name, address }, why);
  }

  /**
   * Keeps or closes a connection that this node has dialed and the peer has accepted. With `insists`, it replaces a
   * link to the same epoch whichever name is smaller.
   */
  #onWelcome(link: RsocketLink, peer: LinkPeer, insists: boolean): void {
    const ownHello = { name: this.self.name, epoch: peer.epoch, insists };
    // Both ends must keep the same connection, so repeat the peer's decision, with the peer as the judge and this node
    // as the sender of the hello. The epoch is the exception: `judgeHello` compares it with what this node knows about
    // the peer, so it must be the peer's epoch.
    const verdict = judgeHello(peer, ownHello, this.#acceptor.describeLink(peer.name, false));
    if (verdict === 'duplicate' || verdict === 'stale') {
      link.close('replaced');
      return;
    }
    this.#install(link, peer);
  }

  /**
   * Makes a connection the link of its peer. An earlier link to the same epoch finishes its calls; one to an older
   * epoch is closed.
   */
  #install(link: RsocketLink, peer: LinkPeer): void {
    if (this.#isLeaving) {
      link.close('left');
      return;
    }
    if (peer.role === 'peer' && link.id < this.#firstIdOfEpoch) {
      link.close('replaced');
      return;
    }
    const old = this.#hub.findLink(peer.name);
    if (old !== undefined) this.#replace(old, peer.epoch);
    this.#closedByFin.delete(peer.name);
    this.#hub.bringUp(link, peer, true);
    // A membership without gossip learns from links alone that this peer is alive: report it now, not at the next
    // keep-alive.
    this.#reportEvidence(peer, 'heard');
    this.#dialers.get(peer.name)?.onLinked();
  }

  #replace(old: RsocketLink, epoch: number): void {
    const { clock } = this.#deps;
    this.#hub.retire(old);
    if (old.isEnded) return;
    if (old.peer.epoch < epoch) {
      old.close('replaced');
      return;
    }
    clock.setTimer(after(clock.now(), this.#options.replacedDrainMs), () => old.close('replaced'));
  }

  #onEnded(link: RsocketLink, reason: LinkEndReason): void {
    this.#acceptor.onEnded(link);
    this.#drain.check();
    const { peer } = link;
    if (peer.role !== 'peer' || peer.name === '') return;
    // Report a link that timed out as a reset, unless another has replaced it. With a fixed member list there is no
    // gossip, so this is the only way to learn that a machine has lost power or network.
    const isLost = reason === 'silent' && this.#hub.findLink(peer.name) === undefined;
    if (reason === 'reset' || isLost) this.#reportEvidence(peer, 'reset');
    else if (reason === 'closed' || reason === 'left') this.#reportEvidence(peer, 'closed');
    if (this.#hub.findLink(peer.name) !== undefined) return;
    if (this.#wasClosedByBareFin(link)) this.#closedByFin.set(peer.name, peer);
    this.#reconcile();
  }

  /**
   * True if the member's host closed the link with a bare FIN. A running node would send an ERROR frame or a reset. The
   * FIN of a relayed link comes from the relay, so it does not count.
   */
  #wasClosedByBareFin({ peer, end, connection }: RsocketLink): boolean {
    if (connection.wasClosedByPeer !== true || end !== undefined || !this.#dialers.has(peer.name)) return false;
    return !this.watch.isRelayed(peer.name) && findAddress(connection.remote)?.host === findAddress(peer.address)?.host;
  }

  /**
   * Reports an observation about a member to the failure detector; `heard` means that data arrived `agoMs` ago. An
   * empty name means that the handshake had not finished.
   */
  #reportEvidence(node: LinkPeer | DialTarget, kind: LinkEvidence['kind'], agoMs = 0): void {
    if (node.name === '' || ('role' in node && node.role !== 'peer')) return;
    this.#deps.membership.report({ node: { name: node.name, epoch: node.epoch }, address: node.address, kind, agoMs });
  }
}

/** True if a member should have a link. A suspect member should, because it may be healthy. */
function isPresent(member: Member): boolean {
  return member.status === 'alive' || member.status === 'suspect';
}

const largeClusterMessage =
  'this cluster has more members than linksMax; this node still links to each of them, which takes memory and time: raise linksMax if this number of nodes is intended';

/** The error to report for each refusal that persists until an operator changes something. */
const refusalErrors: Readonly<Partial<Record<HelloRefusal, LinkErrorKind>>> = {
  'wrong-key': 'wrong-key',
  'wrong-certificate': 'wrong-certificate',
  unauthorized: 'refused',
  'held-back': 'held-back',
  incompatible: 'wrong-version',
  'too-old': 'old-member',
  plain: 'plain-peer',
};

/** How long dials to a live member may fail before that is reported. */
const unreachableMs = 15_000;

/**
 * Time that a member that has left gets to close its link itself. After that it is assumed to have crashed while
 * leaving.
 */
const leftDrainMs = 2000;
