/**
 * The health warnings about missing replicas that `scalebus status` shows. They cover streams, and the keyed state of
 * placement, in which a role is one kind of state (such as devices) and a slot is a group of its keys.
 */
import { isFileStream } from '../../cluster/access/system-names.ts';
import { type Concern, listNames } from '../../host/node-health.ts';
import { type DataNode, describeRole, type StorageLayout } from './weak-points.ts';

/**
 * Warns about the data of one node that has fewer replicas than it should. A node can have thousands of streams, so
 * they share one warning.
 */
export function findMissingReplicas(layout: StorageLayout): readonly Concern[] {
  return [
    ...checkLeaders(layout),
    ...checkNodeCount(layout),
    ...checkOptionAgreement(layout),
    ...checkReplicas(layout),
  ];
}

function checkLeaders({ leaderless }: StorageLayout): readonly Concern[] {
  if (leaderless.length === 0) return [];
  const leaders = listNames([...new Set(leaderless.map(({ home: leader }) => leader))]);
  const message = `Their leader is down, and no replica has taken over: ${listNames(leaderless.map(({ name }) => name))}.`;
  return [{ kind: 'stopped', subject: 'streams', message, remedy: `Start ${leaders}, or repair the network.` }];
}

/**
 * Checks that there are enough nodes and machines for the number of replicas. With three replicas and only two running nodes,
 * placement reports a slot as complete once both have it. `checkReplicas` therefore finds nothing, and only this check
 * reveals the missing third replica.
 */
function checkNodeCount({ copies, dataNodes, self }: StorageLayout): readonly Concern[] {
  const names = dataNodes.map(({ name }) => name);
  if (copies === undefined || !names.includes(self)) return [];
  const machines = [...new Set(dataNodes.map(({ machine }) => machine))];
  const toWarning = (shortage: string, remedy: string): readonly Concern[] => [
    {
      kind: 'at-risk',
      subject: 'number of replicas',
      message: `The data should have ${copies} replicas, but ${shortage}.`,
      remedy,
    },
  ];
  if (names.length < copies) {
    const shortage = `the only nodes that run with a data directory are: ${listNames(names)}`;
    return toWarning(shortage, 'Start the missing node, or add one.');
  }
  // If all nodes run on one machine, that is the intended setup and not an outage. `weak-points.ts` reports it as a
  // single point of failure instead.
  if (machines.length === 1 || machines.length >= copies) return [];
  const shortage = `the nodes with a data directory run only on these machines: ${listNames(machines)}`;
  return toWarning(shortage, 'Start the missing machine, or add one.');
}

/**
 * Checks that the nodes agree on the number of replicas. While they disagree, streams and roles may be defined with fewer
 * replicas than they should have. `checkReplicas` compares with those definitions, so it would not notice.
 */
function checkOptionAgreement({ copies, dataNodes }: StorageLayout): readonly Concern[] {
  const groups = copies === undefined ? undefined : findDisagreement(dataNodes);
  if (groups === undefined) return [];
  const message = `The number of replicas is ${groups}, so data can have fewer replicas than you expect.`;
  const remedy = 'Give all nodes with a data directory the same `registry` and `copies`, and restart them in turn.';
  return [{ kind: 'at-risk', subject: 'values of copies', message, remedy }];
}

/** If the nodes differ in their number of replicas, lists them by it, as in `3 on a, b; 1 on c`. */
function findDisagreement(nodes: readonly DataNode[]): string | undefined {
  const groups = ([3, 2, 1, undefined] as const).flatMap((value) => {
    const names = nodes.filter(({ copies }) => copies === value).map(({ name }) => name);
    return names.length === 0 ? [] : `${value ?? 'not set'} on ${listNames(names)}`;
  });
  return groups.length > 1 ? groups.join('; ') : undefined;
}

function checkReplicas({ streams, roles, dataNodes, copies: requested }: StorageLayout): readonly Concern[] {
  // A stored file gets a second replica by default, if there is a node for it. Nobody has requested that, so a single
  // node gets no warning.
  const isAlone = requested === 1 && dataNodes.length === 1;
  const names = [
    ...streams.flatMap(({ name, replicas, definition: { copies = 1 } }) =>
      replicas < copies && !(isAlone && isFileStream(name)) ? [`stream ${name} (${replicas} of ${copies})`] : [],
    ),
    // `incomplete` counts the slots whose follower is not in sync.
    ...roles.flatMap(({ role, incomplete }) => (incomplete > 0 ? [describeRole(role)] : [])),
  ];
  if (names.length === 0) return [];
  const remedy =
    'Stop no node. If enough nodes run and their disks have free space, the replicas are made by themselves.';
  return [
    { kind: 'at-risk', subject: 'copies', message: `These lack an in-sync replica: ${listNames(names)}.`, remedy },
  ];
}
