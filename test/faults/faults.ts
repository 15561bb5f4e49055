/** What the fault tests do to a cluster. Each function resolves when its fault is healed. */
import { readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { findRandom, type Random } from '../../src/core/random.js';
import type { Machine } from './machines.js';
import type { NodeProcess } from './node-process.js';

/** Where a fault strikes. */
export interface Scene {
  readonly victim: NodeProcess;
  readonly others: readonly NodeProcess[];
  readonly random: Random;
}

/** Every fault, by the words that name it in the title of its test. */
export const faults: Readonly<Record<string, (scene: Scene) => Promise<void>>> = {
  'an orderly stop': (scene) => restart(scene, 'SIGTERM'),
  'kill -9': (scene) => restart(scene, 'SIGKILL'),
  async 'a pause'({ victim, random }) {
    victim.signal('SIGSTOP');
    await last(random);
    victim.signal('SIGCONT');
  },
  'a node that is cut off': ({ victim, others, random }) =>
    cut(
      random,
      others.flatMap((other) => bothWays(victim, other)),
    ),
  'a node that hears nothing': ({ victim, others, random }) =>
    cut(
      random,
      others.map((other) => [other.machine, victim.machine]),
    ),
  'one cut link': ({ victim, others, random }) =>
    cut(
      random,
      others.slice(0, 1).flatMap((other) => bothWays(victim, other)),
    ),
  async 'a full disk'({ victim, random }) {
    victim.machine.fillDisk();
    await last(random);
    victim.machine.freeDisk();
  },
  'a shortened file': (scene) =>
    restart(scene, 'SIGKILL', () => {
      const file = chooseLog(scene);
      truncateSync(file, Math.floor(usedBytes(readFileSync(file)) / 2));
    }),
  'a flipped bit': (scene) =>
    restart(scene, 'SIGKILL', () => {
      const file = chooseLog(scene);
      const bytes = readFileSync(file);
      const at = scene.random.below(usedBytes(bytes));
      bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
      writeFileSync(file, bytes);
    }),
  'a wiped folder': (scene) =>
    restart(scene, 'SIGKILL', () => rmSync(scene.victim.machine.reach('data'), { recursive: true })),
  async 'the death of all nodes, which start one after the other'({ victim, others, random }) {
    await Promise.all([victim, ...others].map((node) => node.end('SIGKILL')));
    await victim.start();
    await last(random);
    await Promise.all(others.map((node) => node.start()));
  },
};

/** The time for which a fault lasts: 3 to 15 s, so that only some end before the others have removed the node. */
function last(random: Random): Promise<void> {
  return pause(3000 + random.below(12_000));
}

async function restart({ victim, random }: Scene, signal: 'SIGTERM' | 'SIGKILL', harm?: () => void): Promise<void> {
  await victim.end(signal);
  harm?.();
  await last(random);
  await victim.start();
}

type Way = readonly [from: Machine, to: Machine];

function bothWays({ machine: one }: NodeProcess, { machine: other }: NodeProcess): readonly Way[] {
  return [
    [one, other],
    [other, one],
  ];
}

async function cut(random: Random, ways: readonly Way[]): Promise<void> {
  for (const [from, to] of ways) from.cutWayTo(to);
  await last(random);
  for (const [from, to] of ways) from.mendWayTo(to);
}

/** Any file of the victim that has records. */
function chooseLog({ victim, random }: Scene): string {
  const folder = victim.machine.reach('data');
  const files = readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .toSorted()
    .filter((name) => statSync(join(folder, name)).isFile() && usedBytes(readFileSync(join(folder, name))) > 1024);
  const name = findRandom(random, files);
  if (name === undefined) throw new Error(`${victim.machine.name} has stored nothing`);
  victim.note(`the test damages ${name}\n`);
  return join(folder, name);
}

/** Space that a log has reserved is filled with zeros. */
function usedBytes(bytes: Buffer): number {
  return bytes.findLastIndex((byte) => byte !== 0) + 1;
}
