import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { addressToText, findAddress } from '../../../base/address.ts';
import { ClusterError } from '../../../base/errors.ts';
import { silentLogger } from '../../../base/logger.ts';
import { restoredLabelPrefix } from '../../../base/restored-label.ts';
import type { CommandRuntime } from '../../../host/commands/command.ts';
import { readPairs } from '../../../host/commands/read-pairs.ts';
import { listNames } from '../../../host/node-health.ts';
import { writeRestoreNote } from '../../../host/restore-note.ts';
import { noMetrics } from '../../../io/metrics/no-metrics.ts';
import { withProcessKeptAlive, NodeClock } from '../../../io/nodejs/node-clock.ts';
import { openDataDirectoryAt } from '../../../io/nodejs/node-storage.ts';
import type { DataDirectory } from '../../../io/storage/data-directory.ts';
import { readStoredSlots } from '../../../state/placement/api/read-stored-slots.ts';
import { type NamedVoter, readSavedRegistry, restoreRegistry } from '../../../state/registry/api/restore-registry.ts';
import { writeNewDirectory } from '../backup-directory.ts';
import { type Backup, readBackup } from './read-backup.ts';

/** The arguments and flags of `scalebus restore`. */
export interface RestoreRequest {
  readonly backup: string;
  readonly folder?: string;
  readonly voter?: readonly string[];
  readonly single: boolean;
}

/** What the config of the restored nodes needs to know about their data. */
interface RestoredCluster {
  readonly label: string;
  readonly voters: readonly NamedVoter[];
  /** The `slots` option with which the MQTT broker has stored its sessions, or `undefined` if there was no broker. */
  readonly brokerSlots: number | undefined;
}

type DataDirectories = ReadonlyMap<string, DataDirectory>;

/**
 * The address of a `--single` restore. It is not the default port, so that the copy can run next to an original node,
 * and no command reaches it by accident.
 */
const singleAddress = '127.0.0.1:7900';
/**
 * The files that the check of a backup opens: the directory's metadata, the node's state log (`$state`) and the
 * registry logs. It works on a copy of them, because opening a data directory writes to it.
 */
const checkedFiles = /^(?:scalebus\.json$|logs\/(?:%24state|registry-\d+)\/)/;

/**
 * Implements `scalebus restore`. Without a target directory, it only verifies the backup. Otherwise it writes the data
 * directories of a separate cluster, which gets a new label, so that it cannot mix with the original. With `single`, it
 * also writes a config file that runs all its nodes on this machine.
 */
export async function restoreBackup(runtime: CommandRuntime, request: RestoreRequest): Promise<void> {
  const { folder, voter = [], single } = request;
  if (single && voter.length > 0) throw new ClusterError('invalid-options', 'give only one of --single and --voter');
  if (folder === undefined && (single || voter.length > 0)) {
    throw new ClusterError('invalid-options', 'name a new directory for the result, after that of the backup');
  }
  const backup = await readBackup(request.backup, runtime.terminal.signal);
  if (folder === undefined) return checkBackup(runtime, backup);
  // `lacks` describes the data that is missing because nodes were down during the backup.
  if (backup.lacks.length > 0) runtime.terminal.note(describeMissingData(backup));
  return single
    ? restoreSingle(runtime, backup, folder)
    : restoreCluster(runtime, backup, folder, toVoters(voter, backup));
}

async function checkBackup({ print }: CommandRuntime, backup: Backup): Promise<void> {
  const { nodes } = backup;
  const scratch = await mkdtemp(join(tmpdir(), 'scalebus-restore-'));
  try {
    await backup.copy(({ node, path }) => (checkedFiles.test(path) ? join(scratch, node, path) : undefined));
    const { voters = [] } = (await withDirectories(nodes, (node) => join(scratch, node), readSavedRegistry)) ?? {};
    if (backup.lacks.length > 0) throw new ClusterError('damaged', describeMissingData(backup));
    print({ nodes, voters }, [`the backup of ${nodes.join(', ')} can be restored`, ...votersToLines(voters, nodes)]);
  } finally {
    await rm(scratch, { recursive: true, force: true, maxRetries: 3 });
  }
}

async function restoreCluster(
  runtime: CommandRuntime,
  backup: Backup,
  directory: string,
  newVoters: readonly NamedVoter[],
): Promise<void> {
  const { nodes } = backup;
  const { label, voters } = await writeNewDirectory(directory, async (tempDirectory) => {
    const prepared = await restoreDirectories(backup, (node) => join(tempDirectory, node), newVoters);
    if (prepared.voters.length > 0 || newVoters.length === 0) return prepared;
    throw new ClusterError('invalid-options', '--voter: the backup has no embedded registry');
  });
  runtime.print({ label, nodes, voters }, [
    ...nodes.map((node) => `the data directory of ${node} is ${join(directory, node)}`),
    ...votersToLines(voters, nodes),
    'add this line to the config file of each node:',
    `label: ${label}`,
  ]);
}

/**
 * Restores a backup as an isolated cluster on this machine. The directories cannot be merged into one node: no single
 * directory of a larger cluster has all data, and strict data (which prefers consistency to availability) needs two
 * replicas. So each directory gets its own process.
 */
