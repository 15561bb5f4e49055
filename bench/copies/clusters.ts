/** Three servers of each system that the bench `copies` compares. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Entry } from '../contender.ts';
import type { Agent, Crew } from '../harness/agents.ts';
import { startJava } from '../harness/java.ts';
import { startKafka } from '../harness/kafka-server.ts';
import type { LineProcess } from '../harness/line-process.ts';
import { startNatsClient } from '../harness/nats.ts';
import { javaBuildOf } from '../harness/needs.ts';
import { freePort } from '../harness/ports.ts';
import { type StreamClient, toClient } from './client.ts';
import type { NodeSetup } from './nodes.ts';

/** `synced`: each replica syncs before it confirms. `written`: no replica syncs. */
export type Sync = 'synced' | 'written';

/** Makes a new stream. The client of the stream before it must not be used again. */
export type OpenStream = (sync: Sync) => Promise<StreamClient>;

/** What the owner removes afterwards. */
export interface Place {
  readonly crew: Crew;
  readonly folder: string;
  readonly ends: (() => Promise<void>)[];
}

const javaFlags = ['-Xms1g', '-Xmx1g', '-XX:+UseParallelGC', '-Dorg.slf4j.simpleLogger.defaultLogLevel=error'];

/** Starts the servers of a contender. */
export async function startCluster(entry: Entry, place: Place): Promise<OpenStream> {
  if (entry.name === 'jetstream') return (sync) => openJetStream(sync, place);
  return entry.name === 'kafka' ? startKafkas(entry, place) : startNodes(place);
}

function drawPorts(): Promise<number[]> {
  return Promise.all([freePort(), freePort(), freePort()]);
}

async function startNodes({ crew, folder }: Place): Promise<OpenStream> {
  const ports = await drawPorts();
  const voters = ports.map((port) => `127.0.0.1:${port}`);
  const add = async (options: NodeSetup): Promise<Agent> =>
    (await crew.add({ name: `node ${options.port}`, module: 'bench/copies/nodes.ts', role: 'node', options })).agent;
  const servers = await Promise.all(ports.map((port) => add({ port, voters, data: join(folder, String(port)) })));
  const client = await add({ port: await freePort(), voters });
  const agents = [...servers, client];
  return async (name) => {
    await servers[0]?.ask('define', name);
    return {
      pids: agents.map(({ pid }) => pid),
      agents,
      write: (seconds) => client.ask('write', { name, seconds }),
      read: () => client.ask('read', name),
    };
  };
}

/** The sync is a setting of the servers, so each stream gets new ones. */
async function openJetStream(sync: Sync, { crew, folder, ends }: Place): Promise<StreamClient> {
  await crew.stop();
  const [ports, routePorts] = [await drawPorts(), await drawPorts()];
  const routes = routePorts.map((port) => `"nats://127.0.0.1:${port}"`).join();
  const started = ports.map((port, index) => {
    const own = mkdtempSync(join(folder, 'nats-'));
    const settings = [
      `server_name: n${index}`,
      `listen: "127.0.0.1:${port}"`,
      `jetstream { store_dir: ${JSON.stringify(own)}${sync === 'synced' ? ', sync_interval: always' : ''} }`,
      `cluster { name: bench, listen: "127.0.0.1:${routePorts[index] ?? 0}", routes: [${routes}] }`,
    ];
    writeFileSync(join(own, 'server.conf'), settings.join('\n'));
    const options = { program: 'nats-server', args: ['-c', join(own, 'server.conf')], port };
    return crew.add<number>({
      name: `nats-server ${index}`,
      module: 'bench/harness/broker.ts',
      role: 'program',
      options,
    });
  });
  const pids = (await Promise.all(started)).map(({ info }) => info);
  return toClient(keep(startNatsClient('stream', ports), ends), pids);
}

async function startKafkas({ module, project }: Entry, { ends }: Place): Promise<OpenStream> {
  const build = javaBuildOf(module, project);
  if ('missing' in build) throw new Error(build.missing);
  const controllerPort = await freePort();
  const servers = await Promise.all(
    [1, 2, 3].map(async (id) => {
      const server = await startKafka(build.classPath, { controllerPort, id, javaFlags });
      ends.push(() => server.remove());
      return server;
    }),
  );
  const brokers = servers.map(({ port }) => `127.0.0.1:${port}`).join();
  const pids = servers.flatMap((server) => server.pids);
  return (sync) => toClient(keep(startJava(build.classPath, [...javaFlags, 'KafkaStream', brokers, sync]), ends), pids);
}

function keep(program: LineProcess, ends: Place['ends']): LineProcess {
  ends.push(() => program.stop());
  return program;
}
