import type { MonotonicMs } from '../../base/clock.js';
import type { Logger } from '../../base/logger.js';
import type { SlotEnd } from './folder-contract.js';
import type { OutsideEnds, Outsiders } from './machine/outsiders.js';

/** Queries the data directories of the other members. */
export interface MemberFolders {
  /** The live members that may have a data directory. */
  members(): readonly string[];
  /** Fetches the newest change of each slot of a role from a member's data directory. */
  ends(node: string, role: string): Promise<readonly SlotEnd[]>;
}

export interface RoleOutsidersDeps {
  readonly role: string;
  readonly dataDirectories: MemberFolders;
  readonly logger: Logger;
  /** False for a member that responds as a node of the role, or that is declared lost. */
  readonly isOutside: (node: string) => boolean;
}

/** The state of the query to one member. `ends` is its response. */
interface Inquiry {
  readonly sinceMs: number;
  askAtMs: number;
  ends: readonly SlotEnd[] | undefined;
}

/**
 * How long takeovers are postponed for a member that does not respond. After that the operator gets a warning that
 * names it, and the slots keep waiting.
 */
const patienceMs = 10_000;
const askAgainMs = 200;
/**
 * Cached responses are dropped after this time without a refresh, because a member may have joined the role and left it
 * again meanwhile.
 */
const answerMs = 5000;

/**
 * Queries the outsiders of a role (members with a data directory that have not joined it) for the newest change of each
 * slot. It does so lazily, only while a slot needs their responses.
 */
export class RoleOutsiders implements Outsiders {
  readonly #deps: RoleOutsidersDeps;
  #inquiries: ReadonlyMap<string, Inquiry> = new Map();
  #lookedAt = Number.NEGATIVE_INFINITY;

  constructor(deps: RoleOutsidersDeps) {
    this.#deps = deps;
  }

  areAwaited(now: MonotonicMs): boolean {
    return [...this.#look(now).values()].some(({ ends, sinceMs }) => ends === undefined && now - sinceMs < patienceMs);
  }

  endsOf(slot: number, now: MonotonicMs): OutsideEnds {
    return new Map(Array.from(this.#look(now), ([node, { ends }]) => [node, ends && (ends[slot] ?? [0, 0])]));
  }

  #look(now: MonotonicMs): ReadonlyMap<string, Inquiry> {
    if (now === this.#lookedAt) return this.#inquiries;
    const { dataDirectories, isOutside } = this.#deps;
    const known = now - this.#lookedAt > answerMs ? undefined : this.#inquiries;
    const outside = dataDirectories.members().filter(isOutside);
    this.#lookedAt = now;
    this.#inquiries = new Map(
      outside.map((node) => [node, known?.get(node) ?? { sinceMs: now, askAtMs: now, ends: undefined }]),
    );
    for (const [node, inquiry] of this.#inquiries) if (now >= inquiry.askAtMs) void this.#ask(node, inquiry);
    return this.#inquiries;
  }

  async #ask(node: string, inquiry: Inquiry): Promise<void> {
    const { dataDirectories, role, logger } = this.#deps;
    inquiry.askAtMs = Number.POSITIVE_INFINITY;
    try {
      inquiry.ends = await dataDirectories.ends(node, role);
    } catch (error) {
      logger.debug('a member has not said which strict records it has, and is asked again', { role, node, error });
      inquiry.askAtMs = this.#lookedAt + askAgainMs;
    }
  }
}
