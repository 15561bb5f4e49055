import { join } from 'node:path';
import { addressToText, findAddress } from '../../base/address.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { read } from '../../config/read.ts';
import { nodeFields } from '../options/node-fields.ts';
import type { NodeOptions } from '../options/node-options.ts';
import { local } from '../../cluster/membership/node-profiles.ts';
import { isRestoredLabel } from '../../base/restored-label.ts';
import { readStoredNodeName } from '../../io/nodejs/stored-node-name.ts';

/** The position of one process among the processes of a machine. */
export interface ProcessPosition {
  /** The number of the process, starting at 1. */
  readonly number: number;
  /** The name of the process group, which is also that of the first node. */
  readonly group: string;
  /** The addresses of the other processes. */
  readonly seeds: readonly string[];
}

/**
 * Derives the options of one process when a machine runs several, with one node each (`runProcesses`). Each gets its
 * own name, port and data directory. The first process keeps the name and the port, and is the only one that can be a
 * voter of the registry, so that a single node can grow into several.
 */
export function toProcessOptions(groupOptions: NodeOptions, { number, group, seeds }: ProcessPosition): NodeOptions {
  // Normalize to one spelling per option, so that the overrides below cannot set an option twice.
  const options = read(nodeFields, groupOptions, { ownerName: 'createNode', withoutDefaults: true });
  const { port, data, edge, profile = local() } = options;
  const offset = number - 1;
  const advertised = findAddress(options.advertise ?? '');
  // With the `local` profile each process takes the first free port, and finally any port (0). Otherwise the ports are
  // consecutive.
  const ports = profile.kind === 'local' ? [...profile.ports, 0] : profile.ports.map((first) => first + offset);
  return {
    ...options,
    ...withoutUndefined({
      name: findRestoredName(options, number) ?? (offset === 0 ? group : `${group}.${number}`),
      profile: { ...profile, ports, seeds: [...seeds, ...profile.seeds] },
      seeds: options.seeds && [...seeds, ...options.seeds],
      // The other processes exist, however busy they are, so wait for them. Starting without them would be a partition.
      joinTimeoutMs: seeds.length === 0 ? undefined : Math.max(10_000, options.joinTimeoutMs ?? 0),
      port: port === undefined || port === 0 ? port : port + offset,
      advertise: advertised && addressToText({ ...advertised, port: advertised.port + offset }),
      data: data === undefined ? undefined : join(data, String(number)),
      tags: { ...options.tags, process: String(number), 'process.group': group },
      // As an edge (a site that connects to a hub), all processes share the group's name.
      edge: edge && { name: group, ...edge },
      registry: offset === 0 ? findFirstVoter(options) : withoutVote(options),
    }),
  };
}

/** The processes of a machine that names no other node are one node to their user, so they need no option for voters. */
function findFirstVoter({ registry, data, seeds = [], nodes, copies = 1 }: NodeOptions): true | undefined {
  return !registry && data !== undefined && seeds.length === 0 && nodes === undefined && copies === 1
    ? true
    : undefined;
}

/** Removes the settings that would make this process a voter, one of the nodes that store the registry. */
function withoutVote(options: NodeOptions): NodeOptions['registry'] {
  const registry = findFirstVoter(options) ?? options.registry;
  if (registry === true) return {};
  return typeof registry === 'object' && 'voters' in registry && registry.voters === 'self'
    ? { ...registry, voters: [] }
    : registry;
}

/**
 * Returns the node name stored in a restored data directory. `scalebus restore --single` turns each node of a backup
 * into a process. Strongly consistent data identifies its replicas by node name, so the nodes must keep their names.
 */
function findRestoredName({ name, label, data }: NodeOptions, number: number): string | undefined {
  if (name !== undefined || data === undefined || !isRestoredLabel(label)) return undefined;
  return readStoredNodeName(join(data, String(number)));
}
