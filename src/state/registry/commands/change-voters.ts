import { addressToText, findAddress } from '../../../base/address.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { CommandRuntime } from '../../../host/commands/command.ts';
import { slowVotersHint } from '../api/voters.ts';
import type { VoterStatus } from '../machine/responses.ts';

/**
 * Reads and changes the set of voters, the nodes that keep the embedded registry by Raft, either directly or through
 * the console.
 */
export interface VoterAdmin {
  voters(): Promise<ReadonlyMap<string, Pick<VoterStatus, 'role' | 'node' | 'term' | 'index'> | Error>>;
  changeVoters(change: 'add' | 'remove', address: string): Promise<void>;
}

/** `scalebus registry voters status`. Fails if there is no leader. */
export async function showVoters({ print }: CommandRuntime, voters: VoterAdmin): Promise<void> {
  let hasLeader = false;
  for (const [address, status] of await voters.voters()) {
    if (status instanceof Error) {
      print({ address, role: 'down', error: status.message }, `${address}  down       ${status.message}`);
      continue;
    }
    const { role, node, term, index } = status;
    hasLeader ||= role === 'leader';
    print({ address, role, node, term, index }, `${address}  ${role.padEnd(9)}  ${node}, term ${term}, entry ${index}`);
  }
  if (!hasLeader) {
    throw new ClusterError(
      'quorum-lost',
      `no voter leads: a majority must run, and the first start needs all voters with the same --registry. ${slowVotersHint}`,
    );
  }
}

/** `scalebus registry voters add` and `remove`. */
export async function changeVoters(
  runtime: CommandRuntime,
  voters: VoterAdmin,
  change: 'add' | 'remove',
  addressArgument: string,
): Promise<void> {
  const parsedAddress = findAddress(addressArgument);
  if (parsedAddress === undefined) {
    throw new ClusterError('invalid-options', `the voter is ${JSON.stringify(addressArgument)}; expected HOST:PORT`);
  }
  const address = addressToText(parsedAddress);
  const previousVoters = [...(await voters.voters()).keys()];
  if (change === 'remove' && !previousVoters.includes(address)) {
    throw new ClusterError('not-found', `${address} is not a voter; the voters are ${previousVoters.join(', ')}`);
  }
  await voters.changeVoters(change, address);
  await showVoters(runtime, voters);
  const count = change === 'add' ? new Set([...previousVoters, address]).size : previousVoters.length - 1;
  if (count % 2 === 0) {
    runtime.terminal.note(`${count} voters survive no more failures than ${count - 1}: add or remove one more`);
  }
}
