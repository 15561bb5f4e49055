import { ClusterError } from '../../base/errors.ts';
import type { CurrentGroupStrategy } from './api.ts';
import type { ResolvedSubscribeOptions } from './subscribe-options.ts';

export type MemberKind = 'subscription' | 'responder';

/**
 * Keeps the members of each group on this node consistent. A *group* is a set of subscriptions or responders of which
 * only one gets each event or request, and its *strategy* chooses that one. `Admission` registers each member here.
 *
 * All members of a group must use the same strategy. Members that get events from other nodes (the option `broker`)
 * must either all use `overflow: 'block'` or none of them: with `block` the publisher chooses the member itself,
 * otherwise this node chooses.
 */
export class LocalGroups {
  readonly #groups = new Map<string, GroupState>();

  /** Adds a member, or throws `group-conflict` and changes nothing. */
  join(options: ResolvedSubscribeOptions, kind: MemberKind): void {
    const { group, overflow } = options;
    if (group === undefined) return;
    const state = this.#groups.get(group.name) ?? { strategy: group.strategy, members: 0, lossless: 0, lossy: 0 };
    if (state.strategy !== group.strategy) {
      throw conflict(`group ${group.name} has strategy ${state.strategy} here, not ${group.strategy}`);
    }
    const overflowKind = findOverflowKind(options, kind);
    if (overflowKind !== undefined && state[overflowKind === 'lossy' ? 'lossless' : 'lossy'] > 0) {
      const existingPolicy = overflowKind === 'lossy' ? 'block' : 'another policy';
      throw conflict(
        `group ${group.name} has members with overflow ${existingPolicy} on this node; they cannot be mixed with ${overflow}`,
      );
    }
    state.members += 1;
    if (overflowKind !== undefined) state[overflowKind] += 1;
    this.#groups.set(group.name, state);
  }

  /** The strategy that this node's members of a group use. */
  findStrategy(group: string): CurrentGroupStrategy | undefined {
    return this.#groups.get(group)?.strategy;
  }

  leave(options: ResolvedSubscribeOptions, kind: MemberKind): void {
    const state = options.group === undefined ? undefined : this.#groups.get(options.group.name);
    if (state === undefined || options.group === undefined) return;
    const overflowKind = findOverflowKind(options, kind);
    if (overflowKind !== undefined) state[overflowKind] -= 1;
    state.members -= 1;
    if (state.members === 0) this.#groups.delete(options.group.name);
  }
}

interface GroupState {
  readonly strategy: CurrentGroupStrategy;
  members: number;
  /**
   * Numbers of subscriptions that get events from other nodes, with `overflow: 'block'` (`lossless`) and with another
   * policy (`lossy`).
   */
  lossless: number;
  lossy: number;
}

function findOverflowKind(
  { broker, overflow }: ResolvedSubscribeOptions,
  kind: MemberKind,
): 'lossless' | 'lossy' | undefined {
  if (!broker || kind === 'responder') return undefined;
  return overflow === 'block' ? 'lossless' : 'lossy';
}

function conflict(message: string): ClusterError {
  return new ClusterError('group-conflict', message);
}
