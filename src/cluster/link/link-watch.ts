import type { CancelTimer } from '../../base/clock.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { isNodeName } from '../../base/ids.ts';
import { nodeNameBytesMax } from '../../base/limits.ts';
import type { Logger } from '../../base/logger.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { onGrid } from '../../base/time/grid.ts';
import type { Member, Membership } from '../membership/api.ts';
import type { IncomingStream, Link, LinkPeer, StreamSink } from './api.ts';
import { Dial, type DialDeps } from './dial.ts';
import { refuse } from './link-hub.ts';
import { LinklessWatch } from './linkless-watch.ts';
import { ignoringSink } from './machine/ignoring-sink.ts';
import { dialThrough, Relay } from './relay.ts';
import type { RsocketLink } from './rsocket-link.ts';
import { winsTieBreak } from './tie-break.ts';

// Durations are counted in checks, one every `watchMs`, so a stall of this process counts as a single check.
/** Checks without data after which a link gets a KEEPALIVE. */
const pingChecks = 2;
/** Checks without data after which a link counts as silent, and a relay is tried. */
const silentChecks = 4;
/** Checks without data after which the silence is reported to the membership, because no relay has helped. */
const reportChecks = 5;
/** Additional checks that the node with the larger name waits, so that both rarely dial at the same time. */
const yieldChecks = 2;
/** Checks between attempts to return to the direct route, and between later attempts to find a relay. */
const retryChecks = 8;

export interface LinkWatchDeps {
  readonly dial: DialDeps;
  readonly membership: Membership;
  readonly logger: Logger;
  /**
   * Decides whether a connection whose handshake succeeded becomes the peer's link. Of two connections, the one that
   * the node with the smaller name dialed normally wins. With `insists`, the new one wins regardless of the names.
   */
  readonly welcome: (link: RsocketLink, peer: LinkPeer, insists: boolean) => void;
  /** Called when the route to a member has changed between direct and relayed. */
  readonly onRouteChanged: (name: string) => void;
}

/**
 * Called when the link to the member `name` goes through the relay `via`. The returned function is called when that has
 * ended.
 */
export type RelayedListener = (name: string, via: string) => () => void;

/** The state of the route to one member, which is either direct or through a relay. */
interface MemberRoute {
  link: RsocketLink | undefined;
  /** `link.receivedBytes` at the last check. */
  receivedBytes: number;
  /** Checks since data last arrived on the link, or since there has been no link. */
  quietChecks: number;
  /** Checks until the direct route is retried. */
  directLooks: number;
  /** True if the last test connection showed that this node can dial the member directly. */
  canDial: boolean;
  /** Name of the relay of the current link, or of the last link while there is none. Undefined for a direct route. */
  via: string | undefined;
  /** Withdraws the report that this route is relayed. The `RelayedListener` has returned it. */
  withdrawNotice: (() => void) | undefined;
  /** The dial in progress. There is at most one per member. */
  attempt: { readonly dial: Dial; readonly isDirect: boolean } | undefined;
  /** Round-robin counter that selects the next relay. */
  relayCounter: number;
}

/**
 * Maintains links between members that cannot reach each other but can both reach a third one (decision 49). That third
 * member is the relay: it forwards the bytes of their connection. `LinkManager` gives this class the members to watch,
 * and it checks their links every `watchMs`.
 *
 * A link that receives no data first gets a KEEPALIVE. If it stays silent, or if there is no link, the member is dialed
 * through a relay. If that does not help and other links work, the silence is reported to the membership. While a link
 * is relayed, the direct route is retried periodically. `LinklessWatch` handles the case that all links are silent.
 *
 * Invariants:
 * - A link is replaced only when the new one is up, and data on the old link aborts a relayed attempt. A member whose
 *   event loop was merely blocked therefore keeps its link.
 * - Only members with a healthy direct link are used as relays, so relays never chain.
 */
