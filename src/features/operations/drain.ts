import { ClusterError, withoutCode } from '../../core/errors.js';
import { checkInteger } from '../../core/option-checks.js';
import type { HostNode } from '../../host/host-node.js';
import { after } from '../../core/clock.js';
import { sleep } from '../../core/time/waiting.js';
import { type DrainRequest, type NodeCondition, operate, operationsContract } from './operations-contract.js';
import { perNode } from '../../host/host-of.js';

/** `claims` are the drains of a node that have found no reason to wait. */
const drainsOf = perNode('drains', () => ({ isDrained: false, claims: new Set<object>() }));

/** Says whether the drains of other nodes have to wait for this one. */
export function isNextToStop(node: HostNode): boolean {
  return wasDrained(node) || drainsOf(node).claims.size > 0;
}

/** Says whether an operator has stopped this node. */
export function wasDrained(node: HostNode): boolean {
  return drainsOf(node).isDrained;
}

/** Waits until the cluster can do without this node, and begins to stop it. Rejects with `unavailable`, and the node keeps running. */
export async function drain(node: HostNode, { waitMs }: DrainRequest, signal?: AbortSignal): Promise<void> {
  checkInteger('waitMs', waitMs, 0, 86_400_000);
  const { logger } = node.parts;
  const claim = {};
  const own = drainsOf(node).claims;
  try {
    if (waitMs > 0) {
      await awaitTurn(node, waitMs, (isNext) => void (isNext ? own.add(claim) : own.delete(claim)), signal);
    }
    drainsOf(node).isDrained = true;
  } finally {
    own.delete(claim);
  }
  logger.info('this node is drained, and stops');
  node.stop().catch((error: unknown) => logger.error('the node stopped with an error', { error }));
}

/** A node says that it is next, and then asks the others again. So of two nodes at least one sees the other, and the later name gives way. */
async function awaitTurn(
  node: HostNode,
  waitMs: number,
  announce: (isNext: boolean) => void,
  signal: AbortSignal | undefined,
): Promise<void> {
  const { clock } = node.parts;
  const untilMs = after(clock.now(), waitMs);
  let isNext = false;
  while (node.state === 'running') {
    const { unsettled, rivals } = await askNodes(node);
    signal?.throwIfAborted();
    const reasons = [...unsettled, ...rivals.map((name) => `${name} is being drained`)];
    if (isNext && reasons.length === 0) return;
    isNext = unsettled.length === 0 && rivals.every((name) => name > node.name);
    announce(isNext);
    if (reasons.length === 0) continue;
    if (clock.now() >= untilMs) {
      throw new ClusterError('unavailable', `${node.name} keeps running, because ${reasons.slice(0, 5).join('; ')}`);
    }
    await sleep(clock, 200);
  }
}

async function askNodes(node: HostNode): Promise<Record<'unsettled' | 'rivals', readonly string[]>> {
  const unsettled = node.members().flatMap(({ name, status }) => (status === 'alive' ? [] : [`${name} is ${status}`]));
  const rivals: string[] = [];
  const votes = new Map<string, NodeCondition['voters']>();
  const ask = async (name: string): Promise<void> => {
    try {
      const condition = await operate(node.rpc, { node: name, timeoutMs: 3000 }, 'condition', undefined);
      unsettled.push(...condition.unsettled.map((text) => `on ${name} ${text}`));
      if (name !== node.name && condition.isNextToStop) rivals.push(name);
      votes.set(name, condition.voters);
    } catch (error) {
      unsettled.push(`${name} does not answer: ${withoutCode(ClusterError.from(error, 'internal').message)}`);
    }
  };
  await Promise.all(node.rpc.instances(operationsContract.name).map(({ node: name }) => ask(name)));
  if (isVoteNeeded(votes.get(node.name) ?? [], [...votes.values()])) {
    unsettled.push('the registry would lose its majority');
  }
  return { unsettled, rivals };
}

/** A removed voter may not have learned of its removal, but its list differs. With fewer than three voters, waiting would not help. */
function isVoteNeeded(own: readonly string[], lists: readonly NodeCondition['voters'][]): boolean {
  const present = lists.filter((list = own) => list.join() === own.join());
  return own.length >= 3 && present.length === Math.floor(own.length / 2) + 1;
}
