import type { MonotonicMs } from '../../base/clock.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import type { Member, Membership } from '../membership/api.ts';
import { Dial, type DialDeps } from './dial.ts';

/**
 * Number of periodic checks after which an outage, a period in which no link receives data, ends if no gossip datagram
 * has arrived either. The node is then fully partitioned, which gossip detects by itself.
 */
const quietChecksMax = 7;
/**
 * Checks after which an outage ends in any case. The dials that would end it may never succeed, for example behind a
 * firewall that only allows incoming connections.
 */
const outageChecksMax = 120;
/**
 * A member whose event loop was only blocked resumes both gossip and its link. Its link gets this long after the first
 * datagram to show data too.
 */
const graceMs = 100;

export interface LinklessWatchDeps {
  readonly dial: DialDeps;
  readonly membership: Membership;
  readonly logger: Logger;
  /** True if any link has received data since the last check. */
  readonly hasNewData: () => boolean;
  /** Replaces the links that are still silent. Called after a new connection has succeeded. */
  readonly redial: () => void;
}

/** The result of one check of all links. */
export interface LinksCheck {
  /** True if any link has received data since the last check. */
  readonly hasReceivedData: boolean;
  /** True if all links have been quiet for so long that they count as silent. */
  readonly isSilent: boolean;
  /** All members, if none of them has responded to its KEEPALIVE. Otherwise undefined. */
  readonly unresponsiveMembers: readonly Member[] | undefined;
}

/** An outage: a period in which no link receives data. */
interface Outage {
  /** Makes the membership accept all datagrams again. */
  readonly stopIgnoring: Unlisten;
  /** Checks since the outage began. */
  checkCount: number;
  /** True once all links have been quiet for long enough to count as silent. */
  isSilent: boolean;
  /** When the first datagram of a member arrived during this outage. */
  firstGossipAt: MonotonicMs | undefined;
  dial: Dial | undefined;
  /** True once the warning has been logged. */
  isReported: boolean;
}

/**
 * Handles a node that has lost all its links (TCP connections to other members) but still responds to gossip (UDP). The
 * other members would keep relying on it, and no third member can relay for it. So it ignores their datagrams, and is
 * removed like any partitioned node. It accepts them again as soon as a connection works. `LinkWatch` passes it the
 * result of each periodic check of the links.
 *
 * Links are also silent when all other members are merely blocked. A datagram is therefore dropped only with evidence
 * that gossip works while links do not: an earlier datagram arrived, and still no link has received data.
 */
export class LinklessWatch {
  readonly #deps: LinklessWatchDeps;
  #outage: Outage | undefined;
  /**
   * True if a link has received data since the last outage began. Only then can a new one begin, because no member
   * relies on a node that has not had a link.
   */
  #wasLinked = false;

  constructor(deps: LinklessWatchDeps) {
    this.#deps = deps;
  }

  /** True during an outage. Checks must then continue even if no members are left. */
  get isInOutage(): boolean {
    return this.#outage !== undefined;
  }

  onCheck({ hasReceivedData, isSilent, unresponsiveMembers }: LinksCheck): void {
    const outage = this.#outage;
    this.#wasLinked ||= hasReceivedData;
    if (outage === undefined) {
      if (unresponsiveMembers !== undefined && this.#wasLinked) this.#begin(unresponsiveMembers);
      return;
    }
    outage.checkCount += 1;
    outage.isSilent ||= isSilent;
    if (
      hasReceivedData ||
      outage.checkCount > (outage.firstGossipAt === undefined ? quietChecksMax : outageChecksMax)
    ) {
      this.end();
    }
  }

  end(): void {
    const outage = this.#outage;
    this.#outage = undefined;
    outage?.stopIgnoring();
    outage?.dial?.cancel();
  }

  #begin(members: readonly Member[]): void {
    this.#wasLinked = false;
    const stopIgnoring = this.#deps.membership.ignore?.(members, (member) => this.#isIgnored(member));
    if (stopIgnoring === undefined) return;
    const initialState = { isSilent: false, firstGossipAt: undefined, dial: undefined, isReported: false };
    this.#outage = { stopIgnoring, checkCount: 0, ...initialState };
  }

  /**
   * Called for each datagram of a member during an outage. Returns true to drop it, and then tests a connection to that
   * member.
   */
  #isIgnored(member: Member): boolean {
    const outage = this.#outage;
    if (outage === undefined || this.#deps.hasNewData()) return false;
    const { clock } = this.#deps.dial;
    outage.firstGossipAt ??= clock.now();
    if (!outage.isSilent || clock.now() - outage.firstGossipAt < graceMs) return false;
    clock.afterTurn(() => this.#dial(outage, member));
    return true;
  }

  /**
   * Tests the network with a new connection. That succeeds as soon as the network is back, while an old one waits for
   * its next TCP retransmission.
   */
  #dial(outage: Outage, { name, address }: Member): void {
    if (outage !== this.#outage || outage.dial !== undefined) return;
    const { dial: deps, logger } = this.#deps;
    outage.dial = new Dial(deps, { purpose: 'exchange', insists: false, expectedName: name }, (outcome) => {
      outage.dial = undefined;
      if (outcome.kind === 'welcome') {
        outcome.link.close('closed');
        this.end();
        this.#deps.redial();
      } else if (!outage.isReported) {
        outage.isReported = true;
        logger.warn(linklessMessage, { node: name, address });
      }
    });
    outage.dial.start(address, 4 * deps.hello.options.watchMs);
  }
}

const linklessMessage =
  'this node gets gossip but has no link to a member, so it lets the others continue without it: check the network and the firewall for TCP';
