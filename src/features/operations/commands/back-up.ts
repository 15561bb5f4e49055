import { singleAttempt } from '../../../cluster/rpc/machine/retry-policy.ts';
import { ClusterError, withoutCode } from '../../../base/errors.ts';
import { isTransient } from '../../../base/failures.ts';
import { writeBackup } from '../backup-directory.ts';
import {
  type NodeCondition,
  invokeOnNode,
  operationsContract,
} from '../../../host/operations-service/operations-contract.ts';
import type { GuestCommandRuntime } from '../../../host/commands/command.ts';
import { listNames } from '../../../host/node-health.ts';

const pollIntervalMs = 250;
/**
 * Safety margin for `findRecordedMs`. Events from this last moment before the backup may not have reached their streams
 * yet.
 */
const inFlightMs = 1000;

/**
 * The state that each member has reported, by name. The fields that matter here are:
 * - `storage`: `folder` for a data directory, `other` for storage that cannot be backed up, or `none`.
 * - `unserved`: descriptions of the data that is unavailable until absent nodes return.
 * - `unsettled`: descriptions of what is still starting, moving or without a complete replica.
 * - `voters`: if the member is a voter of the embedded Raft registry, the addresses of all voters, and otherwise empty.
 */
type NodeStates = ReadonlyMap<string, NodeCondition>;

/**
 * Implements `scalebus backup`, which copies the data directories of all running nodes into `directory`. If data or a
 * majority of the registry's voters is missing because nodes are down, it still writes the backup, and then fails.
 */
export async function backUp(runtime: GuestCommandRuntime, directory: string): Promise<void> {
  const { guest, print, timeoutMs } = runtime;
  const conditions = await waitForMembers(runtime);
  const nodes = findNodesWithData(runtime, conditions);
  if (nodes.length === 0) throw new ClusterError('not-found', 'no node has a data directory; start nodes with --data');
  const missingMajority = await findMissingMajority(runtime, conditions);
  const missingData = missingMajority === undefined ? listUnavailableData(conditions) : [missingMajority];
  const metadata = { lacks: missingData, recordedMs: missingData.length > 0 ? undefined : findRecordedMs(conditions) };
  for (const [node, bytes] of await writeBackup(directory, { caller: guest, nodes, timeoutMs }, metadata)) {
    print({ node, bytes }, `copied ${node}: ${bytes} bytes`);
  }
  // The incomplete backup is not deleted, because a copy of what is left is most needed during an outage.
  if (missingData.length > 0) {
    const advice =
      missingMajority === undefined
        ? 'start these nodes, or declare them lost with scalebus lose'
        : 'it cannot be restored, so start them';
    const text = `${directory} is written, but is missing ${listNames(missingData)}: ${advice}, and make another backup`;
    throw new ClusterError('unavailable', text);
  }
}

/**
 * Describes the voters that are down, if the rest are no majority. The backup may then be missing committed writes, and
 * its registry could not elect a leader. A missing minority only causes a note.
 */
async function findMissingMajority(
  { guest, terminal }: GuestCommandRuntime,
  conditions: NodeStates,
): Promise<string | undefined> {
  const all = [...conditions.values()];
  const voterLists = all.map(listStoredVoters).filter((list) => list.length > 0);
  // Each running voter reports the full list of voters, but one that was removed may still report an outdated list. Use
  // the list that is reported by the largest fraction of the voters on it. The voters on it that have not reported it
  // are the missing ones.
  const countReporters = (list: readonly string[]): number =>
    voterLists.filter((other) => other.join() === list.join()).length;
  const [voters] = voterLists.toSorted(
    (left, right) => countReporters(right) / right.length - countReporters(left) / left.length,
  );
  if (voters === undefined) {
    // No member is a voter, although some use the embedded registry.
    return all.some(({ needsVoters }) => needsVoters === true) ? 'all voters' : undefined;
  }
  const missing = voters.length - countReporters(voters);
  if (missing <= 0) return undefined;
  const runningVoters = (await guest.members()).filter(
    ({ name }) => listStoredVoters(conditions.get(name)).join() === voters.join(),
  );
  // Try to name the missing voters. The list may have host names where the members have IP addresses, so a running
  // voter can stay unmatched. The message then says "among".
  const unmatched = voters.filter((voter) => !runningVoters.some(({ address }) => address === voter));
  const description = `${missing} of ${voters.length} voters (${unmatched.length > missing ? 'among ' : ''}${unmatched.join(', ')})`;
  if (2 * missing >= voters.length) return description;
  terminal.note(
    `the backup is missing ${description}; in a restore, a missing node starts with an empty data directory`,
  );
  return undefined;
}

