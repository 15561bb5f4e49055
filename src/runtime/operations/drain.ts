import { ClusterError, withoutCode } from '../../core/errors.js';
import { checkInteger } from '../../core/option-checks.js';
import type { ClusterNode } from '../cluster-node.js';
import { after } from '../../core/clock.js';
import { type DrainRequest, operate, operationsContract } from './operations-contract.js';

const drained = new WeakSet<ClusterNode>();

/** Says whether an operator has stopped this node. */
export function wasDrained(node: ClusterNode): boolean {
  return drained.has(node);
}

/** Waits until the cluster can do without this node, and begins to stop it. Rejects with `unavailable`, and the node keeps running. */
export async function drain(node: ClusterNode, { waitMs }: DrainRequest, signal?: AbortSignal): Promise<void> {
  checkInteger('waitMs', waitMs, 0, 86_400_000);
  const { clock, logger } = node.parts;
  const untilMs = after(clock.now(), waitMs);
  let reasons = waitMs === 0 ? [] : await findReasonsToWait(node);
  while (reasons.length > 0 && node.state === 'running') {
    if (clock.now() >= untilMs) {
      throw new ClusterError('unavailable', `${node.name} keeps running, because ${reasons.slice(0, 5).join('; ')}`);
    }
    await new Promise<void>((resolve) => void clock.setTimer(after(clock.now(), 200), resolve));
    signal?.throwIfAborted();
    reasons = await findReasonsToWait(node);
  }
  drained.add(node);
  logger.info('this node is drained, and stops');
  node.stop().catch((error: unknown) => logger.error('the node stopped with an error', { error }));
}

async function findReasonsToWait(node: ClusterNode): Promise<readonly string[]> {
  const suspects = node.members().filter(({ status }) => status !== 'alive');
  const others = await Promise.all(
    node.rpc.instances(operationsContract.name).map(({ node: name }) =>
      operate(node.rpc, { node: name, timeoutMs: 3000 }, 'condition', undefined).then(
        ({ unsettled }) => unsettled.map((text) => `on ${name} ${text}`),
        (error: unknown) => [`${name} does not answer: ${withoutCode(ClusterError.from(error, 'internal').message)}`],
      ),
    ),
  );
  return [...suspects.map(({ name, status }) => `${name} is ${status}`), ...others.flat()];
}
