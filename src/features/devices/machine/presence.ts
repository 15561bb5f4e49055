/**
 * The rules by which the cluster agrees on whether a device is online, and at which node.
 *
 * Each device has a record in the device directory, and one node owns that record. The node to which the device is
 * connected sends the owner a claim, such as "online at node A" or "offline". Claims can arrive late or conflict, as
 * when a device reconnects to another node, so the owner uses these pure functions to decide which one to store.
 */
import type { DeviceState } from '../api/device.ts';

/** One node's statement about the online state of a device. */
export interface Claim {
  readonly state: DeviceState;
  readonly node: string;
  /** Higher each time a node of this name starts. */
  readonly epoch: number;
  /**
   * Orders the claims about a device. The node to which a device is connected issues even versions. The owner of the
   * record uses the next odd version for a claim that it derives itself, after the loss of a node or a partition.
   */
  readonly version: number;
  /** Identifies the connection: the version of its first claim. Undefined in a claim that reports a disconnect. */
  readonly session?: number | undefined;
  readonly sinceMs: number;
  readonly reason?: string | undefined;
  readonly clientId?: string | undefined;
  /** The parent device that carries the messages of this one. */
  readonly via?: string | undefined;
  /** The edge (a remote node or cluster that forwards to this one) at which the device is connected. */
  readonly edge?: string | undefined;
  /**
   * The device stays online at least until this time. Set only for a device that is online for a period after each
   * message.
   */
  readonly untilMs?: number | undefined;
  /**
   * Start of the period that ends at `untilMs`. If the cluster was unreachable for some time since then, the period is
   * extended by that time.
   */
  readonly heardMs?: number | undefined;
  /** The topic of one of the device's messages. Set only together with `untilMs`. */
  readonly topic?: string | undefined;
}

/**
 * The session of every connection that had already ended when its queued message brought the device online. Real
 * sessions are times, so it loses against all of them. It is not 0, because an adoption counts down from it.
 */
export const endedSession = 1000;

/** `stale`: the claim is out of date. `superseded`: the device has a newer connection at another node. */
export type ClaimVerdict = 'accepted' | 'stale' | 'superseded';

/** Decides whether a claim replaces the current one. `isLive` returns whether the node of a claim is still a member. */
export function judgeClaim(current: Claim | undefined, claim: Claim, isLive: (claim: Claim) => boolean): ClaimVerdict {
  if (current === undefined) return 'accepted';
  if (current.node === claim.node) {
    const isNewer = claim.epoch === current.epoch ? claim.version > current.version : claim.epoch > current.epoch;
    return isNewer ? 'accepted' : 'stale';
  }
  // A node claims `unknown` when it loses the link to the edge at which the device is connected. If another node has
  // made the current claim, the edge has probably reconnected there, and that node knows better.
  if (claim.state === 'unknown') return 'stale';
  // The node that has lost an edge knows less than the one that has it now, whatever their clocks say.
  if (current.state === 'unknown' && current.edge !== undefined && current.edge === claim.edge) return 'accepted';
  const isConnectedElsewhere = current.session !== undefined && isLive(current);
  // A claim without a session reports a disconnect, which must not end a live connection at another node.
  if (claim.session === undefined) {
    return !isConnectedElsewhere && claim.version > current.version ? 'accepted' : 'stale';
  }
  return !isConnectedElsewhere || isNewerSession(claim, current) ? 'accepted' : 'superseded';
}

/** Whether a device is offline because its node has stopped, moved it or failed. It then probably reconnects. */
export function isEndedByCluster(claim: Pick<Claim, 'state' | 'reason'>): boolean {
  return claim.state === 'offline' && (claim.reason === 'stopping' || claim.reason === 'node-lost');
}

type Connection = Pick<Claim, 'node' | 'session'>;

/** Whether `one` wins over `other` as the connection of a device. The node name breaks ties, so all nodes agree. */
export function isNewerSession(one: Connection, other: Connection): boolean {
  return one.session === other.session ? one.node > other.node : (one.session ?? 0) > (other.session ?? 0);
}

/**
 * Returns an accepted claim as it is stored. If the state is unchanged, as after a reconnect or a move, `sinceMs` is
 * preserved.
 */
export function applyClaim(current: Claim | undefined, claim: Claim): Claim {
  return current?.state === claim.state ? { ...claim, sinceMs: current.sinceMs } : claim;
}

/**
 * Returns the claim for a device whose node has left the cluster. A device at an edge may still be connected there, so
 * its state is `unknown`. The version depends only on the current claim, so if the record moves to a new owner that
 * repeats this step, the result is recognisably the same claim.
 */
export function toNodeLostClaim(current: Claim, wallMs: number): Claim {
  const state = current.edge === undefined ? 'offline' : 'unknown';
  return {
    ...current,
    // The return of its client must not bring a silent device online.
    ...(current.state === 'silent' && { clientId: undefined }),
    state,
    reason: 'node-lost',
    session: undefined,
    version: toOdd(current.version),
    sinceMs: wallMs,
  };
}

/**
 * Merges the claims that the two sides of a partition have stored for one device. The newer one wins.
 *
 * If their states differ, the result gets an odd version. The device's node only issues even versions, so it notices
 * that the record no longer has its own claim, and announces the true state again.
 */
export function mergeClaims(one: Claim | undefined, other: Claim | undefined): Claim | undefined {
  if (one === undefined || other === undefined) return one ?? other;
  // Suppose that one side has the claim 10, and the other side could not reach its node and derived the `node-lost`
  // claim 11 from it. The node was alive, so 10 must win. Subtracting 1.5 ranks 11 just below 10, but above all earlier
  // claims.
  const rank = ({ version, reason }: Claim): number => (reason === 'node-lost' ? version - 1.5 : version);
  const newest = rank(other) > rank(one) ? other : one;
  return one.state === other.state ? newest : { ...newest, version: toOdd(newest.version) };
}

function toOdd(version: number): number {
  return version % 2 === 0 ? version + 1 : version;
}

/**
 * Issues claim versions: the wall time in microseconds, but higher than every version seen. A slow clock therefore
 * cannot make a new connection look old.
 */
export class ClaimVersions {
  #last = 0;

  /** The highest version that was issued or seen. */
  get last(): number {
    return this.#last;
  }

  next(wallMs: number): number {
    this.#last = this.peek(wallMs);
    return this.#last;
  }

  /** Returns the value of `next` without consuming it. */
  peek(wallMs: number): number {
    return Math.max(toOdd(this.#last) + 1, Math.floor(wallMs) * 1000);
  }

  /**
   * Records a version that another node has issued. Versions arrive in bus events, which an application can also
   * publish with any number. One near the limit of safe integers is ignored, because `next` could not count on from it.
   */
  observe(version: number): void {
    if (Number.isInteger(version) && version < 2 ** 52) this.#last = Math.max(this.#last, version);
  }
}
