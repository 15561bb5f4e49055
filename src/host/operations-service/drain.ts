/**
 * The node's side of `scalebus drain`, which stops a node without endangering data or the registry's majority.
 * Concurrent drains of several nodes take turns, so that only one node stops at a time.
 */
import { ClusterError } from '../../base/errors.ts';
import { checkInteger } from '../../base/option-checks.ts';
import type { HostNode } from '../host-node.ts';
import { after } from '../../base/clock.ts';
import { endsInTime, sleep } from '../../base/time/waiting.ts';
import { findDrainObstacles, obstaclesToText } from './drain-obstacles.ts';
import { type DrainRequest, operationsContract } from './operations-contract.ts';
import { perNode } from '../host-of.ts';
import { evacuationsOf } from '../node-modules.ts';

/**
 * The drain state of a node. `claims` has a token for each pending drain request that has announced that this node
 * stops next. Other nodes see that through `isNextToStop`, and delay their own drains.
 */
const drainsOf = perNode('drains', () => ({ isDrained: false, claims: new Set<object>() }));

/** Whether the drains of other nodes have to wait for this one. */
export function isNextToStop(node: HostNode): boolean {
  return wasDrained(node) || drainsOf(node).claims.size > 0;
}

/** Whether an operator has drained this node. */
export function wasDrained(node: HostNode): boolean {
  return drainsOf(node).isDrained;
}

/**
 * Waits until the cluster can do without this node, moves its clients in the remaining time, and begins to stop it. If
 * the time runs out, it rejects with `unavailable`, and the node keeps running.
 */
export async function drain(node: HostNode, { waitMs }: DrainRequest, signal?: AbortSignal): Promise<void> {
  checkInteger('waitMs', waitMs, 0, 86_400_000);
  const { clock, logger } = node.parts;
  const untilMs = clock.now() + waitMs;
  const token = {};
  const announcements = drainsOf(node).claims;
  try {
    if (waitMs > 0) {
      await awaitTurn(
        node,
        waitMs,
        (isNext) => {
          if (isNext) announcements.add(token);
          else announcements.delete(token);
        },
        signal,
      );
    }
    drainsOf(node).isDrained = true;
  } finally {
    announcements.delete(token);
  }
  await moveClients(node, untilMs);
  logger.info('this node is drained, and stops');
  node.stop().catch((error: unknown) => logger.error('the node stopped with an error', { error }));
}

/**
 * Moves the clients to other nodes. That can take minutes, in which another node may fail, so a quarter of the time is
 * reserved for checking the cluster again.
 */
async function moveClients(node: HostNode, untilMs: number): Promise<void> {
  const { clock, logger } = node.parts;
  const moveMs = 0.75 * (untilMs - clock.now());
  // Each module with clients, such as the MQTT broker, has registered an `evacuate` function that moves them.
  const moving = moveMs > 0 ? [...evacuationsOf(node)].flatMap((evacuate) => evacuate(moveMs) ?? []) : [];
  if (moving.length === 0) return;
  // Failures are ignored here, because stopping the node waits for the same work and reports them.
  await endsInTime(clock, moveMs, Promise.allSettled(moving));
  try {
    await awaitTurn(node, Math.max(0, untilMs - clock.now()), () => undefined, undefined);
  } catch (error) {
    logger.warn('this node keeps its data but takes no MQTT clients: drain it again when the cluster is whole', {
      error,
    });
    throw error;
  }
}

/**
 * Waits until this node may stop. When nothing is in the way, it announces that it stops next, and then queries the
 * other nodes again. If two nodes announce at the same time, at least one of them sees the other in that second query,
 * and the one with the higher name withdraws and waits. `announce(true)` publishes the announcement, and
 * `announce(false)` withdraws it.
 */
async function awaitTurn(
  node: HostNode,
  waitMs: number,
  announce: (isNext: boolean) => void,
  signal: AbortSignal | undefined,
): Promise<void> {
  const { clock } = node.parts;
  const untilMs = after(clock.now(), waitMs);
  let hasAnnounced = false;
  while (node.state === 'running') {
    const instances = node.rpc.instances(operationsContract.name);
    const { problems, drainingNodes } = await findDrainObstacles(node.rpc, node.name, node.members(), instances);
    signal?.throwIfAborted();
    const reasons = obstaclesToText({ problems, drainingNodes });
    if (hasAnnounced && reasons === '') return;
    // Announce only if the cluster is healthy, and this node has the lowest name among the nodes that are being
    // drained.
    hasAnnounced = problems.length === 0 && drainingNodes.every((name) => name > node.name);
    announce(hasAnnounced);
    // Nothing is in the way, so confirm that immediately with a second query, now that the announcement is visible.
    if (reasons === '') continue;
    if (clock.now() >= untilMs) {
      throw new ClusterError('unavailable', `${node.name} keeps running, because ${reasons}`);
    }
    await sleep(clock, 200);
  }
}
