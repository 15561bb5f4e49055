import type { MonotonicMs } from '../../base/clock.js';
import type { Unlisten } from '../../base/listeners.js';
import type { Logger } from '../../base/logger.js';
import type { Member, Membership } from '../membership/api.js';
import { Dial, type DialDeps } from './dial.js';

/**
 * Checks after which an outage ends if no datagram has arrived. The node is then fully partitioned, which gossip
 * detects by itself.
 */
const quietLooksMax = 7;
/**
 * Checks after which an outage ends in any case. The dials that would end it may never succeed, for example behind a
 * firewall that only allows incoming connections.
 */
const looksMax = 120;
/** Maximum delay between the first datagram of a member that was only blocked and data on its link. */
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
export interface LinksLook {
  /** True if any link has received data since the last check. */
  readonly isHeard: boolean;
  /** True if all links have been quiet for so long that they count as silent. */
  readonly isSilent: boolean;
  /** All members, if none of them has responded to its KEEPALIVE. Otherwise undefined. */
  readonly unanswering: readonly Member[] | undefined;
}

/** An outage: a period in which no link receives data. */
interface Absence {
  readonly unignore: Unlisten;
  /** Checks since the outage began. */
  looks: number;
  isSilent: boolean;
  firstGossipAt: MonotonicMs | undefined;
  dial: Dial | undefined;
  isReported: boolean;
}

/**
 * Handles a node that has lost all its links but still responds to gossip. The other members would keep relying on it,
 * and no relay can help. So it ignores their datagrams, and is removed like any partitioned node. It accepts them again
 * as soon as a connection works.
 *
 * Links are also silent when all other members are merely blocked. A datagram is therefore dropped only with evidence
 * that gossip works while links do not: an earlier datagram arrived, and still no link has received data.
 */
export class LinklessWatch {
  readonly #deps: LinklessWatchDeps;
  #absence: Absence | undefined;
  /**
   * True if a link has received data since the last outage began. A node that never had a link has nothing that others
   * wait for.
   */
  #wasLinked = false;

  constructor(deps: LinklessWatchDeps) {
    this.#deps = deps;
  }

  /** True during an outage. Checks must then continue even if no members are left. */
  get isInOutage(): boolean {
    return this.#absence !== undefined;
  }

  onCheck({ isHeard, isSilent, unanswering }: LinksLook): void {
    const absence = this.#absence;
    this.#wasLinked ||= isHeard;
    if (absence === undefined) {
      if (unanswering !== undefined && this.#wasLinked) this.#begin(unanswering);
      return;
    }
    absence.looks += 1;
    absence.isSilent ||= isSilent;
    if (isHeard || absence.looks > (absence.firstGossipAt === undefined ? quietLooksMax : looksMax)) this.end();
  }

  end(): void {
    const absence = this.#absence;
    this.#absence = undefined;
    absence?.unignore();
    absence?.dial?.cancel();
  }

  #begin(members: readonly Member[]): void {
    this.#wasLinked = false;
    const unignore = this.#deps.membership.ignore?.(members, (member) => this.#isIgnored(member));
    if (unignore === undefined) return;
    const nothingYet = { isSilent: false, firstGossipAt: undefined, dial: undefined, isReported: false };
    this.#absence = { unignore, looks: 0, ...nothingYet };
  }

  #isIgnored(member: Member): boolean {
    const absence = this.#absence;
    if (absence === undefined || this.#deps.hasNewData()) return false;
    const { clock } = this.#deps.dial;
    absence.firstGossipAt ??= clock.now();
    if (!absence.isSilent || clock.now() - absence.firstGossipAt < graceMs) return false;
    clock.afterTurn(() => this.#dial(absence, member));
    return true;
  }

  /**
   * Tests the network with a new connection. That succeeds as soon as the network is back, while an old one waits for
   * its next TCP retransmission.
   */
  #dial(absence: Absence, { name, address }: Member): void {
    if (absence !== this.#absence || absence.dial !== undefined) return;
    const { dial: deps, logger } = this.#deps;
    absence.dial = new Dial(deps, { purpose: 'exchange', insists: false, wanted: name }, (outcome) => {
      absence.dial = undefined;
      if (outcome.kind === 'welcome') {
        outcome.link.close('closed');
        this.end();
        this.#deps.redial();
      } else if (!absence.isReported) {
        absence.isReported = true;
        logger.warn(linklessText, { node: name, address });
      }
    });
    absence.dial.start(address, 4 * deps.hello.options.watchMs);
  }
}

const linklessText =
  'this node gets gossip but has no link to a member, so it lets the others continue without it: check the network and the firewall for TCP';
