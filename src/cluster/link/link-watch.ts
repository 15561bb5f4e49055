import type { CancelTimer } from '../../base/clock.js';
import { emptyBytes } from '../../base/bytes.js';
import { isNodeName } from '../../base/ids.js';
import { nodeNameBytesMax } from '../../base/limits.js';
import type { Logger } from '../../base/logger.js';
import { bytesToText, textToBytes } from '../../base/text.js';
import { onGrid } from '../../base/time/grid.js';
import type { Member, Membership } from '../membership/api.js';
import type { IncomingStream, Link, LinkPeer, StreamSink } from './api.js';
import { Dial, type DialDeps } from './dial.js';
import { refuse } from './link-hub.js';
import { LinklessWatch } from './linkless-watch.js';
import { ignoringSink } from './machine/ignoring-sink.js';
import { dialThrough, Relay, relayCapability } from './relay.js';
import type { RsocketLink } from './rsocket-link.js';
import { isWinner } from './tie-break.js';

// Times are counted in looks, so a time in which this process was blocked counts as one look.
/** A link that was quiet for this long gets a KEEPALIVE. */
const pingLooks = 2;
/** After this time a link is silent. */
const silentLooks = 4;
/** After this time no relay has helped, and the membership is told. */
const reportLooks = 5;
/** The larger name of a pair waits this much longer, so that the two rarely dial at the same time. */
const yieldLooks = 2;
/** Time between two attempts to go back to the direct way, and between late attempts to find a relay. */
const retryLooks = 8;

/** What a `LinkWatch` needs. */
export interface LinkWatchDeps {
  readonly dial: DialDeps;
  readonly membership: Membership;
  readonly logger: Logger;
  /** Decides on a connection that was welcomed. `insists`: it replaces the present link whichever name is smaller. */
  readonly welcome: (link: RsocketLink, peer: LinkPeer, insists: boolean) => void;
  /** The way to this member has changed between direct and relayed. */
  readonly wayChanged: (name: string) => void;
}

/** Hears that the link to a member is relayed. The returned function is called when that has ended. */
export type RelayedListener = (name: string, via: string) => () => void;

/** What is known about the way to one member. */
interface Way {
  link: RsocketLink | undefined;
  receivedBytes: number;
  /** Looks since the link was heard, or since there is none. */
  quietLooks: number;
  /** Looks until the direct way is retried. */
  directLooks: number;
  /** The last trial has shown that this node can dial the member. */
  canDial: boolean;
  /** The relay of the present link, or of the last one while there is none. */
  via: string | undefined;
  clear: (() => void) | undefined;
  attempt: { readonly dial: Dial; readonly isDirect: boolean } | undefined;
  /** Chooses the next relay. */
  turn: number;
}

/**
 * Keeps the links between members that cannot reach each other, but reach a third one. It notices a silent or missing link, dials the
 * member through a relay, and goes back to the direct way when that works again. A link is replaced only when the new one is up, so a
 * member that is merely blocked keeps its links.
 */
export class LinkWatch {
  readonly #deps: LinkWatchDeps;
  readonly #relay: Relay;
  readonly #linkless: LinklessWatch;
  readonly #ways = new Map<string, Way>();
  #listener: RelayedListener | undefined;
  #cancelLook: CancelTimer | undefined;

