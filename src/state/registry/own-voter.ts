import { perNode } from '../../host/host-of.ts';

/** Whether the node is the only voter although its options name none. `settleVoters` decides that. */
export const ownVoterOf = perNode('own voter', () => ({ isOwnVoter: false }));
