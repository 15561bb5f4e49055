/** The node under load, with its console, listeners and broker. */
import { readField } from '../../src/base/errors.ts';
import { type ClusterNode, createConsole, createMqttBroker, createNode, startListener } from '../../src/index.ts';
import { countParts } from './count-parts.ts';
import { startProgram } from './program.ts';

export interface SitePlan {
  readonly name: string;
  readonly data: string;
  /** Of all accounts. */
  readonly key: string;
  readonly hasProgram: boolean;
  /** It gets a port for files, and a file whose address is `file`. */
  readonly fileBytes?: number;
  readonly seeds: readonly string[];
}

export interface Site {
  /** Resolves with the fields of the answer. */
  obey(order: string): Promise<object>;
}

export async function startSite(plan: SitePlan): Promise<Site> {
  const node = createOwnNode(plan);
  await node.start();
  const stopping = new AbortController();
  if (plan.hasProgram) startProgram(node, plan.seeds.length > 0, stopping.signal);
  const httpConsole = createConsole(node, { listen: '127.0.0.1:0' });
  await httpConsole.start();
  const addresses: Record<string, unknown> = { address: node.address, console: httpConsole.url };
  for (const scheme of ['http', 'coap', 'tcp', 'udp', 'ws']) {
    addresses[scheme] = `${scheme}://${(await startListener(node, { listen: `${scheme}://127.0.0.1:0` })).address}`;
  }
  if (plan.fileBytes !== undefined) {
    await node.files.put('one.bin', new Uint8Array(plan.fileBytes));
    addresses['file'] = (await node.files.sign('one.bin')).url;
  }
  const topics = new Set<string>();
  node.bus.subscribe(['/hall/**', '/device/*/*/message/**'], ({ topic, value }) => {
    // Counting is work of the bench, so it gets a turn of its own.
    setTimeout(() => topics.add(`${topic} ${countParts(value)}`), 5);
  });
  let clearedCount = 0;
  let broker: ReturnType<typeof createMqttBroker> | undefined;
  return {
    async obey(order) {
      if (order === 'addresses') return addresses;
      if (order === 'topics') return { topics: [...topics] };
      if (order === 'count cleared alarms') {
        node.bus.subscribe('/alarm/hot/*', ({ value }) => {
          if (readField(value, 'change') === 'cleared') clearedCount += 1;
        });
      }
      if (order === 'cleared alarms') return { clearedCount };
      if (order === 'sockets') {
        return { sockets: process.getActiveResourcesInfo().filter((kind) => kind === 'TCPSocketWrap').length };
      }
      if (order === 'start broker' || order === 'start broker with one slot') {
        const slots = order === 'start broker' ? {} : { slots: 1 };
        const logins = [{ kind: 'accounts' } as const];
        broker = createMqttBroker(node, { listen: 'mqtt://127.0.0.1:0', logins, connectTimeout: '2m', ...slots });
        await broker.start();
      }
      if (order === 'start broker for WebSocket') {
        broker = createMqttBroker(node, { listen: 'ws://127.0.0.1:0', logins: [{ kind: 'accounts' }] });
        await broker.start();
      }
      if (order === 'stop broker') await broker?.stop();
      if (order === 'stop') {
        stopping.abort();
        await node.stop();
      }
      return { broker: broker?.urls[0] };
    },
  };
}

function createOwnNode({ name, data, key, hasProgram, fileBytes, seeds }: SitePlan): ClusterNode {
  const everything = ['/**'];
  const accounts = {
    hall: {
      key,
      publish: hasProgram ? ['/hall/**', '/device/**', '/mqtt/hall'] : ['/hall/**'],
      quotas: { messageBytesMax: 60_000_000 },
      ...(hasProgram && { request: ['/count', '/echo'], answer: ['/hall/give'], call: ['counter'] }),
    },
    ...(hasProgram && { yard: { key, subscribe: ['/hall/yard'] } }),
    fleet: { key, publish: everything, subscribe: everything },
    admin: {
      key,
      manage: ['*' as const],
      publish: everything,
      subscribe: everything,
      ...(hasProgram && { request: everything, call: ['*'], follow: ['*'] }),
    },
  };
  return createNode({
    name,
    label: 'stalls',
    port: 0,
    seeds,
    registry: seeds.length === 0,
    data,
    dataKey: 'the data key of the benchmark, with 32 characters',
    logger: false,
    accounts,
    ...(fileBytes !== undefined && { files: { listen: '127.0.0.1:0' } }),
    ...(hasProgram && { authenticate: async () => ({ account: 'admin' }) }),
  });
}
