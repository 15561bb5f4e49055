import { ClusterError, readField } from '../../../core/errors.js';
import { sleep } from '../../../core/time/waiting.js';
import { holdProcess, NodeClock } from '../../../io/nodejs/node-clock.js';
import type { GuestNode, MemberView } from '../../../host/commands/guest-node.js';
import { operate, operationsContract } from '../operations-contract.js';
import type { GuestWork } from '../../../host/commands/command.js';

const stopMaxMs = 120_000;

/** `scalebus drain`: ends when the node has left the cluster. */
export async function drainNode({ guest, print, timeoutMs }: GuestWork, name: string, waitMs: number): Promise<void> {
  const member = (await guest.members()).find((one) => one.name === name);
  if (member === undefined) throw new ClusterError('not-found', `there is no node ${name}; see scalebus members`);
  if (!(await guest.instances(operationsContract.name)).some(({ node }) => node === name)) {
    throw new ClusterError('unavailable', `${name} cannot be reached, or its release has no drain; send it SIGTERM`);
  }
  await operate(guest, { node: name, timeoutMs: waitMs + timeoutMs }, 'drain', { waitMs });
  const clock = holdProcess(new NodeClock());
  const untilMs = clock.now() + stopMaxMs;
  while (await isMember(guest, member)) {
    if (clock.now() > untilMs) {
      throw new ClusterError('deadline-exceeded', `${name} has not stopped in time; see its log`);
    }
    await sleep(clock, 100);
  }
  print({ drained: name }, `drained ${name}`);
}

async function isMember(guest: GuestNode, { name, epoch }: MemberView): Promise<boolean> {
  try {
    return (await guest.members()).some((one) => one.name === name && one.epoch === epoch);
  } catch (error) {
    // A node refuses its own guests when it has handed everything over.
    if (guest.host.name === name && readField(error, 'code') !== 'deadline-exceeded') return false;
    throw error;
  }
}