async function restoreSingle({ print, terminal }: CommandRuntime, backup: Backup, directory: string): Promise<void> {
  const { nodes } = backup;
  const label = await writeNewDirectory(directory, async (tempDirectory) => {
    const pathOf = (node: string): string => join(tempDirectory, 'data', String(nodes.indexOf(node) + 1));
    const prepared = await restoreDirectories(backup, pathOf, [{ node: nodes[0], address: singleAddress }]);
    if (prepared.voters.length === 0) {
      terminal.note(
        'the backup has no embedded registry, so the copy starts with an empty one: apply your files to it',
      );
    }
    const lines = [
      `label: ${prepared.label}`,
      'isolated: true',
      `listen: ${singleAddress}`,
      'seeds: []',
      'registry: true',
      'data: data',
      `processes: ${nodes.length}`,
      // The only voter would otherwise give the data one replica.
      `copies: ${Math.min(nodes.length, 3)}`,
      // The stored MQTT sessions and retained messages can only be read through a broker, so configure one. It requires
      // a login, or every user of the machine could read them.
      ...(prepared.brokerSlots === undefined
        ? []
        : [
            'mqttBroker:',
            '  listen: 127.0.0.1:0',
            '  logins: [{ kind: accounts }]',
            `  slots: ${prepared.brokerSlots}`,
          ]),
    ];
    await writeFile(join(tempDirectory, 'node.yaml'), `${lines.join('\n')}\n`, { flush: true });
    return prepared.label;
  });
  const config = join(directory, 'node.yaml');
  print({ label, nodes, config, address: singleAddress }, [
    `start the copy, with your SCALEBUS_KEY and the data key of the backup: scalebus node --config ${config}`,
    `give other commands --node ${singleAddress}, and the same SCALEBUS_KEY as the copy`,
    'for both, unset the other variables of a node, such as SCALEBUS_NAME and those for TLS',
  ]);
}

/**
 * Copies the data directories, and turns them into a separate cluster. If `newVoters` is empty, the voters keep their
 * addresses.
 */
async function restoreDirectories(
  backup: Backup,
  pathOf: (node: string) => string,
  newVoters: readonly NamedVoter[],
): Promise<RestoredCluster> {
  await backup.copy(({ node, path }) => join(pathOf(node), path));
  const label = restoredLabelPrefix + createId();
  return withDirectories(backup.nodes, pathOf, async (directories) => {
    const saved = await readSavedRegistry(directories);
    const registry = saved && newVoters.length > 0 ? { ...saved, voters: newVoters } : saved;
    if (registry !== undefined) await restoreRegistry(directories, registry, createId);
    for (const { state } of directories.values()) {
      // Record in each directory that it was restored, under which label, and up to when its streams are complete.
      writeRestoreNote(state, label, backup.recordedMs);
      await state.stored();
    }
    const [brokerSlots] = [...directories.values()].flatMap(({ state }) => readStoredSlots(state, 'mqtt') ?? []);
    return { label, voters: registry?.voters ?? [], brokerSlots };
  });
}

async function withDirectories<Result>(
  nodes: readonly string[],
  pathOf: (node: string) => string,
  use: (directories: DataDirectories) => Promise<Result>,
): Promise<Result> {
  const parts = { clock: withProcessKeptAlive(new NodeClock()), logger: silentLogger, metrics: noMetrics };
  const directories = new Map<string, DataDirectory>();
  try {
    for (const nodeName of nodes) {
      const directory = await openDataDirectoryAt(pathOf(nodeName), { ...parts, nodeName });
      directories.set(nodeName, directory);
      if (directory.loss !== undefined) {
        throw new ClusterError('damaged', `the state of ${nodeName} is corrupt: ${directory.loss}`);
      }
    }
    return await use(directories);
  } finally {
    await Promise.all(Array.from(directories.values(), (directory) => directory.close()));
  }
}

function toVoters(pairs: readonly string[], { nodes }: Backup): readonly NamedVoter[] {
  if (pairs.length === 0) return [];
  const voters = Object.entries(readPairs(pairs, '--voter')).map(([node, text]) => {
    const address = findAddress(text);
    if (address === undefined) throw new ClusterError('invalid-options', `--voter ${node}: expected HOST:PORT`);
    return { node, address: addressToText(address) };
  });
  if (![1, 3, 5].includes(pairs.length) || new Set(voters.map(({ address }) => address)).size < pairs.length) {
    throw new ClusterError('invalid-options', '--voter: give 1, 3 or 5 different nodes with different addresses');
  }
  if (2 * voters.filter(({ node }) => nodes.includes(node)).length > voters.length) return voters;
  throw new ClusterError('invalid-options', `--voter: most voters must be nodes of the backup: ${nodes.join(', ')}`);
}

function votersToLines(voters: readonly NamedVoter[], nodes: readonly string[]): readonly string[] {
  if (voters.length === 0) {
    return ['it has no embedded registry: if the nodes use an external one, give them a copy of it'];
  }
  return voters.map(({ node = '', address }) =>
    nodes.includes(node)
      ? `voter ${address} is ${node}`
      : `voter ${address} is not in the backup, and starts with an empty data directory`,
  );
}

function describeMissingData({ lacks }: Backup): string {
  return `the backup lacks ${listNames(lacks)}, because nodes were down`;
}

function createId(): string {
  return randomBytes(8).toString('hex');
}
