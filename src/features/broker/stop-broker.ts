import { sleep } from '../../core/time/waiting.js';
import { codes } from '../../io/mqtt/machine/reason-codes.js';
import type { BrokerContext, ConnectedClient } from './broker-context.js';
import type { BrokerParts } from './broker-parts.js';

/** Moves the sessions to other nodes, then the clients. */
export async function stopBroker(
  { cluster, busRoutes, resends }: BrokerParts,
  clients: ReadonlySet<ConnectedClient>,
  context: BrokerContext,
): Promise<void> {
  const { clock } = context;
  const writing = busRoutes.whenTaken();
  if (writing !== undefined) await writing;
  if (cluster.peers.others.size > 0) await cluster.leave();
  await moveClients(cluster, clients, context);
  // If the slots do not get the last commands in time, they treat these clients as lost.
  const untilMs = clock.now() + lastCommandsMs;
  while (cluster.isReady && !cluster.outbox.isEmpty && clock.now() < untilMs) await sleep(clock, checkMs);
  await cluster.leave();
  resends.stop();
  busRoutes.stop();
  cluster.stop();
}

/**
 * Disconnects the clients in steps over `moveClientsMs`, so that they do not all connect at the same moment. Nobody sends a QoS 0 message again, so a client
 * with a backlog stays until that is done, or until `backlogMs` after the last step.
 */
async function moveClients(
  { peers }: BrokerParts['cluster'],
  clients: ReadonlySet<ConnectedClient>,
  { clock, limits, reports, unfinished }: BrokerContext,
): Promise<void> {
  const stepSize = Math.max(stepClientsMin, Math.ceil(clients.size / Math.max(1, limits.moveClientsMs / stepMs)));
  const staying = new Set<ConnectedClient>();
  let closedCount = 0;
  const close = (client: ConnectedClient): void => {
    const addresses = [...peers.others.values()].flatMap((urls) => findAddresses(urls, client.scheme));
    const serverReference = addresses[closedCount % addresses.length];
    closedCount += 1;
    staying.delete(client);
    if (serverReference === undefined) client.close(codes.stopping, 'the broker stops');
    else client.close(codes.useAnotherServer, 'this node stops', { serverReference });
  };
  const pause = async (durationMs: number): Promise<void> => {
    await sleep(clock, durationMs);
    for (const client of staying) if (!client.hasBacklog) close(client);
  };
  let count = 0;
  for (const client of clients) {
    if (client.hasBacklog) staying.add(client);
    else close(client);
    count += 1;
    if (count % stepSize === 0 && peers.others.size > 0) await pause(stepMs);
  }
  const untilMs = clock.now() + backlogMs;
  while (staying.size + unfinished.size > 0 && clock.now() < untilMs) await pause(checkMs);
  for (const client of clients) close(client);
  for (const { clientId } of unfinished) reports.add('unconfirmed', clientId, 'it still waited at the shutdown');
  unfinished.clear();
}

/** The addresses of one kind of listener. A broker advertises its listeners with spaces between them, and may leave out `mqtt://`. */
function findAddresses(urls: string | undefined, scheme: string): readonly string[] {
  return (urls?.split(' ') ?? []).flatMap((url) => {
    const [address = '', kind = 'mqtt'] = url.split('://').toReversed();
    return kind === scheme ? [address] : [];
  });
}

const stepMs = 100;
const stepClientsMin = 50;
const lastCommandsMs = 1000;
/** With the longest `moveClientsMs` and `lastCommandsMs`, it stays below `moduleStopMsMax`. */
const backlogMs = 2000;
const checkMs = 10;
