import type { DeviceState } from '../api/device.js';

/** What one node says about a device. */
export interface Claim {
  readonly state: DeviceState;
  readonly node: string;
  readonly epoch: number;
  /** Orders the claims about a device. Nodes give even numbers. An odd one is a conclusion of the record's owner. */
  readonly version: number;
  /** Present while the node has the device: the version with which it connected. */
  readonly session?: number | undefined;
  readonly sinceMs: number;
  readonly reason?: string | undefined;
  readonly clientId?: string | undefined;
  readonly via?: string | undefined;
  readonly edge?: string | undefined;
  /** Only for a device that is online for a time after each message: that time is not over before this one. */
  readonly untilMs?: number | undefined;
  /** With `untilMs`: when that time began. Outages of the cluster since then extend it. Earlier releases leave it out. */
  readonly heardMs?: number | undefined;
  /** With `untilMs`: the topic of one of its messages. */
  readonly topic?: string | undefined;
  /** The node has a release without the directory; another node speaks for it. */
  readonly isOld?: boolean | undefined;
}

/** `stale`: the claim is out of date. `superseded`: the device has a newer connection at another node. */
export type Ruling = 'accepted' | 'stale' | 'superseded';

/** Decides whether a claim replaces the present one. `isLive` says whether the node of a claim is a member. */
export function ruleOn(present: Claim | undefined, claim: Claim, isLive: (claim: Claim) => boolean): Ruling {
  if (present === undefined) return 'accepted';
  if (present.node === claim.node) {
    const isNewer = claim.epoch === present.epoch ? claim.version > present.version : claim.epoch > present.epoch;
    return isNewer ? 'accepted' : 'stale';
  }
  // An edge that one node has lost may have come back at another one.
  if (claim.state === 'unknown') return 'stale';
  const isTaken = present.session !== undefined && isLive(present);
  if (claim.session === undefined) return !isTaken && claim.version > present.version ? 'accepted' : 'stale';
  return !isTaken || isNewerSession(claim, present) ? 'accepted' : 'superseded';
}

type Connection = Pick<Claim, 'node' | 'session'>;

/** Which of two connections of a device stays. Every node comes to the same answer. */
export function isNewerSession(one: Connection, other: Connection): boolean {
  return one.session === other.session ? one.node > other.node : (one.session ?? 0) > (other.session ?? 0);
}

/** An accepted claim as it is stored. A device that only reconnected or moved keeps the time of its state. */
export function applyClaim(present: Claim | undefined, claim: Claim): Claim {
  return present?.state === claim.state ? { ...claim, sinceMs: present.sinceMs } : claim;
}

/** The state of a device whose node is gone. Each owner gives it the same version, so a repetition can be recognised. */
export function loseNode(present: Claim, wallMs: number): Claim {
  const state = present.edge === undefined ? 'offline' : 'unknown';
  return {
    ...present,
    state,
    reason: 'node-lost',
    session: undefined,
    version: toOdd(present.version),
    sinceMs: wallMs,
  };
}

/** Joins what two halves of a cluster knew. If they disagreed, the odd version makes the device's node announce it again. */
export function mergeClaims(one: Claim | undefined, other: Claim | undefined): Claim | undefined {
  if (one === undefined || other === undefined) return one ?? other;
  // The half that had the node knows better than the half that missed it.
  const rank = ({ version, reason }: Claim): number => (reason === 'node-lost' ? version - 1.5 : version);
  const newest = rank(other) > rank(one) ? other : one;
  return one.state === other.state ? newest : { ...newest, version: toOdd(newest.version) };
}

function toOdd(version: number): number {
  return version % 2 === 0 ? version + 1 : version;
}

/** Gives versions: the wall time in microseconds, but above every version seen. So a slow clock does not make a new connection look old. */
export class Versions {
  #last = 0;

  /** The highest version that was given or seen. */
  get last(): number {
    return this.#last;
  }

  next(wallMs: number): number {
    this.#last = this.peek(wallMs);
    return this.#last;
  }

  /** What `next` would give. */
  peek(wallMs: number): number {
    return Math.max(toOdd(this.#last) + 1, Math.floor(wallMs) * 1000);
  }

  /** A program can publish any version. One that leaves no numbers to count on is ignored. */
  see(version: number): void {
    if (Number.isInteger(version) && version < 2 ** 52) this.#last = Math.max(this.#last, version);
  }
}
