/** Runs one Kafka broker on loopback, for benches and tests. */
import { execFile } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Admin } from '@platformatic/kafka';
import { loadPeer } from '../../src/io/nodejs/optional-peers.ts';
import { quickJava } from './java-flags.ts';
import { buildJava, type JavaBuild } from './java.ts';
import { freePort } from './ports.ts';
import { StoreServer } from './store-servers.ts';

/** A small heap and the quick compiler, so that a server starts in seconds. */
const smallJava: readonly string[] = ['-Xmx384m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1'];

/** Downloads Kafka. */
export function fetchKafka(): JavaBuild {
  return buildJava({ project: 'test/servers/kafka', files: [] });
}

/** The options of a client that waits for a broker that starts. */
export function kafkaClientOptions(port: number): {
  clientId: string;
  bootstrapBrokers: string[];
  retries: number;
  retryDelay: number;
  timeout: number;
} {
  return { clientId: 'check', bootstrapBrokers: [`127.0.0.1:${port}`], retries: 600, retryDelay: 200, timeout: 30_000 };
}

interface KafkaOptions {
  /** A second port with TLS and the user `plant`, password `secret`. */
  readonly secure?: { readonly port: number; readonly pem: string };
  readonly controllerPort?: number;
  /** Broker 1 is also the controller. The others join it at `controllerPort`. */
  readonly id?: number;
  /** They replace the small heap and the quick compiler. */
  readonly javaFlags?: readonly string[];
}

/** Starts a broker, without waiting for it. */
export async function startKafka(
  classPath: string,
  { secure, controllerPort, id = 1, javaFlags = smallJava }: KafkaOptions = {},
): Promise<StoreServer> {
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-kafka-'));
  const [port, controller] = [await freePort(), controllerPort ?? (await freePort())];
  const listeners = `PLAINTEXT://127.0.0.1:${port}${secure === undefined ? '' : `,SASL_SSL://127.0.0.1:${secure.port}`}`;
  const modules = 'org.apache.kafka.common.security';
  const settings = [
    `process.roles=broker${id === 1 ? ',controller' : ''}`,
    `node.id=${id}`,
    `controller.quorum.voters=1@127.0.0.1:${controller}`,
    `listeners=${listeners}${id === 1 ? `,CONTROLLER://127.0.0.1:${controller}` : ''}`,
    `advertised.listeners=${listeners}`,
    'controller.listener.names=CONTROLLER',
    'listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL',
    'log.dirs=data',
    'log.cleaner.dedupe.buffer.size=2097152',
    'group.initial.rebalance.delay.ms=0',
    ...['offsets.topic', 'transaction.state.log'].flatMap((log) => [
      `${log}.replication.factor=1`,
      `${log}.num.partitions=1`,
    ]),
    'transaction.state.log.min.isr=1',
  ];
  if (secure !== undefined) {
    writeFileSync(join(folder, 'server.pem'), secure.pem);
    settings.push(
      'ssl.keystore.type=PEM',
      'ssl.keystore.location=server.pem',
      'sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512',
      `listener.name.sasl_ssl.plain.sasl.jaas.config=${modules}.plain.PlainLoginModule required user_plant="secret";`,
      `listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=${modules}.scram.ScramLoginModule required;`,
    );
  }
  writeFileSync(join(folder, 'server.properties'), settings.join('\n'));
  const java = ['-Dorg.slf4j.simpleLogger.defaultLogLevel=error', '-cp', classPath];
  const format = [
    'format',
    '-t',
    'c2NhbGVidXMtdGVzdGluZw',
    '-c',
    'server.properties',
    '-S',
    'SCRAM-SHA-512=[name=plant,password=secret]',
  ];
  await promisify(execFile)('java', [...quickJava, ...java, 'kafka.tools.StorageTool', ...format], { cwd: folder });
  return new StoreServer(
    { folder, port },
    { command: ['java', ...javaFlags, ...java, 'kafka.Kafka', 'server.properties'] },
  );
}

/** Runs calls with a client for administration. */
export async function withKafkaAdmin<T>(port: number, use: (admin: Admin) => Promise<T>): Promise<T> {
  const kafka = await loadPeer('kafka', 'the bench');
  const admin = new kafka.Admin(kafkaClientOptions(port));
  try {
    return await use(admin);
  } finally {
    await admin.close();
  }
}

/** Creates a topic, and waits until the broker has it. */
export function createKafkaTopic(port: number, topic: string, partitions: number): Promise<void> {
  return withKafkaAdmin(port, async (admin) => {
    await admin.createTopics({ topics: [topic], partitions, replicas: 1 });
    await admin.metadata({ topics: [topic], autocreateTopics: true });
  });
}
