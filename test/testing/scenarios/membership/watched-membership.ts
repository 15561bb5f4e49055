import type { SwimMembership } from '../../../../src/cluster/membership/swim-membership.ts';
import type { Member, MemberEvent } from '../../../../src/cluster/membership/api.ts';

/**
 * What `MembershipChecker` reads from the SWIM membership of one node process in a simulation. Tests substitute a
 * broken implementation to verify that the checker detects it.
 */
export interface WatchedMembership {
  readonly self: Member;
  /** True from when the node is up until it begins to leave. */
  readonly isUp: boolean;
  /** Number of failed or departed members that the node still remembers. */
  readonly goneCount: number;
  /** Number of updates that the node is still spreading by gossip. */
  readonly updateCount: number;
  /** The node's Lifeguard health score. It is 0 for a healthy node, and higher is worse. */
  readonly healthScore: number;
  /**
   * Reads a counter of the SWIM state machine: suspicions about itself that it refuted, stalls of its event loop,
   * suspicions whose expiry it delayed, members that restarted with a new epoch, and attempts to reach lost members.
   */
  count(name: 'refuted-self' | 'stalled' | 'suspicion-held' | 'life-replaced' | 'reconnect-tried'): number;
  members(): readonly Member[];
  /** Calls the listener for events from now on. */
  listen(listener: (event: MemberEvent) => void): void;
}

/** Adapts a production membership for the checker. */
export function watchedOf(membership: SwimMembership): WatchedMembership {
  const { swim: machine } = membership;
  return {
    get self() {
      return membership.self;
    },
    get isUp() {
      return machine.phase === 'up';
    },
    get goneCount() {
      return machine.view.goneCount;
    },
    get updateCount() {
      return machine.view.updateCount;
    },
    get healthScore() {
      return machine.view.healthScore;
    },
    count: (name) => machine.counts[name],
    members: () => membership.members(),
    listen: (listener) => void membership.listen(listener),
  };
}
