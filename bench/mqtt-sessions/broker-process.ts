/** One node with a broker. It sends its state when it listens, and after each message of its parent. */
import { createMqttBroker, createNode } from '../../src/index.ts';
import { placementOf } from '../../src/state/placement/feature.ts';

/** What the parent learns. */
export interface BrokerState {
  readonly port: number;
  readonly cpuUs: number;
  readonly rssBytes: number;
  /** It owns slots, and each of them is in its place and has a follower. */
  readonly isCalm: boolean;
}

const [port = '', addresses = '', data = ''] = process.argv.slice(2);
const seeds = addresses.split(',');
const node = createNode({ port: Number(port), seeds, ...(data === '' ? {} : { data, registry: { voters: seeds } }) });
await node.start();
const broker = createMqttBroker(node, { listen: '127.0.0.1:0' });
await broker.start();
const placement = await placementOf(node);

function report(): void {
  const { user, system } = process.cpuUsage();
  process.send?.({
    port: Number(broker.address.split(':')[1]),
    cpuUs: user + system,
    rssBytes: process.memoryUsage.rss(),
    isCalm: placement.info().every(({ owned, incomplete, moving }) => owned > 0 && incomplete + moving === 0),
  } satisfies BrokerState);
}

process.on('message', report);
process.on('disconnect', () => process.exit());
report();
