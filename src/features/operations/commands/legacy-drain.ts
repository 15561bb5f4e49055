/** Drains nodes of release 0.2.0, whose own checks never pass in a cluster with partitioned streams. */
import { singleAttempt } from '../../../cluster/rpc/machine/retry-policy.js';
import { ClusterError, readField } from '../../../base/errors.js';
import { fetchCondition } from '../../../host/operations-service/legacy-condition.js';
import type { GuestCommandRuntime } from '../../../host/commands/command.js';

const checkEveryMs = 500;

/**
 * Whether `scalebus drain` has to check on behalf of the node that it is safe to stop. A busy node is retried while
 * `remainingMs`, the remaining wait, is positive. If the login may not list streams, the node runs its own checks.
 */
export async function misjudgesPartitions(
  { guest, pause }: GuestCommandRuntime,
  name: string,
  remainingMs: () => number,
): Promise<boolean> {
  for (;;) {
    try {
      // `isCorrected` means that the node misreports partitioned streams, and the cluster has some.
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
  // Only a node can announce that it stops next, so two such commands could pass their checks at the same moment.
  terminal.note(`${name} runs 0.2.0, so this command checks the partitions for it: start no other drain meanwhile`);
  for (let reasons = await describeWait(); reasons !== ''; reasons = await describeWait()) {
    if (remainingMs() <= 0) throw new ClusterError('unavailable', `${name} keeps running, ${reasons}`);
    await pause(checkEveryMs);
  }
}
