/** Starts the nodes of the plant, and takes one of them away. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Agent, Crew } from '../harness/agents.ts';
import { pause, until } from '../harness/clock.ts';
import { freePorts } from '../harness/ports.ts';
import type { NodeSettings, NodeSetup } from './plant-node.ts';

/** Nodes that have the product, the rule and the stream of the plant. */
export interface Nodes {
  /** Their ports for MQTT. */
  readonly ports: readonly number[];
  readonly keepers: readonly [Agent, ...Agent[]];
  readonly pids: () => readonly number[];
  /** Stops the leader of the stream in order, and starts it again. Says how long that took. */
  readonly restartLeader: () => Promise<string>;
  /** Kills the leader of the stream, and starts it after this time with an empty data folder. */
  readonly wipeLeader: (awayMs: number) => Promise<void>;
  /** Resolves when all slots have their copies. */
  readonly untilSettled: () => Promise<void>;
}

/** Each look makes a node write out all its metrics, which would slow down its start. */
const settlePollMs = 250;
/** A wiped node gets the records of a large fleet while its devices reconnect, and all nodes share the machine. */
const patienceMs = 600_000;

/** The crew ends them. */
export async function startNodes(
  { count, ...settings }: NodeSettings & { readonly count: number },
  { crew, folder }: { readonly crew: Crew; readonly folder: string },
): Promise<Nodes> {
  const [ports, mqttPorts] = [await freePorts(count), await freePorts(count)];
  const add = async (index: number): Promise<Agent> => {
    const name = `n${index}`;
    const options: NodeSetup = {
      index,
      ports,
      mqttPort: mqttPorts[index] ?? 0,
      data: join(folder, name),
      ...settings,
    };
    const spec = { name, module: 'bench/plant/plant-node.ts', role: 'node', options, nodeFlags: ['--expose-gc'] };
    const agent = crew.prepare(name, spec.nodeFlags);
    await crew.create(agent, spec, patienceMs);
    return agent;
  };
  const keepers = (await Promise.all(ports.map((_, index) => add(index)))) as [Agent, ...Agent[]];
  const isSettled = async (): Promise<boolean> =>
    (await Promise.all(keepers.map((node) => node.ask<boolean>('isSettled')))).every(Boolean);
  const untilSettled = (): Promise<void> => until('the copies', isSettled, patienceMs, settlePollMs);
  // Many nodes on one machine take so long to share their slots that a rule would count as failed meanwhile.
  await untilSettled();
  await keepers[0].ask('apply', undefined, patienceMs);
  await untilSettled();
  const findLeader = async (): Promise<number> => {
    const leader = await keepers[0].ask<string>('home');
    return keepers.findIndex(({ name }) => name === leader);
  };
  const restartLeader = async (): Promise<string> => {
    const index = await findLeader();
    const startMs = performance.now();
    const since = (): string => `${((performance.now() - startMs) / 1000).toFixed(1)} s`;
    await keepers[index]?.ask('leave', undefined, 120_000);
    const stopped = since();
    await keepers[index]?.stop();
    keepers[index] = await add(index);
    const started = since();
    await untilSettled();
    return `n${index}, the leader of the stream, stopped after ${stopped}, ran again after ${started}, and had its copies after ${since()}`;
  };
  const wipeLeader = async (awayMs: number): Promise<void> => {
    const index = await findLeader();
    keepers[index]?.signal('SIGKILL');
    await pause(awayMs);
    rmSync(join(folder, `n${index}`), { recursive: true });
    keepers[index] = await add(index);
  };
  return {
    ports: mqttPorts,
    keepers,
    restartLeader,
    wipeLeader,
    untilSettled,
    pids: () => keepers.map(({ pid }) => pid),
  };
}
