import { ignoringSink } from '../link/machine/ignoring-sink.ts';
import { assert } from '../../base/assert.ts';
import { ByteReader, emptyBytes } from '../../base/bytes.ts';
import { after, type Clock } from '../../base/clock.ts';
import type { NodeId } from '../../base/ids.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import type { PayloadView } from '../../base/payload-view.ts';
import type { TableEffects } from './machine/table-effects.ts';
import { TableMachine } from './machine/table-machine.ts';
import { tableLimits, type TableLimits } from './machine/table-limits.ts';
import type { Startable } from '../../base/lifecycle.ts';
import { type IncomingStream, type Link, type Links, type Stream, streamErrorCodes } from '../link/api.ts';
import type { MemberEvent, Membership } from '../membership/api.ts';
import type { Metrics } from '../../io/metrics/api.ts';
import type { SharedTable, TableChange, Tables } from './api.ts';
import { tableMetrics } from './table-metrics.ts';

export interface SharedTablesDeps {
  readonly links: Links;
  readonly membership: Membership;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
}

export interface SharedTablesOptions {
  /** Limits of every table; the same on every node. @defaultValue `tableLimits` */
  readonly limits?: TableLimits;
}

/**
 * Driver of the shared tables: it connects `TableMachine` to the node's links, membership and clock. Each node writes
 * its own part of a table, and replicates it to all other nodes.
 *
 * A link to a peer carries two channels, one opened by each side. A node sends its rows on the channel that it opened,
 * and receives the peer's responses (acknowledgements and pull requests) on the same channel. A channel that fails is
 * reopened for as long as the link is up.
 *
 * Nothing is sent synchronously. Rows written in one turn of the event loop are sent together at its end, as far as the
 * channel's credit allows.
 */
export class SharedTables implements Tables, Startable {
  readonly partName: string = 'tables';
  readonly #deps: SharedTablesDeps;
  readonly #machine: TableMachine;
  readonly #openTables = new Map<string, OpenTable>();
  /** Channels of each peer link that is up, by link id. */
  readonly #channels = new Map<number, Channels>();
  /** Pending `whenHeld` callbacks, which wait until all peers have acknowledged a revision. */
  readonly #waiters = new Set<Waiter>();
  readonly #effects: TableEffects;
  /** Removes the link and membership listeners. Not empty exactly while the driver is started. */
  #unlisten: Unlisten[] = [];
  /** True while sending is scheduled for the end of this turn. */
  #isPumpScheduled = false;
  /** The links that may have something to send at the end of this turn, unless that is true of all. */
  readonly #dueLinks = new Set<number>();
  #areAllLinksDue = false;
  /** True while a check of `#waiters` is scheduled for the end of this turn. */
  #isCheckScheduled = false;

