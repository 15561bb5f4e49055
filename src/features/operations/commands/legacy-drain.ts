/** Drains nodes of release 0.2.0, whose own checks never pass in a cluster with partitioned streams. */
import { singleAttempt } from '../../../cluster/rpc/machine/retry-policy.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { fetchCondition } from '../../../host/operations-service/legacy-condition.ts';
import type { GuestCommandRuntime } from '../../../host/commands/command.ts';

const checkEveryMs = 500;

/**
 * Whether `scalebus drain` has to check on behalf of the node that it is safe to stop. If the node does not respond,
 * the request is retried while `remainingMs`, the remaining wait, is positive. Returns false if the user lacks the
 * permission to list streams, which the check needs. The node then runs its own check.
 */
export async function misjudgesPartitions(
  { guest, pause }: GuestCommandRuntime,
  name: string,
  remainingMs: () => number,
): Promise<boolean> {
  for (;;) {
    try {
      // `fetchCondition` sets `isCorrected` if it had to correct the node's report. That happens if the node's release
      // misjudges partitioned streams, and the cluster has some.
      return (await fetchCondition(guest, name, singleAttempt)).isCorrected;
    } catch (error) {
      if (readField(error, 'code') === 'unauthorized') return false;
      if (remainingMs() <= 0) throw error;
    }
    await pause(checkEveryMs);
  }
}

/** Runs the checks of a drain on behalf of the node. `describeWait` returns an empty string when the node may stop. */
export async function awaitSafeStop(
  { pause, terminal }: GuestCommandRuntime,
  name: string,
  remainingMs: () => number,
  describeWait: () => Promise<string>,
): Promise<void> {
  // Normally a node announces that it is the next to stop, so that other drains wait. A command cannot do that for it,
  // so two such commands could pass their checks at the same moment. Warn the user.
  terminal.note(`${name} runs 0.2.0, so this command checks the partitions for it: start no other drain meanwhile`);
  for (let reasons = await describeWait(); reasons !== ''; reasons = await describeWait()) {
    if (remainingMs() <= 0) throw new ClusterError('unavailable', `${name} keeps running, ${reasons}`);
    await pause(checkEveryMs);
  }
}
