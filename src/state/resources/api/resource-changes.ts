import { call } from '../../../cluster/rpc/contract.js';
import { isRecord } from '../../../config/faults.js';
import { map, text } from '../../../config/kinds.js';
import { readField } from '../../../base/errors.js';
import { ask } from '../../../host/operations/ask-nodes.js';
import { optional } from '../../../host/operations/inputs.js';
import type { Asker, OperationRequest } from '../../../host/operations/operation-request.js';
import { defineWire, idempotent, type Wire, type WireInput, type WireOutput } from '../../../host/operations/wire.js';
import type { ConnectionTest } from '../../../host/resource-kind.js';
import type { CommitOptions, ResourceCommit, ResourceDifference, ResourceInfo, ResourceSource } from '../api.js';
import { noRegistryText } from '../node-resources.js';
import { findAbleToCompare, findAbleToRead, findAbleToTest, type Instances, requireGraces } from './legacy-routing.js';

/** The service of each node that runs resources. A node that has just started is still loading it. */
export const resourceService = {
  name: 'scalebus.resources',
  version: '1.0.0',
  absent: { code: 'not-found', text: noRegistryText, waitMs: 2000 },
} as const;

/** The input of an operation that applies a text only to the resources that its author has seen. */
export const beforeInput = optional(
  'by kind/name, the text that a resource must still have, as diff shows it; an empty one must not exist',
  map(text({ least: 0 }), { most: 10_000 }),
);

/** The header with the login that makes a change and has not confirmed it. An older node ignores it, and asks for no confirmation. */
export const authorHeader = 'scalebus-author';

/** A command with a login says so that it confirms a change which leaves no administrator. Only the console reads `yes`. */
export type Confirmable<Input> = Input & CommitOptions & { readonly yes?: boolean };

/** The options that are switched on in the input of a commit. Each source of an `apply` carries them. */
export function readCommitOptions(input: unknown): CommitOptions {
  const isOn = (name: keyof CommitOptions): boolean => [input].flat().some((one) => readField(one, name) === true);
  return { ...(isOn('dryRun') && { dryRun: true }), ...(isOn('purge') && { purge: true }) };
}

/** An older node would commit a dry run, also one whose console only relays it. */
export async function findAbleToCommit(input: unknown, instances: Instances): Promise<readonly string[] | undefined> {
  return Object.keys(readCommitOptions(input)).length === 0 ? undefined : requireGraces(await instances());
}

/** The resources to delete, each as `kind/name`. */
export type Deletion = readonly string[] | Confirmable<{ readonly ids: readonly string[] }>;

/** The ids of either form. */
export function toIds(deletion: Deletion): readonly string[] {
  return hasIds(deletion) ? deletion.ids : deletion;
}

function hasIds(deletion: Deletion): deletion is Exclude<Deletion, readonly string[]> {
  return isRecord(deletion) && 'ids' in deletion;
}

/** These ids with the options of `input`. Without options it is the form that all releases read. */
export function toDeletion(ids: readonly string[], input: unknown): Deletion {
  const options = readCommitOptions(input);
  return Object.keys(options).length === 0 ? ids : { ids, ...options };
}

/** Lists the resources. */
export const get = defineWire(
  resourceService,
  'get',
  call<{ readonly filter?: string }, readonly ResourceInfo[]>(idempotent),
);

/** Writes documents as one commit. */
export const apply = {
  ...defineWire(resourceService, 'apply', call<readonly Confirmable<ResourceSource>[], ResourceCommit>()),
  findAble: async (sources: readonly ResourceSource[], instances: Instances): Promise<readonly string[] | undefined> =>
    (await findAbleToCommit(sources, instances)) ?? findAbleToCompare(sources, instances),
};

/** Says what documents would change. */
export const diff = {
  ...defineWire(resourceService, 'diff', call<readonly ResourceSource[], readonly ResourceDifference[]>(idempotent)),
  findAble: findAbleToRead,
};

/** Tries the servers of the bridges among some documents, and changes nothing. */
export const test = {
  ...defineWire(resourceService, 'test', call<readonly ResourceSource[], readonly ConnectionTest[]>()),
  findAble: findAbleToTest,
};

/** The documents of a request. The history shows the name of the file, so it names the user. */
export function toSources(input: Pick<ResourceSource, 'text' | 'before'>, { name }: Asker): readonly ResourceSource[] {
  return [
    {
      file: `console (${name})`,
      text: input.text,
      ...readCommitOptions(input),
      ...(input.before && { before: input.before }),
    },
  ];
}

/** Changes resources. The call is not cancelled with its request, so that the audit log gets the result. Without `isConfirmed`, it must leave an administrator. */
export function commit<W extends Wire>(
  { node, caller }: OperationRequest,
  wire: W,
  input: WireInput<W>,
  isConfirmed = false,
): Promise<WireOutput<W>> {
  const headers = isConfirmed ? {} : { [authorHeader]: caller.principal.name };
  return ask(node.rpc, wire, input, { timeoutMs: 30_000, headers });
}
