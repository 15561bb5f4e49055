/** What the fault tests do to a cluster. Each function resolves when its fault is healed. */
import { cpSync, readdirSync, readFileSync, renameSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { Random } from '../../src/core/random.js';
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
  'a flipped bit in each file of one node': (scene) =>
    restart(scene, 'SIGKILL', () => {
      for (const file of listLogs(scene)) {
        const bytes = readFileSync(file);
        const at = scene.random.below(usedBytes(bytes));
        bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
        writeFileSync(file, bytes);
      }
    }),
  async 'the death of all nodes, with shortened files on one'(scene) {
    const nodes = [scene.victim, ...scene.others];
    await Promise.all(nodes.map((node) => node.end('SIGKILL')));
    for (const file of listLogs(scene)) truncateSync(file, Math.floor(usedBytes(readFileSync(file)) / 2));
    await Promise.all(nodes.map((node) => node.start()));
  },
  async 'the restore of one node from an old copy'(scene) {
    const { victim, random } = scene;
    const [data, copy] = [victim.machine.reach('data'), victim.machine.reach('copy')];
    await victim.end('SIGTERM');
    // A voter is restored empty, because it must not forget a vote.
    cpSync(data, copy, { recursive: true, filter: (path) => !/registry|lock-/.test(basename(path)) });
    await victim.start();
    await last(random);
    await restart(scene, 'SIGKILL', () => {
      rmSync(data, { recursive: true });
      renameSync(copy, data);
    });
  },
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

/** The files of the victim that have records. */
function listLogs({ victim }: Scene): readonly string[] {
  const folder = victim.machine.reach('data');
  const files = readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .toSorted()
    .map((name) => join(folder, name))
    .filter((file) => statSync(file).isFile() && usedBytes(readFileSync(file)) > 1024);
  if (files.length === 0) throw new Error(`${victim.machine.name} has stored nothing`);
  return files;
}

/** Space that a log has reserved is filled with zeros. */
function usedBytes(bytes: Buffer): number {
  return bytes.findLastIndex((byte) => byte !== 0) + 1;
}
