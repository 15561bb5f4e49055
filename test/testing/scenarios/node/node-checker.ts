/**
 * The final checks of the `nodes` simulation scenario, made after all faults have ended. `names` lists all nodes of the
 * cluster, and each function returns one sentence for each violation.
 */
import type { Member } from '../../../../src/cluster/membership/api.ts';

/** One node's member list after all faults have ended. */
export interface NodeView {
  readonly name: string;
  readonly members: readonly Pick<Member, 'name' | 'status'>[];
}

/** Each node must see exactly the nodes of `names` as alive. */
export function findViewErrors(names: readonly string[], views: readonly NodeView[]): string[] {
  return views.flatMap(({ name, members }) => {
    const alive = members.filter(({ status }) => status === 'alive').map((member) => member.name);
    if (isEachOnce(names, alive)) return [];
    return `${name} sees ${members.map((member) => `${member.name} ${member.status}`).join(', ')} after healing`;
  });
}

/** A node must know exactly one instance of the service on each node. */
export function findInstanceErrors(names: readonly string[], node: string, known: readonly string[]): string[] {
  return isEachOnce(names, known) ? [] : [`${node} knows ${known.join()} as instances`];
}

/** Each node must receive the event exactly once. `receivedBy` has the node name of each delivery. */
export function findEventErrors(names: readonly string[], from: string, receivedBy: readonly string[]): string[] {
  return names.flatMap((name) => {
    const times = receivedBy.filter((one) => one === name).length;
    return times === 1 ? [] : `${name} got the event of ${from} ${times} times`;
  });
}

function isEachOnce(names: readonly string[], found: readonly string[]): boolean {
  return found.length === names.length && names.every((name) => found.includes(name));
}
