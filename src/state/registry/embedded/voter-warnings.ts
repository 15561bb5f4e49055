/**
 * The warnings about the embedded registry that `scalebus status` shows to the operator. Voters are the nodes that keep
 * the registry by Raft, and it works only while a majority of them respond.
 */
import type { Concern, HealthFinding } from '../../../host/node-health.ts';
import { nearlyFullPercent } from '../machine/admission.ts';
import type { Voter } from '../machine/raft/raft-entry.ts';
import { stateLimits } from '../machine/replicated-state.ts';
import type { Reachability } from './voter-peers.ts';

function describeUndialable(address: string): Omit<Concern, 'subject'> {
  const isIpAddress = /^(?:\[|[\d.]+:)/.test(address);
  return {
    kind: 'at-risk',
    message: 'It votes over a connection that it has opened, but its address does not lead to it. So it cannot lead.',
    remedy: isIpAddress
      ? `Check the firewall, and stop no other voter. A voter cannot change its IP address. If it has moved, start it at the old one, or run \`scalebus registry voters remove ${address}\`, and add another one.`
      : 'Check DNS and the firewall, and stop no other voter. If it has just moved, wait until DNS has its address.',
  };
}

/**
 * Returns one warning for each voter that does not respond at its address. `reachabilityOf` returns `dialed` for a
 * healthy voter, `undialed` for one that responds only on a connection that it opened itself, and otherwise `silent`.
 * The `drain` command depends on the format of `subject`.
 */
export function findVoterWarnings(
  voters: readonly Voter[],
  reachabilityOf: (id: string) => Reachability,
): readonly Concern[] {
  const responding = voters.filter(({ id }) => reachabilityOf(id) !== 'silent').length;
  const majority = Math.floor(voters.length / 2) + 1;
  const hasMajority = responding >= majority;
  return voters.flatMap(({ id, address }): Concern | [] => {
    const [reachability, subject] = [reachabilityOf(id), `voter ${address}`];
    if (reachability !== 'silent') return reachability === 'dialed' ? [] : { ...describeUndialable(address), subject };
    return {
      kind: hasMajority ? 'at-risk' : 'stopped',
      subject,
      message: `It does not answer. The registry has ${responding} of its ${voters.length} voters, and needs ${majority}.`,
      remedy: hasMajority
        ? `Start its node or repair the network, and stop no other voter. If it is gone for good, run \`scalebus registry voters remove ${address}\`, and add another one.`
        : 'Start its node with its data directory, or repair the network. The registry then resumes automatically.',
    };
  });
}

/**
 * Reports a difference between the voters in the options (`configuredVoters`, where `self` means this node alone) and
 * the actual ones. Only too few voters is a risk. After a voter was replaced or removed, running nodes have the old
 * option until they restart, which is harmless.
 */
export function compareVoters(
  configuredVoters: readonly string[] | 'self',
  voters: readonly string[],
): readonly HealthFinding[] {
  if (configuredVoters === 'self' || configuredVoters.length === 0) return [];
  const [configured, actual] = [configuredVoters, voters].map((list) => list.toSorted().join(', '));
  if (configured === actual) return [];
  const finding = {
    subject: 'option registry',
    message: `It names the voters ${configured}, but the registry has ${actual}.`,
    remedy: voters.some((one) => configuredVoters.includes(one))
      ? 'The option only begins a registry. Add each missing voter with `scalebus registry voters add ADDRESS`, or correct the option and restart the node.'
      : 'The option only begins a registry. Correct it, or restore a backup with new voters if the cluster has moved.',
  };
  return [{ ...finding, kind: voters.length < Math.min(configuredVoters.length, 3) ? 'at-risk' : 'notice' }];
}

/** Reports when the total size of all keys and values nears or reaches its limit. */
export function checkRegistrySize(bytes: number): readonly HealthFinding[] {
  const percent = Math.floor((100 * bytes) / stateLimits.bytesMax);
  if (percent < nearlyFullPercent) return [];
  const finding = { subject: 'size of the registry', remedy: 'Delete keys, resources or runs of jobs.' };
  const message = `It is at ${percent} % of its limit, so jobs cannot store new runs in it.`;
  if (percent < 100) return [{ ...finding, kind: 'notice', message }];
  return [{ ...finding, kind: 'stopped', message: 'It has reached its limit, so the registry refuses writes.' }];
}