/** The voter list in a node's data directory. Empty if the node is no voter. */
function listStoredVoters(condition: NodeCondition | undefined): readonly string[] {
  return condition?.votersOnFullDisk ?? condition?.voters ?? [];
}

function listUnavailableData(conditions: NodeStates): readonly string[] {
  return [...new Set([...conditions.values()].flatMap(({ unserved = [] }) => unserved))];
}

/**
 * Returns a time up to which the streams in the backup have recorded all events, which is stored with the backup. It is
 * `undefined` if any node with a data directory reports a problem, because a stream may then have stopped recording
 * earlier.
 */
function findRecordedMs(conditions: NodeStates): number | undefined {
  const nodesWithDirectory = [...conditions.values()].filter(({ storage }) => storage === 'folder');
  if (!nodesWithDirectory.every(({ isWorking, unsettled }) => isWorking === true && unsettled.length === 0)) {
    return undefined;
  }
  return Math.floor(Math.min(...nodesWithDirectory.map(({ wallMs }) => wallMs))) - inFlightMs;
}

function findNodesWithData(runtime: GuestCommandRuntime, conditions: NodeStates): readonly string[] {
  const nodes: string[] = [];
  for (const [node, { storage, slots }] of conditions) {
    if (storage === 'folder') nodes.push(node);
    // `slots` counts the groups of keyed state that the node owns.
    else if (storage === 'other' || slots > 0) {
      runtime.terminal.note(`the state of ${node} is not in the backup, because it has no data directory`);
    }
  }
  return nodes.toSorted();
}

/**
 * Polls until all members respond and no data waits for an absent node, or until the timeout. Gossip announces a new
 * member before there is a link to it, a busy member can be suspect briefly, and a failover takes some seconds.
 */
async function waitForMembers(runtime: GuestCommandRuntime): Promise<NodeStates> {
  const { guest, terminal, pause, timeoutMs } = runtime;
  const untilMs = terminal.clock.now() + timeoutMs;
  // A member that leaves during the wait stays in this map, so that the backup does not silently omit it.
  const statuses = new Map<string, string>();
  for (;;) {
    for (const name of statuses.keys()) statuses.set(name, 'gone');
    for (const { name, status } of await guest.members()) statuses.set(name, status);
    const result = await fetchConditions(runtime, statuses, untilMs);
    const isLate = terminal.clock.now() >= untilMs;
    if (result instanceof ClusterError) {
      if (isLate) throw result;
    } else if (isLate || listUnavailableData(result).length === 0) return result;
    await pause(pollIntervalMs);
  }
}

async function fetchConditions(
  { guest, terminal }: GuestCommandRuntime,
  statuses: ReadonlyMap<string, string>,
  untilMs: number,
): Promise<NodeStates | ClusterError> {
  const servingNodes = new Set((await guest.instances(operationsContract.name)).map(({ node }) => node));
  for (const [node, status] of statuses) {
    if (status === 'gone') {
      return missingNodeError(node, 'it has left the cluster or failed; the next backup leaves it out');
    }
    if (status !== 'alive') return missingNodeError(node, `it is ${status}; see scalebus members`);
    if (!servingNodes.has(node)) {
      return missingNodeError(node, 'it is still starting, or has no link');
    }
  }
  const conditions = new Map<string, NodeCondition>();
  for (const node of statuses.keys()) {
    const timeoutMs = Math.max(pollIntervalMs, Math.ceil(untilMs - terminal.clock.now()));
    try {
      conditions.set(node, await invokeOnNode(guest, { node, timeoutMs, ...singleAttempt }, 'condition', undefined));
    } catch (error) {
      const { code, message } = ClusterError.from(error, 'internal');
      // The services of a node that is stopping, hanging or restarting stay listed for a while.
      if (!isTransient(error) && code !== 'not-found') throw error;
      return missingNodeError(node, `it does not respond: ${withoutCode(message)}`, error);
    }
  }
  return conditions;
}

function missingNodeError(node: string, why: string, cause?: unknown): ClusterError {
  return new ClusterError('unavailable', `the backup would be missing ${node}: ${why}`, { cause });
}
