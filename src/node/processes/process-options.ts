import { join } from 'node:path';
import { addressToText, findAddress } from '../../base/address.js';
import { withoutUndefined } from '../../base/option-checks.js';
import { read } from '../../config/read.js';
import { nodeFields } from '../options/node-fields.js';
import type { NodeOptions } from '../options/node-options.js';
import { local } from '../../cluster/membership/node-profiles.js';
import { isRestoredLabel } from '../../base/restored-label.js';
import { readFolderName } from '../../io/nodejs/folder-name.js';

/** One of the processes of a machine. */
export interface ProcessPlace {
  /** From 1. */
  readonly number: number;
  /** The name of the first node. */
  readonly group: string;
  /** The addresses of the other processes. */
  readonly seeds: readonly string[];
}

/** The options of one process. The first one keeps name, port and vote, so a single node can grow into several. */
export function toProcessOptions(given: NodeOptions, { number, group, seeds }: ProcessPlace): NodeOptions {
  // Each option then has one name, so none is given twice below.
  const options = read(nodeFields, given, { of: 'createNode', withoutDefaults: true });
  const { port, data, edge, profile = local() } = options;
  const offset = number - 1;
  const advertised = findAddress(options.advertise ?? '');
  const ports = profile.kind === 'local' ? [...profile.ports, 0] : profile.ports.map((first) => first + offset);
  return {
    ...options,
    ...withoutUndefined({
      name: findRestoredName(options, number) ?? (offset === 0 ? group : `${group}.${number}`),
      profile: { ...profile, ports, seeds: [...seeds, ...profile.seeds] },
      seeds: options.seeds && [...seeds, ...options.seeds],
      // The other processes exist, however busy they are. A start without them would be a partition.
      joinTimeoutMs: seeds.length === 0 ? undefined : Math.max(10_000, options.joinTimeoutMs ?? 0),
      port: port === undefined || port === 0 ? port : port + offset,
      advertise: advertised && addressToText({ ...advertised, port: advertised.port + offset }),
      data: data === undefined ? undefined : join(data, String(number)),
      tags: { ...options.tags, process: String(number), 'process.group': group },
      edge: edge && { name: group, ...edge },
      registry: offset === 0 ? undefined : withoutVote(options.registry),
    }),
  };
}

function withoutVote(registry: NodeOptions['registry']): NodeOptions['registry'] {
  if (registry === true) return {};
  return typeof registry === 'object' && 'voters' in registry && registry.voters === 'self'
    ? { ...registry, voters: [] }
    : registry;
}

/** `scalebus restore --single` makes each node of a backup a process. Strict data knows its replicas by name, so they keep theirs. */
function findRestoredName({ name, label, data }: NodeOptions, number: number): string | undefined {
  if (name !== undefined || data === undefined || !isRestoredLabel(label)) return undefined;
  return readFolderName(join(data, String(number)));
}