export class LinkWatch {
  readonly #deps: LinkWatchDeps;
  readonly #relay: Relay;
  readonly #allLinksDownWatch: LinklessWatch;
  readonly #routes = new Map<string, MemberRoute>();
  #listener: RelayedListener | undefined;
  #cancelChecks: CancelTimer | undefined;

  constructor(deps: LinkWatchDeps) {
    this.#deps = deps;
    this.#allLinksDownWatch = new LinklessWatch({
      ...deps,
      hasNewData: () => this.#anyHasNewData(),
      redial: () => this.#redialSilent(),
    });
    this.#relay = new Relay(deps.dial, (name) => (this.#isHealthy(name) ? this.#findMember(name)?.address : undefined));
    deps.dial.hub.serve('relay', (incoming) => this.#accept(incoming));
  }

  /** Sets the only listener. It is also called for links that are already relayed. */
  listen(listener: RelayedListener): void {
    this.#listener = listener;
  }

  /** Sets the members that should have a link. */
  watch(names: Iterable<string>): void {
    const expected = new Set(names);
    for (const [name, route] of this.#routes) {
      if (expected.has(name)) continue;
      route.attempt?.dial.cancel();
      route.withdrawNotice?.();
      this.#routes.delete(name);
    }
    for (const name of expected) if (!this.#routes.has(name)) this.#routes.set(name, createRoute());
    this.#scheduleChecks();
  }

  stop(): void {
    this.#allLinksDownWatch.end();
    this.watch([]);
    this.#cancelChecks?.();
  }

  /** The link to the relay through which this member is currently reached. */
  findRelay(name: string): Link | undefined {
    const via = this.#routes.get(name)?.via;
    return via === undefined ? undefined : this.#deps.dial.hub.findLink(via);
  }

  /** True if the current or last link to a member goes through a relay. */
  isRelayed(name: string): boolean {
    return this.#routes.get(name)?.via !== undefined;
  }

  /**
   * How long a KEEPALIVE to a member has been without a response. Returns 0 unless another member responds, because
   * this node itself may be the cause.
   */
  measureUnresponsiveMs(name: string): number {
    const route = this.#routes.get(name);
    if (
      route === undefined ||
      route.quietChecks <= pingChecks ||
      this.#hasNewData(name, route) ||
      !this.#hasHealthyLink
    ) {
      return 0;
    }
    return (route.quietChecks - pingChecks) * this.#deps.dial.hello.options.watchMs;
  }

  /**
   * Tries a relay immediately after a member's port has refused a dial. The cause may be a firewall between the two
   * nodes. With a fixed member list, such a member is declared failed within a second, which is before the periodic
   * checks would try a relay.
   */
  onPortRefused(name: string): void {
    const route = this.#routes.get(name);
    const { hub } = this.#deps.dial;
    // Only the node with the smaller name does this, so that the two do not dial at the same time.
    if (route === undefined || hub.findLink(name) !== undefined || !winsTieBreak(hub.self.name, name)) return;
    // There is no hurry for a member that has been unreachable for some time, or whose epoch is 0 because it has never
    // been reached.
    if (route.quietChecks >= silentChecks || (this.#findMember(name)?.epoch ?? 0) === 0) return;
    if (route.link !== undefined) this.#updateActivity(name, route);
    this.#tryRelay(name, route, 0);
  }

  get #hasHealthyLink(): boolean {
    return [...this.#routes.keys()].some((name) => this.#isHealthy(name));
  }

  /** True if periodic checks are needed. With a single other member there is no relay to use. */
  get #needsChecks(): boolean {
    if (this.#allLinksDownWatch.isInOutage) return true;
    return this.#routes.size >= 2 || [...this.#routes.values()].some(({ via }) => via !== undefined);
  }

  #scheduleChecks(): void {
    const { clock, hello } = this.#deps.dial;
    if (this.#cancelChecks !== undefined || !this.#needsChecks) return;
    // `onGrid` repeats the callback at multiples of the interval.
    this.#cancelChecks = onGrid(clock, hello.options.watchMs, () => {
      for (const [name, route] of this.#routes) this.#updateActivity(name, route);
      for (const [name, route] of this.#routes) this.#actOnActivity(name, route);
      this.#checkAllLinks();
      if (this.#needsChecks) return;
      this.#cancelChecks?.();
      this.#cancelChecks = undefined;
    });
  }

  #checkAllLinks(): void {
    let quietChecks = Infinity;
    for (const route of this.#routes.values()) quietChecks = Math.min(quietChecks, route.quietChecks);
    // With only two nodes, neither can determine which one is cut off.
    const isUnresponsive = this.#routes.size >= 2 && quietChecks > pingChecks;
    const members = isUnresponsive
      ? [...this.#routes.keys()].flatMap((name) => this.#findMember(name) ?? [])
      : undefined;
    this.#allLinksDownWatch.onCheck({
      hasReceivedData: quietChecks === 0,
      isSilent: quietChecks >= silentChecks,
      unresponsiveMembers: members,
    });
  }

  /** True if any link has received data since the last check. */
  #anyHasNewData(): boolean {
    return [...this.#routes].some(([name, route]) => this.#hasNewData(name, route));
  }

  #hasNewData(name: string, route: MemberRoute): boolean {
    const link = this.#deps.dial.hub.findLink(name);
    return link !== undefined && (link !== route.link || link.receivedBytes !== route.receivedBytes);
  }

  #updateActivity(name: string, route: MemberRoute): void {
    const link = this.#deps.dial.hub.findLink(name);
    if (link !== route.link) {
      // Losing a relayed link does not mean that the direct route works, so treat the route as silent right away.
      route.quietChecks = link === undefined && route.via !== undefined ? silentChecks - 1 : 0;
      if (link !== undefined) this.#setRoute(name, route, link, undefined);
      route.link = link;
    }
    const hasReceived = link !== undefined && link.receivedBytes !== route.receivedBytes;
    // The membership was told that this link is silent, so report now that data has arrived. The link's own keep-alive
    // timer would do so up to two seconds later.
    if (hasReceived && route.quietChecks >= reportChecks) this.#report(link.peer, 'heard');
    route.receivedBytes = link?.receivedBytes ?? 0;
    route.quietChecks = hasReceived ? 0 : route.quietChecks + 1;
    route.directLooks -= 1;
    if (route.quietChecks === pingChecks) link?.engine.keepAlive();
    this.#notifyListener(name, route);
  }

  #notifyListener(name: string, route: MemberRoute): void {
    if (route.link === undefined) {
      // Without a link, the member may be dead. A fixed member list never removes it, so the notice that it is relayed
      // would otherwise stay forever.
      route.withdrawNotice?.();
      route.withdrawNotice = undefined;
    } else if (route.via !== undefined) route.withdrawNotice ??= this.#listener?.(name, route.via);
  }

  #actOnActivity(name: string, route: MemberRoute): void {
    if (route.quietChecks >= reportChecks && route.link !== undefined) {
      this.#reportSilent(route.link.peer, route.quietChecks);
    }
    const waitChecks = winsTieBreak(this.#deps.dial.hub.self.name, name) ? 0 : yieldChecks;
    const overdueChecks = route.quietChecks - silentChecks - waitChecks;
    if (overdueChecks >= 0) this.#tryRelay(name, route, overdueChecks);
    else if (
      route.via !== undefined &&
      route.link !== undefined &&
      route.directLooks <= 0 &&
      route.attempt === undefined
    ) {
      if (waitChecks === 0 || route.canDial) this.#dial(name, route, undefined);
      else this.#testDirectRoute(name, route);
      Object.assign(route, { directLooks: retryChecks, canDial: false });
    }
  }

  /**
   * Dials a member through the next relay. `overdueChecks` counts the checks since a relay became due. After the first
   * `retryChecks`, attempts are `retryChecks` apart.
   */
  #tryRelay(name: string, route: MemberRoute, overdueChecks: number): void {
    if (route.attempt?.isDirect === false || (overdueChecks > retryChecks && overdueChecks % retryChecks !== 0)) return;
    const relays = this.#deps.dial.hub
      .links()
      .filter(({ peer }) => peer.name !== name && peer.role === 'peer' && this.#isHealthy(peer.name));
    route.relayCounter += 1;
    const relayLink = relays[route.relayCounter % relays.length];
    if (relayLink !== undefined) this.#dial(name, route, relayLink);
  }

  /**
   * Redials each silent link directly. TCP doubles the pause between retransmissions, so after a partition an old
   * connection can stay silent for as long as the partition lasted. If the network is up only for short periods, it can
   * miss all of them.
   */
  #redialSilent(): void {
    for (const [name, route] of this.#routes) {
      if (route.link !== undefined && this.#isSilent(name, route)) this.#dial(name, route, undefined);
    }
  }

  #isSilent(name: string, route: MemberRoute): boolean {
    return route.quietChecks >= silentChecks && !this.#hasNewData(name, route);
  }

  /**
   * Reports a silent link to the membership, which then suspects the member. This needs another working link, as
   * evidence that this node's own network is fine.
   *
   * Gossip alone is slow to detect two members that fail together. A node asks one of them to probe the other and gets
   * no response at all, so it assumes that it is unhealthy itself and lengthens its timeouts.
   */
  #reportSilent(peer: LinkPeer, quietChecks: number): void {
    // After two reports, continue only while the member is suspect. Otherwise it has refuted the suspicion by gossip,
    // and is alive. One report is not enough for a member that has lost all its links. Such a member stops responding
    // to gossip in order to be removed (see `LinklessWatch`), but only from the second datagram on, so it still refutes
    // the first suspicion.
    if (quietChecks > reportChecks + 1 && this.#findMember(peer.name)?.status !== 'suspect') return;
    if (this.#hasHealthyLink) this.#report(peer, 'silent');
  }

  #report({ name, epoch, address }: LinkPeer, kind: 'silent' | 'heard'): void {
    this.#deps.membership.report({ node: { name, epoch }, address, kind });
  }

  /**
   * Tests the direct route without replacing the link. If both nodes dialed a new link when the network recovers, their
   * dials would complete at the same moment, and each would close the other's. So the node with the smaller name dials,
   * and the other one only runs this test. If the test succeeds and the link is still relayed much later, the first
   * node evidently cannot dial, and the second one does.
   */
  #testDirectRoute(name: string, route: MemberRoute): void {
    const { dial: deps } = this.#deps;
    const dial = new Dial(deps, { purpose: 'exchange', insists: false, expectedName: name }, (outcome) => {
      route.attempt = undefined;
      if (outcome.kind !== 'welcome') return;
      outcome.link.close('closed');
      Object.assign(route, { directLooks: 2 * retryChecks, canDial: true });
    });
    route.attempt = { dial, isDirect: true };
    dial.start(this.#findMember(name)?.address ?? '', deps.hello.options.dialTimeoutMs);
  }

  /**
   * Dials a member to replace its link. With `relayLink`, the link to another member, that member relays the
   * connection. Otherwise it is direct.
   */
  #dial(name: string, route: MemberRoute, relayLink: Link | undefined): void {
    const member = this.#findMember(name);
    if (member === undefined) return;
    const { dial: directDeps, welcome } = this.#deps;
    const { link: oldLink, receivedBytes } = route;
    const isOldLinkCurrent = (): boolean => (directDeps.hub.findLink(name) ?? oldLink) === oldLink;
    let isWelcomed = false;
    // A relayed attempt is aborted if the old link receives data or is replaced meanwhile. This is checked before each
    // write, because the other side drops the old link as soon as it gets the last handshake message.
    const mayWrite = (): boolean =>
      isWelcomed || (isOldLinkCurrent() && (oldLink?.receivedBytes ?? 0) === receivedBytes);
    // If the member's event loop was only blocked, it responds on the old link and through the relay at the same time,
    // and the relayed response may arrive first. Delay that one, so that data on the old link can still abort the
    // attempt.
    const holdMs = oldLink === undefined ? 0 : directDeps.hello.options.watchMs / 2;
    const deps = relayLink === undefined ? directDeps : dialThrough(directDeps, relayLink, name, { holdMs, mayWrite });
    const dial = new Dial(deps, { purpose: 'link', insists: true, expectedName: name }, (outcome) => {
      route.attempt = undefined;
      if (outcome.kind !== 'welcome') return;
      const { link, peer } = outcome;
      isWelcomed = true;
      const isOldSilent = this.#isSilent(name, route);
      welcome(link, peer, isOldLinkCurrent());
      if (!link.up) return;
      if (isOldSilent) oldLink?.close('silent');
      this.#setRoute(name, route, link, relayLink?.peer.name);
      // Tell the peer which relay carries the new link.
      if (relayLink === undefined) return;
      const notice = { metadata: emptyBytes, data: textToBytes(relayLink.peer.name), credit: 0 };
      link.open({ kind: 'relay', interaction: 'fire-and-forget', ...notice }, ignoringSink);
    });
    route.attempt?.dial.cancel();
    route.attempt = { dial, isDirect: relayLink === undefined };
    dial.start(member.address, directDeps.hello.options.dialTimeoutMs);
  }

  /**
   * Accepts a `relay` stream. A channel requests that this node relay a connection. A fire-and-forget message names the
   * relay of the link that carries it.
   */
  #accept(incoming: IncomingStream): StreamSink {
    const { hub } = this.#deps.dial;
    const { name } = incoming.stream.link.peer;
    const [link, route] = [hub.findLink(name), this.#routes.get(name)];
    if (route === undefined || link !== incoming.stream.link || link.peer.role !== 'peer') {
      hub.metrics.count('relay-refused');
      return refuse(incoming, 'only members may use a relay');
    }
    if (incoming.interaction === 'channel') return this.#relay.accept(incoming);
    const data = incoming.payload.data();
    const via = data.length > nodeNameBytesMax ? '' : bytesToText(data);
    if (incoming.interaction !== 'fire-and-forget' || !isNodeName(via)) return refuse(incoming, 'malformed');
    this.#setRoute(name, route, link, via);
    return ignoringSink;
  }

  #setRoute(name: string, route: MemberRoute, link: RsocketLink, via: string | undefined): void {
    const { dial, logger, onRouteChanged } = this.#deps;
    const wasRelayed = route.via !== undefined;
    route.withdrawNotice?.();
    Object.assign(route, { ...createRoute(), link, via, attempt: route.attempt, relayCounter: route.relayCounter });
    if (via !== undefined) {
      dial.hub.metrics.count('relayed');
      logger.warn(relayedMessage, { node: name, via });
      // Close the connections on the silent route, or their streams would wait until their deadlines.
      for (const connection of dial.hub.connections) {
        if (connection !== link && connection.peer.name === name) connection.close('silent');
      }
      this.#scheduleChecks();
    } else if (wasRelayed) logger.info('the link is direct again', { node: name });
    if (via !== undefined || wasRelayed) onRouteChanged(name);
  }

  /** True if the link to a member is direct and has received data recently. */
  #isHealthy(name: string): boolean {
    const route = this.#routes.get(name);
    const isLinked = this.#deps.dial.hub.findLink(name)?.peer.role === 'peer';
    return isLinked && route !== undefined && route.via === undefined && route.quietChecks <= pingChecks;
  }

  #findMember(name: string): Member | undefined {
    return this.#deps.membership.findMember(name);
  }
}

function createRoute(): MemberRoute {
  return {
    link: undefined,
    via: undefined,
    withdrawNotice: undefined,
    attempt: undefined,
    receivedBytes: 0,
    quietChecks: 0,
    directLooks: retryChecks,
    canDial: false,
    relayCounter: 0,
  };
}

const relayedMessage =
  'a member cannot be reached directly, so its link goes through another member: check the network between the two';
