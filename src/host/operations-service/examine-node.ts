import type { HostNode } from '../host-node.ts';
import { nodeServiceName } from '../node-version.ts';
import { failure, type Finding, warnUnless, weakPointToFinding } from './finding.ts';
import { judgeMachine, readMachineInfo } from './machine-checks.ts';
import { checkClock } from './check-clock.ts';
import { type NodeCondition, operationsContract } from './operations-contract.ts';
import { compareVersions, describeVersion } from './version-checks.ts';
import { type Concern, healthOf } from '../node-health.ts';

/**
 * Maximum number of peers whose clocks are compared. One wrong clock differs from all others, so a few comparisons find
 * it.
 */
const clocksMax = 3;

/**
 * The checks of `scalebus doctor` that a running node can run on itself. They open no socket and write no file.
 * `unsettled` describes what is still starting, is moving, or has no complete replica on this node.
 */
export async function examineNode(
  { name, rpc, parts }: HostNode,
  { unsettled }: NodeCondition,
): Promise<readonly Finding[]> {
  const others = rpc.instances(operationsContract.name).flatMap(({ node }) => (node === name ? [] : node));
  const clocks = others
    .toSorted()
    .slice(0, clocksMax)
    .map((node) =>
      checkClock(parts.clock, rpc, { node, timeoutMs: 3000 }).catch((error: unknown) =>
        failure(`clock of ${node}`, error, 'see the log of that node'),
      ),
    );
  return [
    describeVersion(),
    ...judgeMachine(await readMachineInfo()),
    compareVersions(rpc.instances(nodeServiceName)),
    ...(await Promise.all(clocks)),
    warnUnless(
      unsettled.length === 0,
      'copies',
      unsettled.join('; ') || 'nothing is being copied',
      'wait before you stop a node',
    ),
    // `weakPoints` are single points of failure.
    ...healthOf({ parts }).weakPoints().map(weakPointToFinding),
    ...healthOf({ parts }).listRaisedWarnings().map(warningToFinding),
  ];
}

function warningToFinding({ kind, subject, message, remedy }: Concern): Finding {
  return { check: subject, result: kind === 'at-risk' ? 'warning' : 'failed', text: message, advice: remedy };
}
