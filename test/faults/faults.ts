/** What the fault tests do to a cluster. */
import { cpSync, readdirSync, readFileSync, renameSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { pickRandom, type Random } from '../../src/base/random.ts';
import type { DiskKind, Machine } from './machines.ts';
import type { NodeProcess } from './node-process.ts';
import type { Sickness } from './sickness.ts';

/** Where a fault strikes. */
export interface Scene {
  readonly victim: NodeProcess;
  /** The other members. */
  readonly others: readonly NodeProcess[];
  /** The edge, if a workload needs one. */
  readonly edges: readonly NodeProcess[];
  /** Nodes with empty disks that do not run, if the fault `grows`. */
  readonly spares: readonly NodeProcess[];
  readonly random: Random;
  /** Waits for as long as a fault lasts. */
  readonly last: () => Promise<void>;
  /** Waits until every workload works on every node. */
  readonly allWork: () => Promise<void>;
  /** Says that these nodes are not healthy. Times count from the last call. */
  readonly begin: (what: string, hit: readonly NodeProcess[]) => void;
}

/** One way in which a cluster fails. */
export interface Fault {
  /** The words in the title of its test. */
  readonly title: string;
  /** The healthy nodes should be without a success for no longer than this. */
  readonly goalSeconds?: number;
  /** The median write on the healthy nodes should take at most so many times as long as before. */
  readonly goalSlowdown?: number;
  /** It needs five members. */
  readonly hitsTwo?: true;
  /** It needs two spare nodes. */
  readonly grows?: true;
  readonly disk?: DiskKind;
  /** Resolves when the fault is healed. */
  strike(scene: Scene): Promise<void>;
}

const yearMs = 365 * 86_400_000;
const [flaps, flapMs] = [4, 4000];

/** Harm to one node, which may meet the harm to another one. */
const harms = {
  stop: (scene) => restart(scene, 'SIGTERM'),
  kill: (scene) => restart(scene, 'SIGKILL'),
  async pause({ victim, last }) {
    victim.signal('SIGSTOP');
    await last();
    victim.signal('SIGCONT');
  },
  'cut-off': ({ victim, others, edges, last }) =>
    cut(
      last,
      [...others, ...edges].flatMap((other) => bothWays(victim, other)),
    ),
  deaf: ({ victim, others, edges, last }) =>
    cut(
      last,
      [...others, ...edges].map((other) => [other.machine, victim.machine]),
    ),
  mute: ({ victim, others, edges, last }) =>
    cut(
      last,
      [...others, ...edges].map((other) => [victim.machine, other.machine]),
    ),
  async 'full-disk'({ victim, last }) {
    await victim.machine.fillDisk();
    await last();
    victim.machine.freeDisk();
  },
  'flipped-bit': (scene) =>
    restart(scene, 'SIGKILL', () => {
      for (const file of listLogs(scene)) {
        const bytes = readFileSync(file);
        const at = scene.random.below(usedBytes(bytes));
        bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
        writeFileSync(file, bytes);
      }
    }),
  async restore(scene) {
    const { victim } = scene;
    const [data, copy] = [victim.machine.reach('data'), victim.machine.reach('copy')];
    await victim.end('SIGTERM');
    // A voter is restored empty, because it must not forget a vote.
    cpSync(data, copy, { recursive: true, filter: (path) => !/registry|lock-/.test(basename(path)) });
    await victim.start();
    await scene.last();
    await restart(scene, 'SIGKILL', () => {
      rmSync(data, { recursive: true });
      renameSync(copy, data);
    });
  },
  wipe: (scene) => restart(scene, 'SIGKILL', () => rmSync(scene.victim.machine.reach('data'), { recursive: true })),
} satisfies Record<string, Fault['strike']>;

type Harm = keyof typeof harms;

/** Every fault, by the name that `FAULT_NAMES` takes. */
export const faults: Readonly<Record<string, Fault>> = {
  stop: { title: 'a graceful shutdown', goalSeconds: 1, strike: once('stop') },
  kill: { title: 'kill -9', goalSeconds: 3, strike: once('kill') },
  pause: { title: 'a pause', goalSeconds: 10, strike: once('pause') },
  'second-pause': { title: 'the second pause of a node', goalSeconds: 10, strike: twice('pause') },
  'cut-off': { title: 'a node that is cut off', goalSeconds: 10, strike: once('cut-off') },
  'second-cut': { title: 'the second time that a node is cut off', goalSeconds: 10, strike: twice('cut-off') },
  deaf: { title: 'a node that hears nothing', goalSeconds: 10, strike: once('deaf') },
  mute: { title: 'a node that nobody hears', goalSeconds: 10, strike: once('mute') },
  'cut-link': {
    title: 'one cut link',
    goalSeconds: 5,
    strike({ victim, others, random, last, begin }) {
      const other = pickRandom(random, others);
      begin(`a cut between ${victim.machine.name} and ${other.machine.name}`, []);
      return cut(last, bothWays(victim, other));
    },
  },
  'full-disk': { title: 'a full disk', strike: once('full-disk') },
  'hanging-disk': {
    title: 'a hanging disk',
    disk: 'blocks',
    strike({ victim, last, begin }) {
      begin('a hanging disk', [victim]);
      return victim.machine.freezeDisk(last);
    },
  },
  'flipped-bit': { title: 'a flipped bit in each file of one node', strike: once('flipped-bit') },
  'short-files': {
    title: 'the death of all nodes, with shortened files on one',
    async strike(scene) {
      const nodes = await killAll(scene, `short files on ${scene.victim.machine.name}`);
      for (const file of listLogs(scene)) truncateSync(file, Math.floor(usedBytes(readFileSync(file)) / 2));
      await Promise.all(nodes.map((node) => node.start()));
    },
  },
  restore: { title: 'the restore of one node from an old copy', strike: once('restore') },
  wipe: { title: 'a wiped folder', strike: once('wipe') },
  'staggered-start': {
    title: 'the death of all nodes, which start one after the other',
    async strike(scene) {
      const nodes = await killAll(scene, `${scene.victim.machine.name} starts first`);
      await scene.victim.start();
      await scene.last();
      await Promise.all(nodes.filter((node) => node !== scene.victim).map((node) => node.start()));
    },
  },
  'two-kills': {
    title: 'kill -9 of two of five nodes',
    goalSeconds: 3,
    hitsTwo: true,
    strike: (scene) => hitTwo(scene, 'kill', 'kill'),
  },
  'two-faults': {
    title: 'any two faults on two of five nodes',
    hitsTwo: true,
    strike(scene) {
      const names = Object.keys(harms) as Harm[];
      return hitTwo(scene, pickRandom(scene.random, names), pickRandom(scene.random, names));
    },
  },
  'slow-disk': {
    title: 'a slow disk',
    goalSlowdown: 2,
    async strike(scene) {
      // The writes of this time give the healthy median.
      await scene.last();
      await sicken(scene, { syncDelayMs: 500 });
    },
  },
  flapping: {
    title: 'a node that is cut off for 4 s in every 8 s',
    goalSeconds: 1,
    async strike(scene) {
      for (let flap = 0; flap < flaps; flap += 1) {
        if (flap > 0) await pause(flapMs);
        // Only the first cut may hold up the others, so the times count from the second.
        if (flap < 2) scene.begin(`cut ${flap + 1} of ${flaps}`, [scene.victim]);
        await harms['cut-off']({ ...scene, last: () => pause(flapMs) });
      }
    },
  },
  'clock-ahead': {
    title: 'a clock that jumps a year ahead',
    goalSeconds: 1,
    strike: (scene) => sicken(scene, { clockAheadMs: yearMs }),
  },
  'clock-behind': {
    title: 'a clock that jumps a year back',
    goalSeconds: 1,
    strike: (scene) => sicken(scene, { clockAheadMs: -yearMs }),
  },
  grow: { title: 'growing to five nodes and back', goalSeconds: 1, grows: true, strike: growAndShrink },
};

async function sicken({ victim, last, begin }: Scene, sickness: Sickness): Promise<void> {
  begin(JSON.stringify(sickness), [victim]);
  await victim.ask('sicken', sickness);
  await last();
  await victim.ask('sicken', {});
}

/** The steps of docs/guide/production.md. The new nodes vote and have writers too. */
async function growAndShrink({ victim, spares, last, allWork, begin }: Scene): Promise<void> {
  begin('two nodes join and leave', spares);
  await Promise.all(spares.map((node) => node.start()));
  await allWork();
  for (const { machine } of spares) await victim.command('registry', 'voters', 'add', machine.address);
  await last();
  await allWork();
  for (const node of spares) {
    await victim.command('registry', 'voters', 'remove', node.machine.address);
    await victim.command('drain', node.machine.name);
    await node.end('SIGTERM');
  }
}

function once(harm: Harm): Fault['strike'] {
  return (scene) => {
    scene.begin(harm, [scene.victim]);
    return harms[harm](scene);
  };
}

/** A cluster that has once taken a living node for dead may be slower the next time. */
function twice(harm: Harm): Fault['strike'] {
  return async (scene) => {
    await once(harm)(scene);
    await scene.allWork();
    await once(harm)(scene);
  };
}

async function hitTwo(scene: Scene, first: Harm, second: Harm): Promise<void> {
  const victim = pickRandom(scene.random, scene.others);
  const others = [scene.victim, ...scene.others.filter((node) => node !== victim)];
  scene.begin(`${first} and ${second}`, [scene.victim, victim]);
  const strikes = [harms[first](scene), harms[second]({ ...scene, victim, others })];
  // If one fails, the other must not start a node after the machines are gone.
  await Promise.allSettled(strikes);
  await Promise.all(strikes);
}

async function killAll({ victim, others, edges, begin }: Scene, then: string): Promise<readonly NodeProcess[]> {
  const nodes = [victim, ...others, ...edges];
  begin(`kill, then ${then}`, nodes);
  await Promise.all(nodes.map((node) => node.end('SIGKILL')));
  return nodes;
}

async function restart({ victim, last }: Scene, signal: 'SIGTERM' | 'SIGKILL', harm?: () => void): Promise<void> {
  await victim.end(signal);
  harm?.();
  await last();
  await victim.start();
}

type Way = readonly [from: Machine, to: Machine];

function bothWays({ machine: one }: NodeProcess, { machine: other }: NodeProcess): readonly Way[] {
  return [
    [one, other],
    [other, one],
  ];
}

async function cut(last: Scene['last'], ways: readonly Way[]): Promise<void> {
  await Promise.all(ways.map(([from, to]) => from.cutWayTo(to)));
  await last();
  await Promise.all(ways.map(([from, to]) => from.mendWayTo(to)));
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
