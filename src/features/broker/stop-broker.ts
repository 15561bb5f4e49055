import { sleep } from '../../base/time/waiting.ts';
import type { BrokerContext, ConnectedClient } from './broker-context.ts';
import type { BrokerParts } from './broker-parts.ts';
import type { ClientMover } from './moving/client-mover.ts';

/**
 * Stops a broker: hands its sessions over to other nodes, and then disconnects its clients. `drainEndsAtMs` is the time
 * at which the node stops waiting for running calls.
 */
export async function stopBroker(
  { cluster, busRoutes, catchUp, resends }: BrokerParts,
  clients: ReadonlySet<ConnectedClient>,
  context: BrokerContext,
  { mover, drainEndsAtMs }: { readonly mover: ClientMover; readonly drainEndsAtMs: number },
): Promise<void> {
  const { clock } = context;
  const repliesUntilMs = Math.min(drainEndsAtMs, clock.now() + repliesMsMax);
  // Hand the sessions over before their clients reconnect to other brokers.
  if (cluster.peers.others.size > 0) await cluster.leave();
  await moveClients(cluster, clients, context, { mover, repliesUntilMs });
  // Wait until the outbox has delivered the `close` commands of these clients to the nodes that record their
  // connections. Otherwise those nodes treat the clients as lost.
  const untilMs = clock.now() + lastCommandsMs;
  while (cluster.isReady && !cluster.outbox.isEmpty && clock.now() < untilMs) await sleep(clock, checkMs);
  // A broker that was alone has not left yet. For any other this does nothing, because `leave` is idempotent.
  await cluster.leave();
  mover.stop();
  resends.stop();
  catchUp.stop();
  busRoutes.stop();
  cluster.stop();
}

/**
 * Disconnects the clients that were not moved to other nodes before the stop. It does so in steps, so that they do not
 * all reconnect together.
 *
 * QoS 0 messages and device commands are never resent, so a client stays connected until its packets are processed and
 * it has replied, for at most `backlogMs` after the last step. The same wait covers `unfinished`, the senders of QoS 0
 * messages that are accepted but not yet routed. A client that owes a reply stays until `repliesUntilMs` if that is
 * later, unless its command times out first.
 */
async function moveClients(
  { peers }: BrokerParts['cluster'],
  clients: ReadonlySet<ConnectedClient>,
  { clock, limits, reports, unroutedQos0Senders: unfinished }: BrokerContext,
  { mover, repliesUntilMs }: { readonly mover: ClientMover; readonly repliesUntilMs: number },
): Promise<void> {
  const spreadMs = Math.min(limits.moveClientsMs, spreadMsMax);
  const stepSize = Math.max(stepClientsMin, Math.ceil(clients.size / Math.max(1, spreadMs / stepMs)));
  const busyClients = new Set<ConnectedClient>();
  const close = (client: ConnectedClient): void => {
    busyClients.delete(client);
    mover.closeForStop(client);
  };
  const pause = async (durationMs: number): Promise<void> => {
    await sleep(clock, durationMs);
    for (const client of busyClients) if (!isBusy(client)) close(client);
  };
  let count = 0;
  for (const client of clients) {
    client.refuseCommands();
    if (isBusy(client)) busyClients.add(client);
    else close(client);
    count += 1;
    if (count % stepSize === 0 && peers.others.size > 0) await pause(stepMs);
  }
  const untilMs = clock.now() + backlogMs;
  while (busyClients.size + unfinished.size > 0 && clock.now() < untilMs) await pause(checkMs);
  while (clock.now() < repliesUntilMs && [...busyClients].some((client) => client.awaitsReply)) await pause(checkMs);
  for (const client of clients) close(client);
  for (const { clientId } of unfinished) reports.add('unconfirmed', clientId, 'it still waited at the shutdown');
  unfinished.clear();
}

function isBusy(client: ConnectedClient): boolean {
  return client.hasBacklog || client.awaitsReply;
}

/** Cap on `limits.moveClientsMs`, the time over which the disconnects are spread. */
const spreadMsMax = 10_000;
/** Pause between two steps of disconnects. */
const stepMs = 100;
/** Minimum number of clients per step, so that a broker with few clients stops quickly. */
const stepClientsMin = 50;
/** Maximum wait for the outbox to deliver the `close` commands of the disconnected clients. */
const lastCommandsMs = 1000;
/**
 * Maximum wait for the backlogs of clients. Its sum with `spreadMsMax` and `lastCommandsMs` stays below
 * `moduleStopMsMax`.
 */
const backlogMs = 2000;
/**
 * Maximum wait for the replies of devices, from the start of the broker's stop. It covers the default timeout of a
 * command, and its sum with `lastCommandsMs` stays below `moduleStopMsMax`.
 */
const repliesMsMax = 12_000;
/** Poll interval of the waits for the backlogs and for the outbox. */
const checkMs = 10;
