/** Events of devices go from the bus through the synced queue to a real Kafka, beside the same client alone. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { loadPeer } from '../../src/io/nodejs/optional-peers.ts';
import { Crew } from '../harness/agents.ts';
import { createKafkaTopic, fetchKafka, kafkaClientOptions, startKafka } from '../harness/kafka-server.ts';
import type { Run } from '../harness/run.ts';

const name = 'device events to Kafka';
const warmCount = 20_000;
const count = 50_000;

/** A smoke run leaves it out, because the broker needs ten seconds to start. */
export async function runKafka(run: Run): Promise<void> {
  if (run.options.smoke || !name.includes(run.options.only ?? '')) return;
  const build = fetchKafka();
  if ('missing' in build) {
    run.say(`the Kafka case is left out: ${build.missing}`);
    return;
  }
  const broker = await startKafka(build.classPath);
  const data = mkdtempSync(join(tmpdir(), 'scalebus-bridge-'));
  const crew = new Crew();
  try {
    const bridge = await startWriter(crew, 'bridge', broker.port, data);
    const client = await startWriter(crew, 'client', broker.port, data);
    await run.alone({ name, payload: 105, concurrency: 1000 }, async () => {
      const [opsPerSec, alone] = [await bridge(), await client()];
      return { opsPerSec, figures: { 'client alone /s': alone, 'of the client': opsPerSec / alone } };
    });
    const ratio = run.line(name, 'scalebus')?.figures?.['of the client'];
    if (ratio !== undefined) run.goal(name, 'of the client', ratio, { atLeast: 0.8 });
  } finally {
    await crew.stop();
    await broker.remove();
    rmSync(data, { recursive: true });
  }
}

/** Checks what a writer writes, and returns the function that measures its rate. */
async function startWriter(crew: Crew, role: string, port: number, data: string): Promise<() => Promise<number>> {
  await createKafkaTopic(port, role, 3);
  const { agent } = await crew.add({
    name: role,
    module: 'bench/bridge/kafka-writers.ts',
    role,
    options: { port, topic: role, data },
  });
  await agent.ask('write', warmCount);
  await checkRecords(port, role);
  return async () => {
    const startMs = performance.now();
    await agent.ask('write', count);
    return (1000 * count) / (performance.now() - startMs);
  };
}

async function checkRecords(port: number, topic: string): Promise<void> {
  const { Consumer, stringDeserializers } = await loadPeer('kafka', 'the bench');
  const consumer = new Consumer({
    ...kafkaClientOptions(port),
    groupId: topic,
    deserializers: stringDeserializers,
    maxWaitTime: 50,
  });
  const rounds = new Map<string, number>();
  try {
    let left = Number((await consumer.listOffsets({ topics: [topic] })).get(topic)?.reduce((sum, end) => sum + end));
    if (left !== warmCount) throw new Error(`the ${topic} wrote ${left} of ${warmCount} records`);
    for await (const { key, value, headers } of await consumer.consume({
      topics: [topic],
      mode: 'earliest',
      autocommit: false,
    })) {
      const round = rounds.get(key) ?? 0;
      if (!value.endsWith(`"round":${round}}}`) || headers.size !== 3) {
        throw new Error(`the ${topic} wrote a wrong record: ${value}`);
      }
      rounds.set(key, round + 1);
      left -= 1;
      if (left === 0) break;
    }
  } finally {
    await Promise.resolve(consumer.close(true));
  }
}
