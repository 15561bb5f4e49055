import { ClusterError } from '../../base/errors.ts';
import { checkFunction, checkObject } from '../../base/option-checks.ts';
import { isSupervised } from '../../io/transport/socket-listening.ts';
import type { ClusterNode } from '../cluster-node.ts';
import { wasDrained } from '../../host/operations-service/drain.ts';
import type { NodeOptions } from '../options/node-options.ts';

/** The options of `createNode`, for all processes together. */
export interface ProcessesOptions extends NodeOptions {
  /** The number of processes, 1 to 64. @defaultValue 'auto': one for each core */
  readonly processes?: number | 'auto';
}

/**
 * Runs this program in several processes with one node each. They share their TCP ports for clients. `setup` gets the
 * started node of its process. A dead process is restarted, SIGHUP replaces the processes one at a time, and SIGINT and
 * SIGTERM stop all of them.
 *
 * The call returns only in the supervising process, when all others have ended. It rejects if one of them fails before
 * all are ready.
 */
export async function runProcesses(options: ProcessesOptions, setup: (node: ClusterNode) => unknown): Promise<void> {
  checkObject('options', 'give the options of the nodes', options);
  checkFunction('setup', setup);
  const { processes = 'auto', ...shared } = options;
  const stopRequest = new AbortController();
  const stop = (): void => stopRequest.abort();
  process.on('SIGINT', stop).on('SIGTERM', stop);
  try {
    if (isSupervised()) await runWorker(shared, setup, stopRequest.signal);
    else await (await import('./supervise.ts')).supervise(processes, shared, stopRequest.signal);
  } finally {
    process.off('SIGINT', stop).off('SIGTERM', stop);
  }
}

async function runWorker(
  options: NodeOptions,
  setup: (node: ClusterNode) => unknown,
  signal: AbortSignal,
): Promise<void> {
  const { runSupervised } = await import('./supervised-process.ts');
  await runSupervised(options, async (node, { onJoined, onReady }) => {
    if (signal.aborted) return;
    const stopRequest = new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }));
    const work = async (): Promise<void> => {
      await node.start();
      // `members$` completes when the node stops.
      const ended = node.members$.forEach(() => undefined);
      onJoined();
      await setup(node);
      onReady();
      await ended;
      // A node that was drained (its work was moved to other nodes) stops on purpose. Any other stop is a failure.
      if (!wasDrained(node)) throw new ClusterError('stopped', `node ${node.name} has stopped by itself`);
    };
    try {
      await Promise.race([stopRequest, work()]);
    } finally {
      await node.stop();
    }
  });
}
