/** Starts what the devices of the plant report to. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buildRelease, findObstacle } from '../../test/compatibility/previous-release.ts';
import { findMissingServer } from '../fleet/storm/systems.ts';
import { type Agent, Crew } from '../harness/agents.ts';
import { startMosquitto } from '../harness/mosquitto.ts';
import { freePort, freePorts } from '../harness/ports.ts';
import { findMissingStore, startStore } from '../harness/store-servers.ts';
import type { BareSetup } from './bare-node.ts';
import { startNodes } from './nodes.ts';
import type { NodeSettings } from './plant-node.ts';

/** The brokers that acknowledge a report when two of their three servers have synced it. */
export const replicatedPeers = ['rabbitmq', 'nats-synced'] as const;
export type ReplicatedPeer = (typeof replicatedPeers)[number];

/** The contenders. `release` is three nodes of 0.2.0. */
export type SystemName = 'three nodes' | 'one node' | 'release' | 'limit' | 'mosquitto' | 'stack' | ReplicatedPeer;

/** A contender that runs, with its devices connected. */
export interface System {
  readonly name: SystemName;
  /** The processes whose cost counts. */
  readonly pids: () => readonly number[];
  /** They answer `syncs`, and the first one also `stored` and `check`. */
  readonly keepers: readonly [Agent, ...Agent[]];
  readonly fleet: Agent;
  readonly crew: Crew;
  /** Stops the node that is the leader of the stream in order, and starts it again. Says how long that took. */
  readonly restartLeader: () => Promise<string>;
}

/** What a system is started for. */
export interface Setup extends NodeSettings {
  readonly devices: number;
  /** The devices of a soak reconnect. */
  readonly isSoak?: boolean;
  /** Each device has a persistent session, and subscribes to its commands. */
  readonly hasSessions?: boolean;
}

/** What the process of a replicated peer reports after its start. */
export interface PeerInfo {
  readonly ports: readonly number[];
  readonly pids: readonly number[];
  readonly guarantee: string;
}

interface Started extends Pick<System, 'pids' | 'keepers' | 'restartLeader'> {
  readonly ports: readonly number[];
}

interface Place {
  readonly crew: Crew;
  readonly folder: string;
  /** Run after the processes of the crew have ended. */
  readonly ends: (() => unknown)[];
}

/** The time for all devices to connect grows with their number. */
const connectMsPerDevice = 20;
/** The default of a node. */
const usualLingerMaxMs = 200;

/** Says whether the system is scalebus. */
export function isOurs(name: SystemName): name is 'three nodes' | 'one node' {
  return name === 'three nodes' || name === 'one node';
}

export function isReplicatedPeer(name: SystemName): name is ReplicatedPeer {
  return replicatedPeers.some((peer) => peer === name);
}

/** Says what to install; `undefined` if it can run. */
export function findMissing(name: SystemName): string | undefined {
  if (isOurs(name) || name === 'limit') return undefined;
  if (name === 'release') return findObstacle();
  return name === 'stack'
    ? (findMissingServer('mosquitto') ?? findMissingStore('postgresql'))
    : findMissingServer(name);
}

/** Runs the work with a new system, and removes all of it afterwards. */
export async function withSystem<Result>(
  name: SystemName,
  setup: Setup,
  work: (system: System) => Promise<Result>,
): Promise<Result> {
  const system = await startSystem(name, setup);
  try {
    return await work(system);
  } finally {
    await system.stop();
  }
}

/** Starts a system and its devices. `stop` removes all of it. */
export async function startSystem(
  name: SystemName,
  { devices, isSoak = false, hasSessions = false, ...settings }: Setup,
): Promise<System & { stop(): Promise<void> }> {
  const place: Place = { crew: new Crew(), folder: mkdtempSync(join(tmpdir(), 'bench-plant-')), ends: [] };
  const { crew, folder, ends } = place;
  const stop = async (): Promise<void> => {
    await crew.stop();
    for (const end of ends) await end();
    rmSync(folder, { recursive: true, force: true });
  };
  try {
    const { ports, ...started } = await startServers(name, settings, place);
    const module = isSoak ? 'bench/plant/roaming-fleet.ts' : 'bench/plant/fleet.ts';
    const spec = { name: 'devices', module, role: 'fleet', options: { ports, devices, hasSessions } };
    const fleet = crew.prepare(spec.name);
    await crew.create(fleet, spec, 60_000 + devices * connectMsPerDevice);
    return { name, ...started, crew, fleet, stop };
  } catch (cause) {
    await stop();
    throw cause;
  }
}

function startServers(name: SystemName, settings: NodeSettings, place: Place): Promise<Started> {
  if (isOurs(name)) return startNodes({ ...settings, count: name === 'one node' ? 1 : 3 }, place);
  if (name === 'limit') return startLimit(settings, place);
  if (isReplicatedPeer(name)) return startReplicatedPeer(name, place);
  if (name !== 'release') return startPeer(name, place);
  return startNodes({ ...settings, count: 3, entry: join(buildRelease(), 'dist/index.js') }, place);
}

async function startLimit({ lingerMaxMs = usualLingerMaxMs }: NodeSettings, { crew, folder }: Place): Promise<Started> {
  const [ports, mqttPorts] = [await freePorts(3), await freePorts(3)];
  const add = async (mqttPort: number, index: number): Promise<Agent> => {
    const options: BareSetup = { index, ports, mqttPort, folder, lingerMaxMs };
    return (await crew.add({ name: `bare${index}`, module: 'bench/plant/bare-node.ts', role: 'node', options })).agent;
  };
  const keepers = (await Promise.all(mqttPorts.map(add))) as [Agent, ...Agent[]];
  await Promise.all(keepers.map((keeper) => keeper.ask('link')));
  return {
    ports: mqttPorts,
    keepers,
    pids: () => keepers.map(({ pid }) => pid),
    restartLeader: () => Promise.reject(new Error('the bare limit has no failover')),
  };
}

async function startReplicatedPeer(name: ReplicatedPeer, { crew, folder }: Place): Promise<Started> {
  const agent = crew.prepare(name);
  const spec = { name, module: 'bench/plant/replicated-peer.ts', role: 'peer', options: { name, folder } };
  const { ports, pids, guarantee } = await crew.create<PeerInfo>(agent, spec, 600_000);
  console.error(`${name}: ${guarantee}`);
  return {
    ports,
    keepers: [agent],
    pids: () => pids,
    restartLeader: () => Promise.reject(new Error(`${name} has no soak`)),
  };
}

async function startPeer(name: 'mosquitto' | 'stack', { crew, folder, ends }: Place): Promise<Started> {
  const mqttPort = await freePort();
  // With its default of 20, the subscriber would wait for its own acknowledgements.
  const broker = await startMosquitto(folder, mqttPort, ['max_inflight_messages 10000']);
  ends.push(() => broker.kill('SIGKILL'));
  const [database] = name === 'stack' ? await startStore('postgresql') : [];
  ends.push(() => database?.remove());
  const role = name === 'stack' ? 'stack' : 'counter';
  const options = { mqttPort, sqlPort: database?.port };
  const { agent } = await crew.add({ name: role, module: 'bench/plant/subscriber.ts', role, options });
  const pids = (): readonly number[] => [
    broker.pid ?? 0,
    ...(database === undefined ? [] : [agent.pid, ...database.pids]),
  ];
  return {
    ports: [mqttPort],
    keepers: [agent],
    pids,
    restartLeader: () => Promise.reject(new Error(`${name} has no nodes`)),
  };
}
