import { findAddress } from '../../base/address.ts';
import { ClusterError, type ErrorCode, readField, withoutCode } from '../../base/errors.ts';
import type { ClusterNode } from '../cluster-node.ts';
import { createNodeIn } from '../create-node.ts';
import { createNodeEnvironment, createOptionSources } from '../node-environment.ts';
import { drain, wasDrained } from '../../host/operations-service/drain.ts';
import { type NodeOptions, resolveNodeOptions } from '../options/node-options.ts';
import { LocalConnections } from './local-connections.ts';
import { toProcessOptions } from './process-options.ts';
import { drainWaitMs } from './supervisor.ts';

/**
 * A message from a process to its supervisor, the parent process that has forked it. `address` means that its node has
 * joined the cluster. `refused` means that it could not be drained, which is to move its work to other nodes and then
 * stop.
 */
export type ProcessReport =
  | { readonly scalebus: 'address'; readonly address: string }
  | { readonly scalebus: 'ready' }
  | { readonly scalebus: 'stopped'; readonly isDrained: boolean }
  | { readonly scalebus: 'refused'; readonly reason: string }
  | { readonly scalebus: 'failed'; readonly code: ErrorCode; readonly reason: string };

/** Callbacks for the startup steps that the supervisor waits for. */
export interface NodeProgress {
  readonly onJoined: () => void;
  readonly onReady: () => void;
}

/**
 * Runs the node of this process, then exits the process. `run` starts the node, and resolves when it has stopped
 * intentionally.
 */
export async function runSupervised(
  options: NodeOptions,
  run: (node: ClusterNode, progress: NodeProgress) => Promise<void>,
): Promise<never> {
  // A terminal sends SIGHUP to every process, but only the supervisor acts on it.
  process.on('SIGHUP', () => undefined);
  try {
    const node = createOwnNode(options);
    process.on('message', (message) => {
      if (readField(message, 'scalebus') !== 'drain') return;
      drain(node, { waitMs: drainWaitMs }).catch((error: unknown) =>
        report({ ...describeError(error), scalebus: 'refused' }),
      );
    });
    await run(node, {
      onJoined: () => void report({ scalebus: 'address', address: node.address }),
      onReady: () => void report({ scalebus: 'ready' }),
    });
    await report({ scalebus: 'stopped', isDrained: wasDrained(node) });
  } catch (error) {
    return exitWithFailure(error);
  }
  // Exit explicitly, so that the application's open handles do not keep the replacement process from starting.
  return process.exit();
}

/** Reports to the supervisor why this process cannot run its node, and exits. */
export async function exitWithFailure(error: unknown): Promise<never> {
  await report({ ...describeError(error), scalebus: 'failed' });
  return process.exit(1);
}

function createOwnNode(groupOptions: NodeOptions): ClusterNode {
  const {
    SCALEBUS_PROCESS: number,
    SCALEBUS_PROCESS_GROUP: group = '',
    SCALEBUS_PROCESS_SEEDS: seeds = '',
    SCALEBUS_PROCESS_SOCKETS: sockets = '',
  } = process.env;
  const options = toProcessOptions(groupOptions, {
    number: Number(number),
    group,
    seeds: seeds === '' ? [] : seeds.split(','),
  });
  const resolved = resolveNodeOptions(options, createOptionSources());
  const environment = createNodeEnvironment(options, resolved);
  // The processes connect over Unix sockets, except with TLS and on Windows.
  if (resolved.tls !== undefined || process.platform === 'win32') return createNodeIn(environment, resolved);
  const connections = new LocalConnections(
    environment.connections,
    sockets,
    environment.logger,
    findAddress(resolved.advertise ?? ''),
  );
  return createNodeIn({ ...environment, connections }, resolved);
}

function describeError(error: unknown): { readonly code: ErrorCode; readonly reason: string } {
  const { code, message } = ClusterError.from(error, 'internal');
  return { code, reason: withoutCode(message) };
}

/**
 * Sends a report to the supervisor. That fails only if the supervisor is gone, in which case Node.js ends this process.
 */
function report(message: ProcessReport): Promise<void> {
  return new Promise((resolve) => void process.send?.(message, () => resolve()));
}