  constructor(deps: LinkWatchDeps) {
    this.#deps = deps;
    this.#linkless = new LinklessWatch({
      ...deps,
      hasUpdates: () => this.#hasUpdates(),
      redial: () => this.#redialSilent(),
    });
    this.#relay = new Relay(deps.dial, (name) => (this.#isSound(name) ? this.#findMember(name)?.address : undefined));
    if (this.#isOn) deps.dial.hub.serve('relay', (incoming) => this.#accept(incoming));
  }

  /** Sets the one listener. It also hears of links that are relayed already. */
  listen(listener: RelayedListener): void {
    this.#listener = listener;
  }

  /** Sets the members that should have a link. */
  watch(names: Iterable<string>): void {
    if (!this.#isOn) return;
    const wanted = new Set(names);
    for (const [name, way] of this.#ways) {
      if (wanted.has(name)) continue;
      way.attempt?.dial.cancel();
      way.clear?.();
      this.#ways.delete(name);
    }
    for (const name of wanted) if (!this.#ways.has(name)) this.#ways.set(name, createWay());
    this.#lookLater();
  }

  stop(): void {
    this.#linkless.end();
    this.watch([]);
    this.#cancelLook?.();
  }

  /** The link to the relay through which this member is reached at present. */
  findRelay(name: string): Link | undefined {
    const via = this.#ways.get(name)?.via;
    return via === undefined ? undefined : this.#deps.dial.hub.findLink(via);
  }

  /** Says whether the present or last link to a member goes through a relay. */
  isRelayed(name: string): boolean {
    return this.#ways.get(name)?.via !== undefined;
  }

  /** How long a member has owed the answer to a KEEPALIVE. It is 0 unless another member answers, because this node may be at fault. */
  measureUnansweredMs(name: string): number {
    const way = this.#ways.get(name);
    if (way === undefined || way.quietLooks <= pingLooks || this.#hasUpdate(name, way) || !this.#hasSoundLink) return 0;
    return (way.quietLooks - pingLooks) * this.#deps.dial.hello.options.watchMs;
  }

  /** The port of a member has refused a dial. A fixed list takes that for its end within a second, but it may be a firewall. */
  refused(name: string): void {
    const way = this.#ways.get(name);
    const { hub } = this.#deps.dial;
    if (way === undefined || hub.findLink(name) !== undefined || !isWinner(hub.self.name, name)) return;
    // A member that has been away for some time is not worth the hurry.
    if (way.quietLooks >= silentLooks || (this.#findMember(name)?.epoch ?? 0) === 0) return;
    if (way.link !== undefined) this.#measure(name, way);
    this.#findRelayedWay(name, way, 0);
  }

  get #isOn(): boolean {
    return this.#deps.dial.hello.options.capabilities.includes(relayCapability);
  }

  get #hasSoundLink(): boolean {
    return [...this.#ways.keys()].some((name) => this.#isSound(name));
  }

  get #isNeeded(): boolean {
    if (this.#linkless.isAbsent) return true;
    return this.#ways.size >= 2 || [...this.#ways.values()].some(({ via }) => via !== undefined);
  }

  #lookLater(): void {
    const { clock, hello } = this.#deps.dial;
    if (this.#cancelLook !== undefined || !this.#isNeeded) return;
    this.#cancelLook = onGrid(clock, hello.options.watchMs, () => {
      for (const [name, way] of this.#ways) this.#measure(name, way);
      for (const [name, way] of this.#ways) this.#decide(name, way);
      this.#lookAtAll();
      if (this.#isNeeded) return;
      this.#cancelLook?.();
      this.#cancelLook = undefined;
    });
  }

  #lookAtAll(): void {
    let quietLooks = Infinity;
    for (const way of this.#ways.values()) quietLooks = Math.min(quietLooks, way.quietLooks);
    // Of two nodes, neither can tell which one is at fault.
    const isUnanswered = this.#ways.size >= 2 && quietLooks > pingLooks;
    const members = isUnanswered ? [...this.#ways.keys()].flatMap((name) => this.#findMember(name) ?? []) : undefined;
    this.#linkless.look({ isHeard: quietLooks === 0, isSilent: quietLooks >= silentLooks, unanswering: members });
  }

  /** Says whether a link has brought a byte since the last look. */
  #hasUpdates(): boolean {
    return [...this.#ways].some(([name, way]) => this.#hasUpdate(name, way));
  }

  #hasUpdate(name: string, way: Way): boolean {
    const link = this.#deps.dial.hub.findLink(name);
    return link !== undefined && (link !== way.link || link.receivedBytes !== way.receivedBytes);
  }

  #measure(name: string, way: Way): void {
    const link = this.#deps.dial.hub.findLink(name);
    if (link !== way.link) {
      // A relay that has gone says nothing good about the direct way.
      way.quietLooks = link === undefined && way.via !== undefined ? silentLooks - 1 : 0;
      if (link !== undefined) this.#setWay(name, way, link, undefined);
      way.link = link;
    }
    const isHeard = link !== undefined && link.receivedBytes !== way.receivedBytes;
    // The link itself would say that up to two seconds later.
    if (isHeard && way.quietLooks >= reportLooks) this.#report(link.peer, 'heard');
    way.receivedBytes = link?.receivedBytes ?? 0;
    way.quietLooks = isHeard ? 0 : way.quietLooks + 1;
    way.directLooks -= 1;
    if (way.quietLooks === pingLooks) link?.engine.keepAlive();
    this.#tellListener(name, way);
  }

  #tellListener(name: string, way: Way): void {
    if (way.link === undefined) {
      // The member may be dead, and one of a fixed list is watched for ever.
      way.clear?.();
      way.clear = undefined;
    } else if (way.via !== undefined) way.clear ??= this.#listener?.(name, way.via);
  }

  #decide(name: string, way: Way): void {
    if (way.quietLooks >= reportLooks && way.link !== undefined) this.#reportSilent(way.link.peer, way.quietLooks);
    const waitLooks = isWinner(this.#deps.dial.hub.self.name, name) ? 0 : yieldLooks;
    const lateLooks = way.quietLooks - silentLooks - waitLooks;
    if (lateLooks >= 0) this.#findRelayedWay(name, way, lateLooks);
    else if (way.via !== undefined && way.link !== undefined && way.directLooks <= 0 && way.attempt === undefined) {
      if (waitLooks === 0 || way.canDial) this.#dial(name, way, undefined);
      else this.#tryDirect(name, way);
      Object.assign(way, { directLooks: retryLooks, canDial: false });
    }
  }

  #findRelayedWay(name: string, way: Way, lateLooks: number): void {
    if (way.attempt?.isDirect === false || (lateLooks > retryLooks && lateLooks % retryLooks !== 0)) return;
    const relays = this.#deps.dial.hub
      .links()
      .filter(({ peer }) => peer.name !== name && peer.capabilities.has(relayCapability) && this.#isSound(peer.name));
    way.turn += 1;
    const via = relays[way.turn % relays.length];
    if (via !== undefined) this.#dial(name, way, via);
  }

  /** TCP backs off, so after a partition an old connection can stay silent for as long again, and miss each good time of a network that flaps. */
  #redialSilent(): void {
    for (const [name, way] of this.#ways) {
      if (way.link !== undefined && this.#isSilent(name, way)) this.#dial(name, way, undefined);
    }
  }

  #isSilent(name: string, way: Way): boolean {
    return way.quietLooks >= silentLooks && !this.#hasUpdate(name, way);
  }

  /** Probes are slow when two members fail together: each is asked to help with the other, and the prober then doubts itself. */
  #reportSilent(peer: LinkPeer, quietLooks: number): void {
    // A member that has objected is accused only once more. One without any link objects the first time, because it drops gossip only from the second datagram on.
    if (quietLooks > reportLooks + 1 && this.#findMember(peer.name)?.status !== 'suspect') return;
    if (this.#hasSoundLink) this.#report(peer, 'silent');
  }

  #report({ name, epoch, address }: LinkPeer, kind: 'silent' | 'heard'): void {
    this.#deps.membership.report({ node: { name, epoch }, address, kind });
  }

  /**
   * Dials of both sides end at the same moment when the network is back, and each would close the link of the other. So the larger name
   * only tries the way, and replaces the link if the smaller one has not done so much later.
   */
  #tryDirect(name: string, way: Way): void {
    const { dial: deps } = this.#deps;
    const dial = new Dial(deps, { purpose: 'exchange', insists: false, wanted: name }, (outcome) => {
      way.attempt = undefined;
      if (outcome.kind !== 'welcome') return;
      outcome.link.close('closed');
      Object.assign(way, { directLooks: 2 * retryLooks, canDial: true });
    });
    way.attempt = { dial, isDirect: true };
    dial.start(this.#findMember(name)?.address ?? '', deps.hello.options.dialTimeoutMs);
  }

  #dial(name: string, way: Way, via: Link | undefined): void {
    const member = this.#findMember(name);
    if (member === undefined) return;
    const { dial: direct, welcome } = this.#deps;
    const { link: old, receivedBytes } = way;
    const isUnchanged = (): boolean => (direct.hub.findLink(name) ?? old) === old;
    let isWelcomed = false;
    // The other side replaces its link when it gets the proof. Up to that write, a sign of life on the old link ends the attempt.
    const mayWrite = (): boolean => isWelcomed || (isUnchanged() && (old?.receivedBytes ?? 0) === receivedBytes);
    // A member that was only blocked answers on both ways at once, and the relayed answer may be the first.
    const holdMs = old === undefined ? 0 : direct.hello.options.watchMs / 2;
    const deps = via === undefined ? direct : dialThrough(direct, via, name, { holdMs, mayWrite });
    const dial = new Dial(deps, { purpose: 'link', insists: true, wanted: name }, (outcome) => {
      way.attempt = undefined;
      if (outcome.kind !== 'welcome') return;
      const { link, peer } = outcome;
      isWelcomed = true;
      const isOldSilent = this.#isSilent(name, way);
      welcome(link, peer, isUnchanged());
      if (!link.up) return;
      if (isOldSilent) old?.close('silent');
      this.#setWay(name, way, link, via?.peer.name);
      if (via === undefined || !peer.capabilities.has(relayCapability)) return;
      const notice = { metadata: emptyBytes, data: textToBytes(via.peer.name), credit: 0 };
      link.open({ kind: 'relay', interaction: 'fire-and-forget', ...notice }, ignoringSink);
    });
    way.attempt?.dial.cancel();
    way.attempt = { dial, isDirect: via === undefined };
    dial.start(member.address, direct.hello.options.dialTimeoutMs);
  }

  /** A channel asks this node to relay. A single message says through which member the link that carries it goes. */
  #accept(incoming: IncomingStream): StreamSink {
    const { hub } = this.#deps.dial;
    const { name } = incoming.stream.link.peer;
    const [link, way] = [hub.findLink(name), this.#ways.get(name)];
    if (way === undefined || link !== incoming.stream.link || link.peer.role !== 'peer') {
      hub.metrics.count('relay-refused');
      return refuse(incoming, 'only members may use a relay');
    }
    if (incoming.interaction === 'channel') return this.#relay.accept(incoming);
    const data = incoming.payload.data();
    const via = data.length > nodeNameBytesMax ? '' : bytesToText(data);
    if (incoming.interaction !== 'fire-and-forget' || !isNodeName(via)) return refuse(incoming, 'malformed');
    this.#setWay(name, way, link, via);
    return ignoringSink;
  }

  #setWay(name: string, way: Way, link: RsocketLink, via: string | undefined): void {
    const { dial, logger, wayChanged } = this.#deps;
    const wasRelayed = way.via !== undefined;
    way.clear?.();
    Object.assign(way, { ...createWay(), link, via, attempt: way.attempt, turn: way.turn });
    if (via !== undefined) {
      dial.hub.metrics.count('relayed');
      logger.warn(relayedText, { node: name, via });
      // What waits on the silent way would wait until its deadline.
      for (const one of dial.hub.connections) if (one !== link && one.peer.name === name) one.close('silent');
      this.#lookLater();
    } else if (wasRelayed) logger.info('the link is direct again', { node: name });
    if (via !== undefined || wasRelayed) wayChanged(name);
  }

  /** Says whether the link to a member is direct, and has answered lately. */
  #isSound(name: string): boolean {
    const way = this.#ways.get(name);
    const isLinked = this.#deps.dial.hub.findLink(name)?.peer.role === 'peer';
    return isLinked && way !== undefined && way.via === undefined && way.quietLooks <= pingLooks;
  }

  #findMember(name: string): Member | undefined {
    return this.#deps.membership.findMember(name);
  }
}

function createWay(): Way {
  return {
    link: undefined,
    via: undefined,
    clear: undefined,
    attempt: undefined,
    receivedBytes: 0,
    quietLooks: 0,
    directLooks: retryLooks,
    canDial: false,
    turn: 0,
  };
}

const relayedText =
  'a member cannot be reached directly, so its link goes through another member: check the network between the two';
