/** What else `npm run bench` does: benches that start their systems themselves. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { compiledPath, rootDir } from './harness/paths.ts';
import { runHistoryBench } from './history/history-bench.ts';
import { runJobsBench } from './jobs/jobs-bench.ts';
import { runProcessesBench } from './processes/processes-bench.ts';
import { runMqttBench } from './mqtt/mqtt-bench.ts';
import { runPlantBench } from './plant/plant-bench.ts';
import { runSoak } from './plant/soak.ts';
import { runHeadline, runNoise } from './headline/run.ts';
import { type BenchOptions, headlineName } from './options.ts';

/** Something that `npm run bench -- <name>` does besides measuring contenders. */
export interface Other {
  readonly name: string;
  readonly summary: string;
  /** Part of a smoke run. */
  readonly smoke: boolean;
  /** Reads the words after its name itself. */
  readonly ownArguments: boolean;
  /** Returns the exit code. */
  run(options: BenchOptions, args: readonly string[]): number | Promise<number>;
}

const membershipMain = 'bench/membership/main.ts';

/** The bench of membership is listed where it is there; it must take `--smoke` and `--json`. */
export const others: readonly Other[] = [
  {
    name: headlineName,
    summary: 'the default: the figures of the README, in about 35 minutes; --case chooses among its parts',
    smoke: false,
    ownArguments: false,
    run: runHeadline,
  },
  {
    name: 'noise',
    summary: 'scalebus beside itself, and beside itself with 10 % more work: whether this machine shows the difference',
    smoke: true,
    ownArguments: false,
    run: runNoise,
  },
  ...(existsSync(join(rootDir, membershipMain))
    ? [
        {
          name: 'membership',
          summary: 'detection, convergence and bytes of SWIM',
          smoke: true,
          ownArguments: true,
          run: (_options: BenchOptions, args: readonly string[]) => runProgram(membershipMain, args),
        },
      ]
    : []),
  {
    name: 'plant',
    summary:
      'the whole job: reports at a fixed rate through broker, model, alarm rule and stream, on one node and on three',
    smoke: true,
    ownArguments: false,
    run: async (options) => ((await (options.soak === undefined ? runPlantBench : runSoak)(options)).isFailed ? 1 : 0),
  },
  {
    name: 'history',
    summary: 'a month of readings beside InfluxDB and PostgreSQL: disk, writing and queries; see --devices',
    smoke: true,
    ownArguments: false,
    run: (options) => runHistoryBench(options).then(() => 0),
  },
  {
    name: 'jobs',
    summary:
      'runs of a job beside BullMQ, with and without a sync for each write; cost and memory with a million waiting',
    smoke: true,
    ownArguments: false,
    run: async (options) => ((await runJobsBench(options)).isFailed ? 1 : 0),
  },
  {
    name: 'console',
    summary: 'response times of the console on a node with 100,000 devices and 10,000 topics',
    smoke: true,
    ownArguments: true,
    run: (_options, args) => runProgram('bench/console/main.ts', args),
  },
  {
    name: 'tenants',
    summary:
      'the delay of the MQTT messages of one tenant while another one floods the broker, and the longest turn with 150 rules',
    smoke: true,
    ownArguments: true,
    run: (_options, args) => runProgram('bench/tenants/main.ts', args),
  },
  {
    name: 'stalls',
    summary:
      'the longest turn of the event loop while an unauthenticated client or an account sends the largest input that a node accepts',
    smoke: true,
    ownArguments: true,
    run: (_options, args) => runProgram('bench/stalls/main.ts', args),
  },
  {
    name: 'devices',
    summary: '100,000 simulated devices on three nodes, of which one dies: reports, and CPU time of each callback',
    smoke: false,
    ownArguments: true,
    run: (_options, args) => runProgram('bench/devices/main.ts', args),
  },
  {
    name: 'wanted-state',
    summary:
      'writes and memory while one label brings 100,000 simulated devices, or a given number, to a desired value',
    smoke: false,
    ownArguments: true,
    run: (_options, args) => runProgram('bench/devices/wanted.ts', args),
  },
  {
    name: 'files',
    summary: 'time and memory for a file of 1 GiB, or of a given number of MiB, on three nodes of which one dies',
    smoke: true,
    ownArguments: true,
    run: (_options, args) => runProgram('bench/files/main.ts', args),
  },
  {
    name: 'fleet',
    summary:
      'real nodes update 10,000 MQTT devices, and take the reports of 18,000 for each core while one node is killed and wiped; --storm runs the reconnect storms',
    smoke: false,
    ownArguments: true,
    run: (_options, args) => runProgram('bench/fleet/main.ts', args),
  },
  {
    name: 'rollouts',
    summary: 'a rollout to 10,000 simulated devices, or to a given number, whose leader is killed twice',
    smoke: false,
    ownArguments: true,
    run: (_options, args) => runProgram('bench/rollouts/main.ts', args),
  },
  {
    name: 'work',
    summary:
      'function calls, record changes, frames and syncs for each operation of an MQTT device, on 3 and 9 simulated nodes',
    smoke: false,
    ownArguments: true,
    run: (_options, args) => runProgram('bench/work/main.ts', args),
  },
  {
    name: 'device-directory',
    summary: 'time and memory for the entries of one million devices, or of a given number',
    smoke: false,
    ownArguments: true,
    run: (_options, args) => runProgram('bench/devices/directory.ts', args),
  },
  {
    name: 'mqtt-sessions',
    summary: 'three MQTT brokers: messages across nodes, session moves, one million retained messages',
    smoke: false,
    ownArguments: true,
    run: (_options, args) => runProgram('bench/mqtt-sessions/main.ts', args),
  },
  {
    name: 'faults',
    summary:
      'time without a success while real nodes are stopped, killed, paused, partitioned, slow or added; needs Linux and root',
    smoke: false,
    ownArguments: false,
    run: () => runNode(['test/faults/measure.ts']),
  },
  {
    name: 'processes',
    summary: 'the MQTT load of two processes beside that of one',
    smoke: false,
    ownArguments: false,
    run: (options) => runProcessesBench(options).then(() => 0),
  },
  {
    name: 'mqtt',
    summary: 'the MQTT broker beside mosquitto and aedes; with --peers all also on two and three nodes',
    smoke: true,
    ownArguments: false,
    run: async (options) => {
      if ((await runMqttBench(options)).isFailed) return 1;
      if (options.smoke || !'sessions'.includes(options.only ?? '')) return 0;
      return runProgram('bench/mqtt-sessions/main.ts', options.json ? ['--json'] : []);
    },
  },
];

function runProgram(main: string, args: readonly string[]): number {
  return runNode([compiledPath(main), ...args]);
}

function runNode(args: readonly string[]): number {
  const { status } = spawnSync(process.execPath, args, { cwd: rootDir, stdio: 'inherit' });
  return status ?? 1;
}
