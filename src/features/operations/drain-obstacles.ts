import { ClusterError, withoutCode } from '../../base/errors.js';
import { askCondition } from './legacy-condition.js';
import type { NodeCondition, OperationsCaller } from './operations-contract.js';

/** What a drain waits for. */
export interface DrainObstacles {
  readonly unsettled: readonly string[];
  /** The other nodes that are being drained. */
  readonly rivals: readonly string[];
}

/** The first five obstacles for a person. Empty if there is none. */
export function obstaclesToText({ unsettled, rivals }: DrainObstacles): string {
  return [...unsettled, ...rivals.map((name) => `${name} is being drained`)].slice(0, 5).join('; ');
}

/** Asks each of the `instances` of the operations what speaks against the stop of the node `drained`. */
export async function findDrainObstacles(
  caller: OperationsCaller,
  drained: string,
  members: readonly { readonly name: string; readonly address: string; readonly status: string }[],
  instances: readonly { readonly node: string }[],
): Promise<DrainObstacles> {
  const unsettled = members.flatMap(({ name, status }) => (status === 'alive' ? [] : [`${name} is ${status}`]));
  const rivals: string[] = [];
  const votes = new Map<string, NodeCondition['voters']>();
  const unreached = new Set<string>();
  const ask = async (name: string): Promise<void> => {
    try {
      const condition = await askCondition(caller, name);
      unsettled.push(...condition.unsettled.map((text) => `on ${name} ${text}`));
      for (const { node, reason } of condition.needed ?? []) if (node === drained) unsettled.push(reason);
      if (name !== drained && condition.isNextToStop) rivals.push(name);
      votes.set(name, condition.voters);
      for (const address of condition.unreached ?? []) unreached.add(address);
    } catch (error) {
      unsettled.push(`${name} does not answer: ${withoutCode(ClusterError.from(error, 'internal').message)}`);
    }
  };
  await Promise.all(instances.map(({ node: name }) => ask(name)));
  // These answer here, over a link that they have opened.
  const cutOff = members.filter(({ name, address }) => name !== drained && votes.has(name) && unreached.has(address));
  if (isVoteNeeded(votes.get(drained) ?? [], [...votes.values()], cutOff.length)) {
    const causes = cutOff.map(({ address }) => `, as the voter ${address} does not answer at that address`);
    unsettled.push(`the registry would lose its majority${causes.join('')}`);
  }
  return { unsettled, rivals };
}

/** A removed voter may not have learned of its removal, but its list differs. With fewer than three voters, waiting would not help. */
function isVoteNeeded(own: readonly string[], lists: readonly NodeCondition['voters'][], unreached: number): boolean {
  const present = lists.filter((list = own) => list.join() === own.join()).length;
  const majority = Math.floor(own.length / 2) + 1;
  return own.length >= 3 && present >= majority && present - unreached <= majority;
}
