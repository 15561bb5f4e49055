import type { MonotonicMs } from '../../base/clock.js';
import type { Unlisten } from '../../base/listeners.js';
import type { Logger } from '../../base/logger.js';
import type { Member, Membership } from '../membership/api.js';
import { Dial, type DialDeps } from './dial.js';

/** If no datagram comes in this many looks, the node is partitioned altogether, and gossip sees that by itself. */
const quietLooksMax = 7;
/** The dials that would end it may never work, for example behind a firewall that only lets connections in. */
const looksMax = 120;
/** A member that was only blocked speaks on its link at most this long after its first datagram. */
const graceMs = 100;

/** What a `LinklessWatch` needs. */
export interface LinklessWatchDeps {
  readonly dial: DialDeps;
  readonly membership: Membership;
  readonly logger: Logger;
  /** Says whether a link has brought a byte since the last look. */
  readonly hasUpdates: () => boolean;
  /** A new connection has worked, so the links that are still silent can be replaced. */
  readonly redial: () => void;
}

/** What one look at all links has shown. */
export interface LinksLook {
  /** A link has answered since the last look. */
  readonly isHeard: boolean;
  /** All links have been quiet for so long that they count as silent. */
  readonly isSilent: boolean;
  /** All members, if none of them has answered its KEEPALIVE. */
  readonly unanswering: readonly Member[] | undefined;
}

/** A time in which no link answers. */
interface Absence {
  readonly unignore: Unlisten;
  looks: number;
  isSilent: boolean;
  firstGossipAt: MonotonicMs | undefined;
  dial: Dial | undefined;
  isReported: boolean;
}

/**
 * A node that has lost all its links may still answer gossip. The others would then count on it, and no relay can help. So it ignores their
 * datagrams, and is removed like any node that is partitioned. It listens again as soon as a connection works.
 *
 * Members that are all blocked have silent links too. So a datagram is dropped only with the proof that gossip works where links do not:
 * an earlier datagram came, and still no link has spoken.
 */
export class LinklessWatch {
  readonly #deps: LinklessWatchDeps;
  #absence: Absence | undefined;
  /** A link was heard since the last absence began. A node that never had a link has nothing that others wait for. */
  #wasLinked = false;

  constructor(deps: LinklessWatchDeps) {
    this.#deps = deps;
  }

  /** True while it needs looks, also without members. */
  get isAbsent(): boolean {
    return this.#absence !== undefined;
  }

  look({ isHeard, isSilent, unanswering }: LinksLook): void {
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
    if (absence === undefined || this.#deps.hasUpdates()) return false;
    const { clock } = this.#deps.dial;
    absence.firstGossipAt ??= clock.now();
    if (!absence.isSilent || clock.now() - absence.firstGossipAt < graceMs) return false;
    clock.afterTurn(() => this.#dial(absence, member));
    return true;
  }

  /** A new connection works at once when the network is back, while an old one waits for its next repetition. */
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
