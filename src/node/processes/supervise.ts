import cluster, { type Worker } from 'node:cluster';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { checkInteger } from '../../base/option-checks.ts';
import { chooseLogger } from '../../io/nodejs/choose-logger.ts';
import { withProcessKeptAlive, NodeClock } from '../../io/nodejs/node-clock.ts';
import { chooseConsoleToken, consoleTokenVariable } from '../logins/console-token-file.ts';
import { createOptionSources } from '../node-environment.ts';
import { type NodeOptions, resolveNodeOptions } from '../options/node-options.ts';
import { toProcessOptions } from './process-options.ts';
import type { ProcessReport } from './supervised-process.ts';
import { Supervisor } from './supervisor.ts';

/**
 * The parent process of `runProcesses`. It forks this program several times with `node:cluster`, and carries out the
 * decisions of `Supervisor` until the signal aborts. Rejects if one of the processes fails before all are ready.
 */
export async function supervise(processes: number | 'auto', options: NodeOptions, signal: AbortSignal): Promise<void> {
  if (cluster.isWorker) throw new ClusterError('invalid-options', workerText);
  const count = countProcesses(processes);
  const sources = createOptionSources();
  // The first process has the name of the group.
  const defaultName = (data: string | undefined): string => sources.defaultName(data && join(data, '1'));
  const { name: group } = resolveNodeOptions(options, { ...sources, defaultName });
  const logger = chooseLogger(options.logger, group, options);
  checkOptions(options, count, logger);
  // Validate the options of the last process, which has the highest port, before anything is forked.
  resolveNodeOptions(toProcessOptions(options, { number: count, group, seeds: [] }), sources);
  if (signal.aborted) return;
  const socketDirectory = mkdtempSync(join(tmpdir(), 'scalebus-'));
  const sharedEnvironment = {
    SCALEBUS_PROCESS_GROUP: group,
    SCALEBUS_PROCESS_SOCKETS: socketDirectory,
    [consoleTokenVariable]: chooseConsoleToken(options.data && join(options.data, '1')),
  };
  const workers = new Map<number, Worker>();
  const error = await new Promise<ClusterError | undefined>((resolve) => {
    const replace = (): void => supervisor.replaceAll();
    const supervisor: Supervisor = new Supervisor({
      clock: withProcessKeptAlive(new NodeClock()),
      logger,
      count,
      start: (number, seeds) => {
        const worker = cluster.fork({
          ...sharedEnvironment,
          SCALEBUS_PROCESS: String(number),
          SCALEBUS_PROCESS_SEEDS: seeds.join(','),
        });
        workers.set(number, worker);
        forwardWorkerEvents(worker, number, supervisor);
      },
      send: (number, command) => {
        const worker = workers.get(number);
        if (command === 'drain') worker?.send({ scalebus: 'drain' });
        // Use a signal, which also reaches a process that is not reading its messages yet.
        else worker?.process.kill(command === 'kill' ? 'SIGKILL' : 'SIGTERM');
      },
      onEnd: (failure) => {
        process.off('SIGHUP', replace);
        resolve(failure);
      },
    });
    process.on('SIGHUP', replace);
    signal.addEventListener('abort', () => supervisor.stop(), { once: true });
    supervisor.start();
  });
  rmSync(socketDirectory, { recursive: true, force: true });
  if (error !== undefined) throw error;
}

const workerText =
  'a worker of node:cluster cannot start several processes: run this program in the fork mode of PM2, or create one node in each worker';
const processesMax = 64;

/** Resolves the option `processes` to a number. Throws `invalid-options`. */
export function countProcesses(processes: number | 'auto'): number {
  const count = processes === 'auto' ? Math.min(availableParallelism(), processesMax) : processes;
  checkInteger('option processes', count, 1, processesMax);
  return count;
}

function forwardWorkerEvents(worker: Worker, number: number, supervisor: Supervisor): void {
  let failure: ClusterError | undefined;
  let isStopped = false;
  let isDrained = false;
  worker.on('message', (report: ProcessReport | null) => {
    if (report?.scalebus === 'address') supervisor.onAddress(number, report.address);
    if (report?.scalebus === 'ready') supervisor.onReady(number);
    if (report?.scalebus === 'refused') supervisor.onRefused(number, report.reason);
    if (report?.scalebus === 'failed') failure = new ClusterError(report.code, `process ${number}: ${report.reason}`);
    if (report?.scalebus === 'stopped') [isStopped, isDrained] = [true, report.isDrained];
  });
  worker.on('error', (cause) => {
    failure ??= ClusterError.from(cause, 'unavailable');
  });
  worker.process.once('close', (code, signal) => {
    const isInterrupted = signal === 'SIGTERM' || signal === 'SIGINT';
    const reason =
      failure ?? new ClusterError('internal', `process ${number} has ended with ${signal ?? `exit code ${code}`}`);
    supervisor.onExit(number, isStopped || isInterrupted ? undefined : reason, isDrained);
  });
}

function checkOptions({ data, nodes, storage }: NodeOptions, count: number, logger: Logger): void {
  if (nodes !== undefined || storage !== undefined) {
    throw new ClusterError(
      'invalid-options',
      'several processes need seeds in place of nodes, and data in place of storage',
    );
  }
  if (data === undefined) return;
  if (existsSync(join(data, 'scalebus.json'))) {
    const first = join(data, '1');
    const text = existsSync(join(first, 'scalebus.json'))
      ? `${data} has the data of both a single node and several processes: to run the processes, move everything except the numbered subdirectories aside, and keep it, because it may have data that they lack`
      : `${data} is the data directory of a single node: move its contents to ${first}`;
    throw new ClusterError('invalid-options', text);
  }
  const unusedDirectory = join(data, String(count + 1));
  if (existsSync(unusedDirectory)) {
    logger.warn('no process uses this data directory: run more processes, or delete it if its node was drained', {
      folder: unusedDirectory,
    });
  }
}
