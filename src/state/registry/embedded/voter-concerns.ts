import type { Concern } from '../../../host/concerns.js';
import type { Voter } from '../machine/raft/raft-entry.js';
import type { Reach } from './voter-peers.js';

const undialed: Omit<Concern, 'subject'> = {
  kind: 'at-risk',
  message: 'It votes over a connection that it has opened, but its address does not lead to it. So it cannot lead.',
  remedy: 'Check DNS and the firewall, and stop no other voter. If it has just moved, wait until DNS has its address.',
};

/** One warning for each voter that does not answer at its address. `drain` looks for their subjects. */
export function findVoterConcerns(voters: readonly Voter[], reachOf: (id: string) => Reach): readonly Concern[] {
  const answering = voters.filter(({ id }) => reachOf(id) !== 'silent').length;
  const majority = Math.floor(voters.length / 2) + 1;
  const hasMajority = answering >= majority;
  return voters.flatMap(({ id, address }): Concern | [] => {
    const [reach, subject] = [reachOf(id), `voter ${address}`];
    if (reach !== 'silent') return reach === 'dialed' ? [] : { ...undialed, subject };
    return {
      kind: hasMajority ? 'at-risk' : 'stopped',
      subject,
      message: `It does not answer. The registry has ${answering} of its ${voters.length} voters, and needs ${majority}.`,
      remedy: hasMajority
        ? `Start its node or repair the network, and stop no other voter. If it is gone for good, run \`scalebus registry voters remove ${address}\`, and add another one.`
        : 'Start its node with its data folder, or repair the network. The registry then goes on by itself.',
    };
  });
}