  constructor(deps: SharedTablesDeps, options: SharedTablesOptions = {}) {
    this.#deps = deps;
    this.#machine = new TableMachine(options.limits ?? tableLimits);
    this.#effects = {
      sendRows: (link, message) => this.#channels.get(link)?.outgoing?.next(emptyBytes, message),
      sendResponse: (link, message) => this.#channels.get(link)?.incoming?.next(emptyBytes, message),
      changed: (table, change) => this.#openTables.get(table)?.listeners.tell(change),
      acknowledgementsChanged: () => this.#checkWaitersLater(),
      schedulePump: (link) => this.#pumpLater(link),
      closeLink: (link) => this.#closeMalformed(link),
    };
  }

  open(name: string): SharedTable {
    assert(!this.#openTables.has(name), `no other table ${name}`);
    this.#machine.open(name, this.#effects);
    const listeners = new Listeners<TableChange>();
    const detach = this.#unlisten.length > 0 ? this.#attachDigest(name) : undefined;
    this.#openTables.set(name, { listeners, detach });
    return this.#createTableHandle(name, listeners);
  }

  start(): Promise<void> {
    if (this.#unlisten.length > 0) return Promise.resolve();
    const { links, membership } = this.#deps;
    this.#unlisten = [
      links.serve('table', (incoming) => this.#accept(incoming)),
      links.listen((event) => {
        if (event.kind === 'up') this.#linkUp(event.link);
        else this.#linkDown(event.link);
      }),
      membership.listen((event) => this.#memberChanged(event)),
    ];
    for (const member of membership.members()) {
      if (member.name !== links.self.name) this.#machine.memberJoined(member, this.#effects);
    }
    for (const [name, opened] of this.#openTables) opened.detach ??= this.#attachDigest(name);
    for (const link of links.links()) this.#linkUp(link);
    return Promise.resolve();
  }

  stop(): Promise<void> {
    for (const unlisten of this.#unlisten) unlisten();
    this.#unlisten = [];
    for (const opened of this.#openTables.values()) {
      opened.detach?.();
      opened.detach = undefined;
    }
    for (const channels of this.#channels.values()) {
      channels.outgoing?.complete();
      channels.incoming?.complete();
    }
    this.#channels.clear();
    this.#waiters.clear();
    return Promise.resolve();
  }

  #createTableHandle(name: string, listeners: Listeners<TableChange>): SharedTable {
    const machine = this.#machine;
    const effects = this.#effects;
    return {
      get revision(): number {
        return machine.digest(name).revision;
      },
      set: (key, value) => machine.set(name, key, value, effects),
      remove: (key) => machine.remove(name, key, effects),
      rowsOf: (node) => machine.findReplica(name, node)?.rows ?? noRows,
      nodes: (): readonly NodeId[] => [...machine.replicas(name)].map((replica) => replica.node),
      listen: (listener) => listeners.add(listener),
      whenHeld: (revision, done) => {
        const waiter = { table: name, revision, done };
        this.#waiters.add(waiter);
        this.#checkWaitersLater();
        return () => this.#waiters.delete(waiter);
      },
    };
  }

  /** Lets gossip carry the table's revision and hash, so that a node notices when its replica has missed a change. */
  #attachDigest(name: string): Unlisten {
    return this.#deps.membership.attachDigest(name, {
      own: () => this.#machine.digest(name),
      heard: (node, digest) => {
        this.#machine.receiveDigest({ table: name, node, digest }, this.#deps.clock.now(), this.#effects);
      },
    });
  }

  #memberChanged(event: MemberEvent): void {
    if (event.member.name === this.#deps.links.self.name) return;
    if (event.kind === 'left' || event.kind === 'failed') this.#machine.memberGone(event.member, this.#effects);
    else if (event.kind === 'joined') this.#machine.memberJoined(event.member, this.#effects);
  }

  /** Sets up the channels of a link, once. Returns `undefined` if the link is down, or does not lead to a member. */
  #linkUp(link: Link): Channels | undefined {
    if (link.peer.role !== 'peer' || !link.up) return undefined;
    const existing = this.#channels.get(link.id);
    if (existing !== undefined) return existing;
    const channels: Channels = { link, outgoing: undefined, incoming: undefined };
    this.#channels.set(link.id, channels);
    this.#machine.linkUp(link.id, link.peer, this.#effects);
    this.#openRows(channels);
    return channels;
  }

  #linkDown(link: Link): void {
    if (!this.#channels.delete(link.id)) return;
    const member = this.#deps.membership.findMember(link.peer.name);
    this.#machine.linkDown(link.id, member?.epoch === link.peer.epoch, this.#effects);
  }

  #openRows(channels: Channels): void {
    const { link } = channels;
    if (!link.up || this.#channels.get(link.id) !== channels) return;
    const refill = new CreditRefill();
    const sink = {
      onNext: (payload: PayloadView): void => {
        this.#machine.receiveResponse(link.id, toReader(payload), this.#effects);
        refill.recordMessage(channels.outgoing);
      },
      onComplete: (): void => undefined,
      onFail: (): void => {
        channels.outgoing = undefined;
        this.#reopenLater(channels);
      },
      onCredit: (): void => this.#pumpLater(link.id),
      onCancel: (): void => {
        channels.outgoing = undefined;
        this.#reopenLater(channels);
      },
    };
    const stream = link.open(
      { kind: 'table', interaction: 'channel', metadata: emptyBytes, data: emptyBytes, credit: creditWindow },
      sink,
    );
    // `open` returns a string, the reason, if it fails. A full link is tried again.
    if (stream === 'full') this.#reopenLater(channels);
    channels.outgoing = typeof stream === 'string' ? undefined : stream;
  }

  /**
   * Reopens this node's channel after a delay, because a peer that is still starting refuses it. If the peer is
   * stopping, its link soon closes, which ends the retries.
   */
  #reopenLater(channels: Channels): void {
    const { clock } = this.#deps;
    if (!channels.link.up) return;
    clock.setTimer(after(clock.now(), reopenMs), () => this.#openRows(channels));
  }

  #accept(incoming: IncomingStream): ReturnType<Parameters<Links['serve']>[1]> {
    const { stream } = incoming;
    const channels = incoming.interaction === 'channel' ? this.#linkUp(stream.link) : undefined;
    if (channels === undefined) {
      stream.fail(streamErrorCodes.rejected, emptyBytes);
      return ignoringSink;
    }
    channels.incoming = stream;
    const { id } = stream.link;
    const refill = new CreditRefill();
    stream.request(creditWindow);
    this.#machine.peerChannelOpened(id, this.#effects);
    return {
      onNext: (payload) => {
        this.#machine.receiveRows(id, toReader(payload), this.#effects);
        refill.recordMessage(stream);
      },
      onComplete: () => stream.complete(),
      onFail: () => undefined,
      onCredit: () => this.#pumpLater(id),
      onCancel: () => undefined,
    };
  }

  /** Schedules sending on one link, or on all of them. */
  #pumpLater(linkId: number | undefined): void {
    if (linkId !== undefined) this.#dueLinks.add(linkId);
    else this.#areAllLinksDue = true;
    if (this.#isPumpScheduled) return;
    this.#isPumpScheduled = true;
    this.#deps.clock.afterTurn(() => {
      this.#isPumpScheduled = false;
      const ids = [...(this.#areAllLinksDue ? this.#channels.keys() : this.#dueLinks)];
      this.#areAllLinksDue = false;
      this.#dueLinks.clear();
      for (const id of ids) {
        const channels = this.#channels.get(id);
        const credit = { rows: channels?.outgoing?.credit ?? 0, responses: channels?.incoming?.credit ?? 0 };
        if (credit.rows > 0 || credit.responses > 0) this.#machine.pump(id, credit, this.#effects);
      }
      this.#updateMetrics();
    });
  }

  #checkWaitersLater(): void {
    if (this.#isCheckScheduled || this.#waiters.size === 0) return;
    this.#isCheckScheduled = true;
    this.#deps.clock.afterTurn(() => {
      this.#isCheckScheduled = false;
      const done = [...this.#waiters].filter((waiter) => this.#machine.isAcknowledged(waiter.table, waiter.revision));
      for (const waiter of done) if (this.#waiters.delete(waiter)) waiter.done();
    });
  }

  #closeMalformed(linkId: number): void {
    const link = this.#channels.get(linkId)?.link;
    this.#deps.logger.info('a peer sent a malformed table message', { peer: link?.peer.name });
    link?.close('protocol');
  }

  /** Totals of the state machine's counters that have already been added to the metrics. */
  readonly #reportedCounts: Record<string, number> = {};

  #updateMetrics(): void {
    for (const [reason, total] of Object.entries(this.#machine.counts)) {
      const increase = Number(total) - (this.#reportedCounts[reason] ?? 0);
      if (increase === 0) continue;
      this.#reportedCounts[reason] = Number(total);
      tableMetrics.events.in(this.#deps.metrics, { reason }).add(increase);
    }
  }
}

/** Max messages in flight in each direction: 256 KiB with chunks of 16 KiB. */
const creditWindow = 16;

/** Delay before reopening a channel that the peer refused. */
const reopenMs = 500;

const noRows: ReadonlyMap<string, Uint8Array> = new Map();

interface OpenTable {
  readonly listeners: Listeners<TableChange>;
  /** Stops gossiping the table's digest. Undefined while the driver is not started. */
  detach: Unlisten | undefined;
}

interface Channels {
  readonly link: Link;
  /** Channel opened by this node: sends its rows and receives the peer's responses. */
  outgoing: Stream | undefined;
  /** Channel opened by the peer: receives its rows and sends this node's responses. */
  incoming: Stream | undefined;
}

interface Waiter {
  readonly table: string;
  readonly revision: number;
  readonly done: () => void;
}

/** Counts the messages received on a stream, and grants new credit when half of the window is used. */
class CreditRefill {
  #receivedCount = 0;

  recordMessage(stream: Stream | undefined): void {
    this.#receivedCount += 1;
    if (this.#receivedCount < creditWindow / 2) return;
    stream?.request(this.#receivedCount);
    this.#receivedCount = 0;
  }
}

function toReader(payload: PayloadView): ByteReader {
  return new ByteReader(payload.bytes, payload.dataStart, payload.dataEnd);
}
