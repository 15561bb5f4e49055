import type { SwimMembership } from '../../../cluster/membership/swim-membership.js';
import type { Member, MemberEvent } from '../../../cluster/membership/api.js';

/** The checker's view of one process of a node. Tests substitute a broken one to verify that the checker detects it. */
export interface WatchedMembership {
  readonly self: Member;
  /** True from when the node is up until it begins to leave. */
  readonly isUp: boolean;
  readonly goneCount: number;
  readonly updateCount: number;
  readonly healthScore: number;
  /** Reads a counter of the state machine. */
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
