import { once } from 'node:events';
import { connectToBroker } from './local-broker.ts';
import type { Workload, WorkloadContext } from './workloads.ts';

const lanes = [0, 1, 2, 3];
const answerMs = 30_000;

/**
 * Messages at QoS 1 for clients that are away. Each node has a broker, a publisher, and persistent sessions that together subscribe to
 * all messages. The first `read` makes the sessions.
 */
export async function openMqtt({ node, startBroker }: WorkloadContext): Promise<Workload> {
  await startBroker();
  // It connects again by itself, and then repeats what was not acknowledged.
  const publisher = connectToBroker({ clientId: `publisher-${node.name}`, clean: false, reconnectPeriod: 200 });
  const received = new Set<number>();
  let marks = 0;

  /** A message to itself comes after all that the session has kept. */
  async function drain(lane: number): Promise<void> {
    const clientId = `reader-${node.name}-${lane}`;
    const mark = `mark ${Date.now()} ${(marks += 1)}`;
    const client = connectToBroker({ clientId, clean: false, reconnectPeriod: 0 });
    const marked = new EventTarget();
    client.on('message', (topic, payload) => {
      if (topic !== clientId) received.add(Number(String(payload)));
      else if (String(payload) === mark) marked.dispatchEvent(new Event('came'));
    });
    const send = async (): Promise<void> => {
      await client.subscribeAsync([`faults/${lane}`, clientId], { qos: 1 });
      await client.publishAsync(clientId, mark, { qos: 1 });
    };
    try {
      await Promise.all([once(marked, 'came', { signal: AbortSignal.timeout(answerMs) }), send()]);
    } finally {
      await client.endAsync(true);
    }
  }

  return {
    async write(id, lane) {
      await publisher.publishAsync(`faults/${lane % lanes.length}`, String(id), { qos: 1 });
      return undefined;
    },
    async read() {
      await Promise.all(lanes.map(drain));
      return Array.from(received, (id) => ({ id }));
    },
  };
}
