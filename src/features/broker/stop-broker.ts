import type { Clock } from '../../core/clock.js';
import { sleep } from '../../core/time/waiting.js';
import { codes } from '../../io/mqtt/machine/reason-codes.js';
import type { ConnectedClient } from './broker-context.js';
import type { BrokerParts } from './broker-parts.js';

/** Moves the sessions to other nodes, then the clients in steps over `moveMs`, so that they do not all connect at the same moment. */
export async function stopBroker(
  { cluster, busRoutes, resends }: BrokerParts,
  clients: ReadonlySet<ConnectedClient>,
  clock: Clock,
  moveMs: number,
): Promise<void> {
  const writing = busRoutes.whenTaken();
  if (writing !== undefined) await writing;
  if (cluster.peers.others.size > 0) await cluster.leave();
  const stepSize = Math.max(stepClientsMin, Math.ceil(clients.size / Math.max(1, moveMs / stepMs)));
  let count = 0;
  for (const client of clients) {
    const addresses = [...cluster.peers.others.values()].flatMap((urls) => findAddresses(urls, client.scheme));
    const serverReference = addresses[count % addresses.length];
    if (serverReference === undefined) client.close(codes.stopping, 'the broker stops');
    else client.close(codes.useAnotherServer, 'this node stops', { serverReference });
    count += 1;
    if (count % stepSize === 0 && cluster.peers.others.size > 0) await sleep(clock, stepMs);
  }
  // If the slots do not get the last commands in time, they treat these clients as lost.
  const untilMs = clock.now() + lastCommandsMs;
  while (cluster.isReady && !cluster.outbox.isEmpty && clock.now() < untilMs) await sleep(clock, 10);
  await cluster.leave();
  resends.stop();
  busRoutes.stop();
  cluster.stop();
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
