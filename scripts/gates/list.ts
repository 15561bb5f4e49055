import { availableParallelism } from 'node:os';
import { flagOfNode20, simulationFlags } from '../tests/engine-flags.js';
import type { TestSet } from '../tests/sets.js';

/**
 * What a gate needs of the machine, so that other gates do not disturb it.
 *
 * - `all cores`: it runs on all of them, so no other test runs beside it.
 * - `internet`: a core, and the network of the machine, where it also listens on loopback.
 * - `loopback`: a core, and a loopback interface where no other node listens.
 * - `core`: only a core.
 * - `background`: it mostly computes, so it runs with a lower priority beside gates that have a core and mostly wait.
 * - `spare time`: nothing in it depends on real time, so it runs with the lowest priority while the others wait.
 */
export type Need = 'all cores' | 'internet' | 'loopback' | 'core' | 'background' | 'spare time';

/** A command that must succeed. */
export interface Gate {
  /** Chooses it on the command line. Several gates may have the same name. */
  readonly name: string;
  readonly command: string;
  readonly needs: Need;
  /** Without it, only the budget of all gates ends the command. */
  readonly limitSeconds?: number;
  /** The command writes its own counts to TEST_COUNTS. */
  readonly counts?: boolean;
}

/** Every workload runs in each trial. All faults would take half of the time of CI. */
const faultsInCi = 'FAULT_JOBS=1 FAULT_CLUSTERS=copies FAULT_NAMES=kill,cut-off,wipe ';
const plainFaultsInCi =
  'FAULT_JOBS=1 FAULT_CLUSTERS=plain FAULT_NAMES=pause,full-disk,flipped-bit,restore,short-files ';
const cores = Math.min(availableParallelism(), 8);
const seeds = 200;
/** A seed has the same course on Node.js 24, which takes a tenth less processor time for it. */
const engine = process.env['NODE_24']
  ? ['"$NODE_24"', ...simulationFlags.filter((flag) => flag !== flagOfNode20)]
  : ['node', ...simulationFlags];
/** As one file, the simulator starts at once, and calls between its modules are cheaper. */
const bundleSim =
  'npx esbuild src/testing/sim-cli.ts --bundle --packages=external --format=esm --platform=node --target=node20.19 --log-level=error';
/** Each part has its own scenarios, so that two processes seldom optimize the same code. */
const seedParts = cores;

/**
 * The gates are divided between the oldest and the newest Node.js, so that both meet real processes, disks and faults.
 * The newest one also takes less processor time, and keeps compiled code for the next process.
 */
const onNewest = process.env['NODE_24']
  ? 'PATH="$(dirname "$NODE_24"):$PATH" NODE_COMPILE_CACHE="$PWD/node_modules/.cache/scalebus-compiled" '
  : '';
const fast = tests('fast', 'all cores', 600);
const slow = tests('slow', 'background', undefined, onNewest);

/** Every gate. Among those that may start, the earlier one does, so the long ones come first. */
export const gates: readonly Gate[] = [
  // Other gates use the time in which a worker waits. So a worker beyond the cores would only load and optimize the source once more.
  { ...fast, command: `${fast.command} --jobs ${cores}` },
  // Four nodes under load that get half a core do not recover in time.
  tests('faults', 'all cores', 900, faultsInCi),
  tests('servers', 'loopback', 1900, onNewest),
  tests('package', 'internet', 1200),
  tests('processes', 'loopback', 1500),
  tests('downloads', 'internet', 1200, onNewest),
  { name: 'bench', command: `${onNewest}npm run bench -- --smoke`, needs: 'loopback', limitSeconds: 480 },
  { ...tests('faults', 'core', 900, onNewest + plainFaultsInCi), name: 'plain-faults' },
  // It may have only a quarter of a core for a long time. So each test gets four times as long, and only the budget ends the set.
  { ...slow, command: `${slow.command} --timeout 240000` },
  { name: 'format', command: 'npm run format:check', needs: 'spare time' },
  // Each thread of the compiler would infer the same types again.
  { name: 'types', command: 'npm run types -- --singleThreaded && npm run types:web', needs: 'spare time' },
  { name: 'pure', command: 'npm run pure', needs: 'spare time' },
  { name: 'unused', command: `${onNewest}npm run unused`, needs: 'spare time' },
  // Its script has a time limit of its own. It gets one thread, like the compiler.
  { name: 'lint', command: 'GOMAXPROCS=1 npm run lint -- --threads 1', needs: 'core', limitSeconds: 310 },
  ...Array.from({ length: seedParts }, (_, part): Gate => {
    const file = `node_modules/.cache/scalebus-seeds-${part}.mjs`;
    const command = `${bundleSim} --outfile=${file} && ${engine.join(' --')} ${file} --seeds ${seeds} --part ${part + 1}/${seedParts}`;
    return { name: 'seeds', command, needs: 'spare time' };
  }),
];

function tests(set: TestSet, needs: Need, limitSeconds?: number, variables = ''): Gate {
  const script = set === 'fast' ? 'npm test --' : `npm run test:set -- ${set}`;
  // CI asks for what is too slow for every day: a million mutated frames, and an installation from a git URL.
  const command = `${variables}CI=true ${script} --reporter ./scripts/tests/count-reporter.js`;
  return { name: set, command, needs, ...(limitSeconds !== undefined && { limitSeconds }), counts: true };
}
