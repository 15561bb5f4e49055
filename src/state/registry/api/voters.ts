export type { NodeRegistry, Voters } from '../node-registry.ts';
export { ownVoterOf } from '../own-voter.ts';

/**
 * A hint for errors about unreachable voters, because overloaded voters cannot be distinguished from ones that are
 * down.
 */
export const slowVotersHint =
  'If all run, they may be too slow to elect a leader: check their CPU load, their disks and the network';
