import { ClusterError, errorText, readField } from '../../../base/errors.ts';
import { endsInTime, sleep } from '../../../base/time/waiting.ts';
import { withProcessKeptAlive, NodeClock } from '../../../io/nodejs/node-clock.ts';
import type { GuestNode, MemberView } from '../../../host/commands/guest-node.ts';
import {
  fetchCondition,
  findDrainObstacles,
  obstaclesToText,
} from '../../../host/operations-service/drain-obstacles.ts';
import { invokeOnNode, operationsContract } from '../../../host/operations-service/operations-contract.ts';
import type { GuestCommandRuntime } from '../../../host/commands/command.ts';

const stopMaxMs = 120_000;
const explainIntervalMs = 3000;
const pollIntervalMs = 100;
const checkEveryMs = 500;
const replicaWaitMs = 5000;

/**
 * Implements `scalebus drain`, which moves the work of a node to the others and then stops it. The node itself waits
 * until that is safe, for up to `waitMs`, and 0 skips the check. It is safe when no other node is being drained, and
 * nothing is *unsettled*: no data is still starting, moving or without a complete replica. The command prints what the
 * node is waiting for, and resolves when the node has left the cluster.
 *
 * The command connects as a guest, without joining the cluster. `guest.host` is the node to which it is connected.
 */
export async function drainNode(runtime: GuestCommandRuntime, name: string, waitMs: number): Promise<void> {
  const { guest, print } = runtime;
  const member = (await guest.members()).find((one) => one.name === name);
  if (member === undefined) throw new ClusterError('not-found', `there is no node ${name}; see scalebus members`);
  await awaitService(runtime, name);
  await explainWait(runtime, name, requestDrain(runtime, name, waitMs));
  const clock = withProcessKeptAlive(new NodeClock());
  const untilMs = clock.now() + stopMaxMs;
  while (await isMember(guest, member)) {
    if (clock.now() > untilMs) {
      throw new ClusterError('deadline-exceeded', `${name} has not stopped in time; see its log`);
    }
    await sleep(clock, pollIntervalMs);
  }
  print({ drained: name }, `drained ${name}`);
  if (guest.host.name !== name) await warnIfUnsettled(runtime, name);
}

/**
 * Warns if the drain has left data without replicas. A node stops even if its handover has timed out, and only the
 * other nodes can show that afterwards.
 */
async function warnIfUnsettled({ guest, pause, terminal }: GuestCommandRuntime, name: string): Promise<void> {
  const advice = 'keep its data directory, and stop no other node until you have checked scalebus status';
  try {
    let unsettled = await findUnsettled(guest, name);
    for (let waitedMs = 0; unsettled.length > 0 && waitedMs < replicaWaitMs; waitedMs += checkEveryMs) {
      await pause(checkEveryMs);
      unsettled = await findUnsettled(guest, name);
    }
    if (unsettled.length === 0) return;
    terminal.note(`${name} has stopped, but ${obstaclesToText({ problems: unsettled, drainingNodes: [] })}: ${advice}`);
  } catch (error) {
    terminal.note(`${name} has stopped, but the other nodes could not be checked (${errorText(error)}): ${advice}`);
  }
}

/** Describes what is still starting, is moving, or has no complete replica on the remaining nodes. */
async function findUnsettled(guest: GuestNode, drained: string): Promise<readonly string[]> {
  const [members, instances] = await Promise.all([guest.members(), guest.instances(operationsContract.name)]);
  // The node has been started again, so data is moving back to it.
  if (members.some(({ name }) => name === drained)) return [];
  const others = instances.filter(({ node }) => node !== drained);
  const conditions = await Promise.all(
    others.map(async ({ node }) => [node, await fetchCondition(guest, node)] as const),
  );
  const storing = conditions.filter(([, { storage }]) => storage !== 'none');
  // If only one node with storage remains, its data cannot have replicas, however well the handover went. That is no
  // reason for a warning.
  if (storing.length < 2) return [];
  return storing.flatMap(([node, { unsettled }]) => unsettled.map((text) => `on ${node} ${text}`));
}

/**
 * Waits until the node offers the operations service. Gossip announces a new member before its link has delivered its
 * services.
 */
async function awaitService({ guest, pause, timeoutMs }: GuestCommandRuntime, name: string): Promise<void> {
  for (let waitedMs = 0; ; waitedMs += pollIntervalMs) {
    if ((await guest.instances(operationsContract.name)).some(({ node }) => node === name)) return;
    if (waitedMs >= timeoutMs) {
      throw new ClusterError('unavailable', `${name} cannot be reached; send it SIGTERM`);
    }
    await pause(pollIntervalMs);
  }
}

async function requestDrain(runtime: GuestCommandRuntime, name: string, waitMs: number): Promise<void> {
  await invokeOnNode(runtime.guest, { node: name, timeoutMs: waitMs + runtime.timeoutMs }, 'drain', { waitMs });
}

/** Settles like `drained`. Until then, it prints what the node is waiting for whenever that changes. */
async function explainWait(
  { guest, terminal }: GuestCommandRuntime,
  name: string,
  drained: Promise<void>,
): Promise<void> {
  const clock = new NodeClock();
  let lastMessage = '';
  while (!(await endsInTime(clock, explainIntervalMs, drained))) {
    const found = describeWait(guest, name).catch(
      (error: unknown) => `and the reason is not known: ${errorText(error)}`,
    );
    const text = await Promise.race([drained.then(() => ''), found]);
    if (text !== '' && text !== lastMessage) terminal.note(`${name} waits, ${text}`);
    lastMessage = text;
  }
}

async function describeWait(guest: GuestNode, name: string): Promise<string> {
  const [members, instances] = await Promise.all([guest.members(), guest.instances(operationsContract.name)]);
  const { problems: unsettled, drainingNodes: otherDrainingNodes } = await findDrainObstacles(
    guest,
    name,
    members,
    instances,
  );
  // Sort the reasons, because the nodes respond in any order.
  const reasons = obstaclesToText({ problems: unsettled.toSorted(), drainingNodes: otherDrainingNodes.toSorted() });
  return reasons === '' ? '' : `because ${reasons}`;
}

/** Whether the same process is still a member. A restarted node has a higher epoch. */
async function isMember(guest: GuestNode, { name, epoch }: MemberView): Promise<boolean> {
  try {
    return (await guest.members()).some((one) => one.name === name && one.epoch === epoch);
  } catch (error) {
    // If this command is connected to the drained node, that node refuses its calls once it has handed everything over.
    // So any error but a timeout means that the node has left.
    if (guest.host.name === name && readField(error, 'code') !== 'deadline-exceeded') return false;
    throw error;
  }
}
